// Seeder: serves paths of this host from where they are, and watches that they still exist.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "engine/contents.h"

namespace p2p {
struct Scan;
}

namespace p2p::engine {

// A seeded path whose check takes this long is reported as hanging.
inline constexpr Duration kDiskTimeout = std::chrono::seconds(30);

struct SeedRequest {
  std::filesystem::path path;      // absolute
  std::optional<Link> link;        // to become one more seeder of this link
  std::vector<HostPort> trackers;  // for the link, in addition to the engine's
  std::optional<std::uint32_t> chunk_bytes;
  std::string name;  // of the content; empty: that of the path
  TreeOptions tree = {};
  bool rehash = false;
  bool is_transient = false;  // the caller attaches a consumer, and the seeding ends with that
  std::filesystem::path manifest = {};                      // see LocalCopy
  std::shared_ptr<const Manifest> link_manifest = nullptr;  // if known, the path is not walked
  // Called on the hashing threads.
  std::function<void(std::uint64_t done_bytes, std::uint64_t total_bytes)> on_progress = nullptr;
  // Called on a worker thread; see OnRefused.
  std::function<void(const std::string& line)> on_refused = nullptr;
  // Warnings about the path, a sentence each.
  std::function<void(const std::vector<std::string>& notes)> on_notes = nullptr;
};

// Callbacks run on the loop, never within the call, and not after the seeder is gone.
class Seeder {
 public:
  using OnLink = std::function<void(Result<Link>)>;

  Seeder(Context& context, Contents& contents) : context_(context), contents_(contents) {}

  // Files that have not changed since the path was last seeded are not hashed again.
  void seed(SeedRequest request, OnLink done);
  // The second half of seed(). Unless it fails, `done` follows; within the call if nothing has to
  // be saved.
  Status serve(const SeedRequest& request, Scan scan, const Bytes& encoded, bool is_cached,
               const OnLink& done);
  // Copies a seeded path into the cache, and serves that copy from then on. After a failure the
  // path is served as before.
  void copy_to_cache(const ContentId& id, OnDone done);
  // Updates the problems of all seeded paths. `done` may be null, and does not wait for a hung
  // disk.
  void check_paths(std::function<void()> done);
  void tick();

 private:
  Holding holding_for(const SeedRequest& request, const Manifest& manifest,
                      const CacheEntry& before, bool keeps_secret) const;
  void on_path_checked(const ContentId& id, Problem found);

  Context& context_;
  Contents& contents_;
  std::map<ContentId, Time> checks_;  // that are running, with their start
  std::vector<std::function<void()>> waiting_for_checks_;
  std::map<ContentId, std::vector<OnDone>> copies_;  // to the cache, with their callers
  Lifetime lifetime_;
};

}  // namespace p2p::engine
