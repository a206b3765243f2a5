// What `p2p seed` does, for commands that do more with the link.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "content/link.h"
#include "content/manifest.h"
#include "tools/p2p/network_options.h"
#include "tools/p2p/replicas/replica_call.h"
#include "tools/p2p/transfer/seed_progress.h"
#include "tools/p2p/tree_flags.h"

namespace p2p::cli {

struct SeedOptions : NetworkOptions {
  std::vector<std::string> paths;
  std::string name, link, chunk_size;
  TreeFlags tree_flags;
  TreeOptions tree;  // set by prepare_seed()
  bool rehash = false, json = false;
  bool is_piped = false;  // the path is a file that goes with this command
  CopiesOptions copies;   // if given, seeding ends once agents have them on disk
  // Gets the file list before `on_link`, unless the agent fails to send it.
  std::function<void(const Manifest&)> on_manifest = nullptr;
  // In place of printing the link: it is called once others can fetch by it, and the copies exist.
  std::function<Status(const Link&)> on_link = nullptr;
  bool is_pinned_by_caller = false;  // in `on_link`; the agent's seeding then ends with that pin
  // After that, where this process goes on seeding: what it returns lives as long.
  std::function<std::shared_ptr<void>(net::Loop&)> beside = nullptr;
};

// Checks the flags, and reads those that name files. Call it once, before seed().
Status prepare_seed(SeedOptions& options);
// Returns when the seeding has ended, or when an agent or the replicas have taken it over.
Result<int> seed(const SeedOptions& options);
// The flags that say how this host seeds.
void add_seeding_options(CommandSpec& command, SeedOptions& options);

}  // namespace p2p::cli
