// OldSearch: runs the steps of storage/reuse/planner.h that read older versions, for one download.
//
//   1. add() the older versions.
//   2. run() once the store is open. It confirms chunks by the files' paths, and then searches for
//      the rest by the peers' outline of the missing ranges. What is still missing gets prefixes,
//      and is searched segment by segment unless a peer finds that they pay.
//   3. stop(), and close() when no job runs any more.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <stop_token>

#include "engine/request.h"
#include "node/swarm/swarm_session.h"
#include "storage/reuse/planner.h"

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
    std::shared_ptr<const ReusePlan> plan;  // null if no other chunk is known in part
    Bitfield composed;                      // chunks that were put together, verified and written
    std::shared_ptr<const PrefixPlan> prefixes = nullptr;  // null if no chunk has one
  };

  // A required content that cannot be opened fails the search. Files that cannot be read later on
  // only cost bytes. Optional ones are not looked at any closer where hardly a group is found.
  enum class Need { kRequired, kOptional };

  OldSearch(Work work, std::function<void(const Error&)> failed);
  ~OldSearch();

  // Opens them at once, so that a wrong path fails before any peer is found.
  void add(OpenOldSources open, Need need);
  // `settled`: the chunks that are stored or not wanted. Calls `done` once, unless it fails.
  void run(std::shared_ptr<const Manifest> manifest, node::SwarmSession& session,
           std::shared_ptr<ChunkWriter> writer, Bitfield settled, std::function<void(Found)> done);
  // What runs ends soon; nothing more is told.
  void stop();
  // The same when nothing runs any more: the older contents are closed.
  void close();

 private:
  void plan();
  void index();
  void on_outline(std::optional<Outline> outline);
  void search();
  // Blocks.
  void plan_prefixes(std::span<const ReusePlan::Known> known, const std::stop_token& stop);
  void on_verdict(bool prefixes_pay);
  void want_details();
  void on_details();
  void finish(std::shared_ptr<const ReusePlan> plan);
  void finish_without_search();

  const Work work_;
  const std::function<void(const Error&)> failed_;
  Need need_ = Need::kOptional;
  std::size_t opening_ = 0;
  std::vector<OldSource> sources_;

  std::function<void(Found)> done_;
  node::SwarmSession* session_ = nullptr;
  std::shared_ptr<const Manifest> manifest_;
  std::shared_ptr<ChunkWriter> writer_;
  Bitfield settled_;

  std::shared_ptr<OldContents> old_;
  std::shared_ptr<OlderFiles> older_files_;
  std::shared_ptr<const PrefixPlan> prefixes_;
  PlannedReuse planned_;
  bool indexed_ = false;        // by groups, or never will be
  bool outline_known_ = false;  // it came, or never will
  bool segments_ready_ = false, details_ready_ = false;
  std::shared_ptr<const Outline> outline_;
  std::optional<ReuseSearch> search_;
  std::vector<std::pair<std::uint32_t, std::vector<Segment>>> details_;
  std::vector<std::uint32_t> unsampled_;  // groups to request if the sample pays off
  std::stop_source stop_, stop_indexing_;
};

}  // namespace p2p::engine
