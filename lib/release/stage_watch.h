// StageWatch: one follower's view of the rollout of the newest release. It says when to read the
// other hosts' reports, and records the outcome of a stage from them. It does no I/O.
//
// All hosts judge a canary stage. The probation is judged by a few hosts, and by those that its
// failure holds back; the others read only the outcome that the owners have stored.
#pragma once

#include <cstdint>
#include <string>

#include "release/fleet_view.h"

namespace p2p {

// A host polls kCanaryPolls times per bake time, and more often after a change of its own state.
inline constexpr int kCanaryPolls = 4;
inline constexpr Duration kFirstCanaryPoll = std::chrono::milliseconds(200);
inline constexpr Duration kMinCanaryPoll = std::chrono::seconds(1);
inline constexpr Duration kMaxCanaryPoll = std::chrono::minutes(1);
// A failed stage can last for days, so the polls back off to this interval.
inline constexpr Duration kFailedCanaryPoll = std::chrono::minutes(5);
// A host volunteers as the canary after a delay up to this, so that it usually is the only one.
inline constexpr Duration kMaxVolunteerDelay = std::chrono::seconds(5);
inline constexpr std::uint32_t kFleetJudges = 16;

Duration canary_poll_interval(const CanaryStage& stage);

class StageWatch {
 public:
  // `was_canary`: of an earlier attempt, so it is the first to volunteer.
  StageWatch(const HostId& host, const Release& release, const StageOutcome& known, bool was_canary,
             Time now);

  // A record of the same attempt, with the releases that this host knows it to lack a failure of.
  void update(const Release& release, const std::vector<ReleaseTag>& struck, Time now);
  void on_report(const HostReport& report, Time now, const ReportLease& lease) {
    fleet_.add(report, now, lease);
  }
  // `own` is this host's report. `took`: the time since the poll was first requested.
  void on_poll_end(const ReleaseList& list, const OwnersPoll& poll, FleetView::Scope scope,
                   const HostReport& own, Duration took, Time now);
  void poll_soon(Time now);
  // True if the owners are to be polled.
  bool on_timeout(Time now);
  Time next_timeout() const { return poll_at_; }
  // The reports that a poll should read. `runs_it`: the release is current on this host.
  FleetView::Scope scope(bool runs_it) const;

  const FleetView& fleet() const { return fleet_; }
  const StageOutcome& outcome() const { return outcome_; }
  // No further host may install the release.
  bool has_failed() const { return has_failed_; }
  // The open stage lacks canaries, and it is this host's time to step in.
  bool needs_volunteer() const { return needs_volunteer_; }
  // Why the host waits; may be empty.
  const std::string& text() const { return text_; }

 private:
  void begin_stage(Time now);
  void take_outcome();
  void judge(const ReleaseList& list, const OwnersPoll& poll, const HostReport& own, Time now);
  FleetView::Absent absent(const OwnersPoll& poll, Time now) const;
  Duration interval(Time now) const;
  Duration own_share(Duration of) const { return of / 65536 * (rank_ >> 16); }
  bool is_open() const;

  std::uint32_t rank_;
  Release release_;
  bool was_canary_;
  FleetView fleet_{FleetView::Scope::kSample};
  StageOutcome outcome_;
  bool has_failed_ = false, needs_volunteer_ = false;
  std::uint32_t fleet_size_;
  std::string text_;
  Time stage_began_, changed_at_ = kNever, lacking_since_ = kNever, poll_at_ = kNever;
};

}  // namespace p2p
