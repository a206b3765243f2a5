// Seeder: serves paths of this host from where they are, and watches that they still exist.
#pragma once

#include <map>
#include <vector>

#include "engine/contents.h"
#include "engine/seed/seed_plan.h"

namespace p2p::engine {

// A seeded path whose check takes this long is reported as hanging.
inline constexpr Duration kDiskTimeout = std::chrono::seconds(30);

struct Scanned;

// Callbacks run on the loop, never within the call, and not after the seeder is gone.
class Seeder {
 public:
  using OnLink = std::function<void(Result<Link>)>;

  Seeder(Context& context, Contents& contents) : context_(context), contents_(contents) {}

  // Calls the `on_hashing`, `on_refused` and `on_warning` of `events`, on any thread. For a
  // transient request `done` must attach a consumer, with which the seeding ends.
  void seed(const SeedRequest& request, OnLink done, const SeedEvents& events = {});
  // Copies a seeded path or a target into the cache, and serves that copy from then on. After a
  // failure the path is served as before, and the cache has none of its data.
  void copy_to_cache(const ContentId& id, OnDone done);
  // Updates the problems of all seeded paths. With `done`, which does not wait for a hung disk, it
  // also ends the entries whose `--copy none` targets are gone.
  void check_paths(std::function<void()> done,
                   const std::function<bool(const EntryRecord&)>& only = nullptr);
  // The contents that are served from this path, or from a folder above it.
  std::vector<ContentId> served_from(const std::string& path) const;
  void tick();

 private:
  // Unless it fails, `done` follows; within the call if nothing has to be saved.
  Status serve(const SeedRequest& request, Scanned scanned, const SeedEvents& events,
               const OnLink& done);
  void carry_out(const SeedPlan& plan, const SeedRequest& request, Scanned scanned,
                 const OnLink& done);
  Status begin_copy(const ContentId& id);
  void on_copied(const CacheEntry& source, Status outcome);
  void end_copy(const ContentId& id, const Status& outcome);
  void on_path_checked(const ContentId& id, const Status& seen, bool is_gone);
  void check_damaged(const ContentId& id, const CacheEntry& entry);

  Context& context_;
  Contents& contents_;
  std::map<ContentId, Time> checks_;  // that are running, with their start
  struct Damaged {
    std::vector<FileStamp> stamps;
    bool is_verified = false;  // with these stamps
  };
  std::map<ContentId, Damaged> damaged_;
  std::vector<std::function<void()>> waiting_for_checks_;
  std::map<ContentId, std::vector<OnDone>> copies_;  // to the cache, with their callers
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
