// The steps of `p2p seed`, for commands that do more with the link.
#pragma once

#include "client/seed_run.h"
#include "tools/p2p/replicas/replica_call.h"
#include "tools/p2p/transfer/piped_file.h"
#include "tools/p2p/tree_flags.h"

namespace p2p::cli {

struct SeedOptions : NetworkOptions {
  std::vector<std::string> paths;
  std::string name, link, chunk_size;
  TreeFlags tree_flags;
  TreeOptions tree;                // set by prepare_seed()
  std::vector<std::string> older;  // of --from
  bool rehash = false, json = false;
  std::shared_ptr<PipedFile> piped;   // set by start_seeding() if the path is stdin
  CopiesOptions copies;               // if given, seeding ends once agents have them on disk
  std::optional<std::uint64_t> keep;  // so many earlier versions; only for `p2p seed`
  bool is_release = false;  // the caller pins the content, which must outlast this process

  bool wants_copies() const { return !paths.empty() && !copies.copies.empty(); }
};

class EarlierLinks;

struct Seeding {
  SeedOptions options;  // with the cluster and the link that start_seeding() has chosen
  std::unique_ptr<client::SeedRun> run;
  std::shared_ptr<const EarlierLinks> earlier =
      nullptr;  // null without an agent, and for a release
};

// Checks the flags, and reads those that name files. Call it once, before start_seeding().
Status prepare_seed(SeedOptions& options);
// Chooses who seeds: the agent in place, the agent from its store, or this process. Returns once
// peers can fetch the content.
Result<Seeding> start_seeding(SeedOptions options);

// For --copies. The caller stops the run after its last request. `manifest`: of the run.
Result<replica::ReplicateOrder> order_for_copies(const Seeding& seeding, const Manifest* manifest);
struct CopiesOutcome {
  Result<nlohmann::json> done = Error{};
  std::uint64_t bytes = 0;  // of one replica, if a planner has reported them
};
CopiesOutcome await_copies(const Seeding& seeding, const replica::ReplicateOrder& order,
                           CopiesProgress& progress);
// The same, and shows the result.
CopiesOutcome request_copies(const Seeding& seeding, const replica::ReplicateOrder& order);

// Shows the uploads until the seeding has ended. Only for a seeding that ends with this process.
Status serve_peers(const Seeding& seeding);

// The flags that say how this host seeds.
void add_seeding_options(CommandSpec& command, SeedOptions& options);

}  // namespace p2p::cli
