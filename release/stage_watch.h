// StageWatch: one follower's view of the rollout of the newest release. It says when to read the
// other hosts' reports, and records the outcome of a stage from them. It does no I/O.
//
// All hosts watch a canary stage. The stage of the whole fleet is watched by a few judges, and by
// the hosts that its failure holds back.
#pragma once

#include <cstdint>
#include <string>

#include "release/fleet_view.h"

namespace p2p {

// A host polls kCanaryPolls times per bake time. The first poll after startup comes early, because
// the stage may have begun long ago.
inline constexpr Duration kFirstCanaryPoll = std::chrono::milliseconds(200);
inline constexpr int kCanaryPolls = 4;
inline constexpr Duration kMinCanaryPoll = std::chrono::seconds(1);
inline constexpr Duration kMaxCanaryPoll = std::chrono::minutes(1);
// A failed stage can last for days, so the polls back off to this interval.
inline constexpr Duration kFailedCanaryPoll = std::chrono::minutes(5);
// A starting host that gets no reports within this time goes by the signed record.
inline constexpr Duration kVettingTimeout = std::chrono::seconds(3);
// A host volunteers as the canary after a delay up to this, so that it usually is the only one.
inline constexpr Duration kMaxVolunteerDelay = std::chrono::seconds(6);
// A failure is recorded once it has lasted this long, since the first reports are seldom typical.
inline constexpr Duration kFailureDelay = std::chrono::seconds(5);
inline constexpr std::uint32_t kFleetJudges = 16;

Duration canary_poll_interval(const CanaryStage& stage);

class StageWatch {
 public:
  // `is_late`: the host has started after the rollout, and does not run the release. `was_canary`:
  // of an earlier attempt.
  StageWatch(const HostId& host, const Release& release, const StageOutcome& known, bool is_late,
             bool was_canary, Time now);

  // A later record of the same attempt.
  void update(const Release& release, Time now);
  void on_report(const HostReport& report, Time now, const ReportLease& lease);
  // `own` is this host's report. `is_proven`: the release has completed its probation here.
  void on_poll_end(const OwnersPoll& poll, bool has_reports, const HostReport& own, bool is_proven,
                   Time now);
  // This host's own state has changed, which may decide the stage.
  void poll_soon(Time now);
  // The reports that are to be read now, if any.
  std::optional<FleetView::Scope> on_timeout(Time now);
  Time next_timeout() const { return std::min(poll_at_, vetting_ends_at_); }

  const StageOutcome& outcome() const { return outcome_; }
  // Whether the reports show that a release which is not marked as promoted has passed.
  bool has_passed(const Release& release) const {
    return fleet_.outcome(release).stage >= kFleetStage;
  }
  // The host must wait for the reports before it installs or leaves out the release.
  bool is_vetting() const { return vetting_ends_at_ != kNever; }
  bool has_failed() const { return verdict_ != StageTally::Failure::kNone; }
  // No further host may install the release.
  bool is_halted() const;
  // The open stage has no canary, and it is this host's time to step in.
  bool needs_volunteer() const { return needs_volunteer_; }
  // Why the host waits; may be empty.
  const std::string& text() const { return text_; }

 private:
  void begin_stage(Time now);
  void judge(const OwnersPoll& poll, bool is_proven, Time now);
  Duration interval(Time now) const;
  bool is_watching() const;

  std::uint32_t rank_;
  Release release_;
  bool is_late_, was_canary_;
  FleetView fleet_{FleetView::Scope::kSample};
  StageOutcome outcome_;
  StageTally::Failure verdict_ = StageTally::Failure::kNone;
  bool needs_volunteer_ = false;
  std::uint32_t fleet_size_;
  std::string text_;
  Time stage_began_, failed_at_ = kNever, overdue_at_ = kNever, volunteer_at_ = kNever;
  Time poll_at_ = kNever, vetting_ends_at_ = kNever;
};

}  // namespace p2p
