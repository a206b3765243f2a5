// OldSearch: what older contents, on disk, have of a content that is being downloaded. They are cut
// into segments while the manifest and the outline come in; then what the outline and its details
// say of the content is looked up among them, and the chunks that are known whole are put together.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <stop_token>

#include "engine/request.h"
#include "node/swarm/swarm_session.h"
#include "storage/old_contents.h"
#include "storage/reuse_plan.h"

namespace p2p::engine {

// Older contents that somebody named are worth so many times the wait: see peer::outline_time().
inline constexpr int kRequiredOutlineTimes = 4;

// A smaller content is fetched sooner than it is searched for.
inline constexpr std::uint64_t kMinSearchedBytes = 256 * 1024;

class OldSearch {
 public:
  // Runs a job in the background, then `done` on the loop.
  using Work = std::function<void(std::function<void()> job, std::function<void()> done)>;
  struct Found {
    // Null where nothing was found, or there was no outline.
    std::shared_ptr<const ReusePlan> plan;
    Bitfield composed;  // chunks that were put together, verified and written
    std::uint64_t composed_bytes = 0;
  };

  // What comes of older contents that cannot be read: `failed` is told, or what can be is searched.
  // Optional ones are not looked at any closer where hardly a group is found.
  enum class Need { kRequired, kOptional };

  OldSearch(Work work, OlderVersions open, Need need);
  ~OldSearch();

  // Begins to read the older contents. Where they are required an error ends the search: `failed`
  // is told, once.
  void start(std::function<void(const Error&)> failed);
  // The manifest is here: what is known of it is asked of the neighbours.
  void on_manifest(std::shared_ptr<const Manifest> manifest, node::SwarmSession& session);
  // Where to write what is found, and which chunks need not be; `done` is called once, when all is
  // ready to be asked for.
  void compose(std::shared_ptr<ChunkWriter> writer, Bitfield have,
               std::function<void(Result<Found>)> done);
  // What runs ends soon; nothing more is told.
  void stop();
  // The same when nothing runs any more: the older contents are closed.
  void close();

 private:
  void on_outline(std::optional<Outline> outline);
  void search();
  void want_details();
  void on_details();
  void finish();
  void fail(const Error& why);
  Unreadable unreadable() const;

  Work work_;
  OlderVersions open_;
  Need need_;
  std::function<void(const Error&)> failed_;
  std::function<void(Result<Found>)> done_;
  node::SwarmSession* session_ = nullptr;
  std::shared_ptr<const Manifest> manifest_;
  std::shared_ptr<ChunkWriter> writer_;
  Bitfield have_;

  std::shared_ptr<OldContents> old_;
  bool indexed_ = false;        // by groups, or never will be
  bool outline_known_ = false;  // it came, or never will
  bool segments_ready_ = false, details_ready_ = false;
  std::shared_ptr<const Outline> outline_;
  std::optional<ReuseSearch> search_;
  std::vector<std::pair<std::uint32_t, std::vector<Segment>>> details_;
  std::shared_ptr<const ReusePlan> plan_;
  std::vector<std::uint32_t> unsampled_;  // groups to request if the sample pays off
  bool planned_ = false;                  // plan_ is final
  std::stop_source stop_, stop_indexing_;
};

}  // namespace p2p::engine
