// ReleaseSeeder: serves every release that a follower's folder keeps, by holding a handle on each.
//
// Serving a release needs the secret of its link, but a name lists only its latest releases. So
// FOLDER/.records/ID stores a signed record that lists the release. ID.manifest lets it be
// verified even if the application has added files.
#pragma once

#include <map>
#include <memory>
#include <optional>

#include "base/backoff.h"
#include "net/jobs.h"
#include "release/backend.h"
#include "release/records.h"
#include "release/releases_folder.h"

namespace p2p::release {

class ReleaseSeeder {
 public:
  ReleaseSeeder(net::Loop& loop, net::JobThreads& thread, ReleasesFolder folder, Backend backend,
                NameLink link);

  // Opens and closes handles to match the folder. `newest` is the name's newest record.
  void update(const VerifiedRecord& newest);
  // Holds the handle of a completed fetch until a durable one has replaced it.
  void adopt(std::unique_ptr<engine::Handle> fetch, const VerifiedRecord& newest);
  // Serves the release from its new path.
  void reopen(const ContentId& id);
  void close(const ContentId& id) { entries_.erase(id); }

 private:
  struct Entry {
    std::optional<Release> release;
    std::unique_ptr<engine::Handle> fetch, durable;
    std::unique_ptr<net::Timer> retry_timer;
    // Long, because each attempt may hash the whole release.
    Backoff retry{std::chrono::seconds(2), std::chrono::hours(6)};
  };

  std::optional<Release> remember(const ContentId& id, const VerifiedRecord& newest);
  void save_manifest(const engine::Handle& handle);
  void forget_removed();
  void serve(const ContentId& id, const VerifiedRecord& newest);
  void open(Entry& entry);
  std::unique_ptr<engine::Handle> hold(client::Job job, engine::Events events);
  void on_failed(Entry& entry, const Error& why);

  net::Loop& loop_;
  net::JobThreads& thread_;
  ReleasesFolder folder_;
  Backend backend_;
  NameLink link_;
  std::map<ContentId, Entry> entries_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::release
