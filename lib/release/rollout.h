// HostRollout: decides which release one follower installs and when, checks its health, and says
// what the host reports. It does no I/O.
//
//   1. Call on_releases() for each signed record, including a stored one at startup.
//   2. InstallRelease replaces any installation or prefetch in progress. If `current` has to
//      change, call on_staged() once the release is on disk, and wait for SwitchRelease, which
//      cancels a check. Then call on_switched() if a command runs, and on_installed().
//      Until either call the host is preparing, as by --before. That may be slow, fail or be
//      cancelled, and the earlier release stays current meanwhile. A --before that is still running
//      may delay the next installation, but must not lead to a switch.
//   3. PrefetchRelease: respond with on_prefetched().
//   4. RunCheck replaces a check in progress: respond with on_checked().
//   5. PollReports: respond with on_report() for each report, then on_reports_end().
//
// HostOrders chooses the release, StageWatch says how far its rollout has come, and SwitchGate when
// this host may switch. HostHealth keeps the results of commands and checks.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "base/backoff.h"
#include "base/time.h"
#include "release/host_health.h"
#include "release/host_orders.h"
#include "release/stage_watch.h"
#include "release/switch_gate.h"

namespace p2p {

// Exponential backoff after a failed installation.
inline constexpr Duration kFirstReleaseRetry = std::chrono::seconds(5);
inline constexpr Duration kLastReleaseRetry = std::chrono::minutes(5);
// Canaries and starting hosts, hosts that are installing, and all others renew their report at
// these intervals.
inline constexpr Duration kCanaryHeartbeat = std::chrono::seconds(3);
inline constexpr Duration kInstallHeartbeat = std::chrono::seconds(15);
inline constexpr Duration kIdleHeartbeat = std::chrono::seconds(30);
// A canary whose heartbeat is this late was frozen, and begins the bake time again.
inline constexpr Duration kMaxHeartbeatDelay = std::chrono::seconds(5);
// HostMemory::age is saved in steps of this many seconds.
inline constexpr std::uint32_t kSavedAgeStep = 30;
// While its checks may confirm a canary's failure, a waiting host reports more often: after this
// time for each host of the fleet.
inline constexpr Duration kControlHeartbeatPerHost = std::chrono::milliseconds(10);
// About this many hosts report a passed stage to all owners, and not only to their own.
inline constexpr std::uint32_t kWitnessesAtAllOwners = 64;

struct RolloutConfig {
  HostId host;
  std::string zone = {};
  std::optional<Duration> check_interval = std::nullopt;  // none: the host has no health check
  bool rolls_back = false;  // leave a release whose command or check fails here
};

struct Failure {
  std::string why;
  std::string output = {};
};

struct InstallRelease {
  Release release;
  std::optional<Installation> previous;  // the release before it on this host
  bool is_ordered = true;  // false: only a canary stage of other hosts has changed the target
};
struct SwitchRelease {};
struct PrefetchRelease {
  Release release;
};
// A rollback may need these, so they must not be pruned, also by an installation in progress.
struct RetainReleases {
  std::vector<ContentId> contents;
};
struct CancelInstall {
  bool is_ordered = true;  // as in InstallRelease
};
struct RunCheck {
  Installation installed;
  std::optional<Installation> previous;
};
struct PollReports {
  FleetView::Scope scope;
};
// Comes before any action that depends on it.
struct SaveMemory {
  HostMemory memory;
};
struct SendReport {
  HostReport report;       // without `name` and `since`
  bool is_polled = false;  // waiting hosts are to read it
  bool to_all_owners = false;
  tracker::RolloutMark mark = {};
  tracker::ShownRollout shown = {};
};
// An event that the follower logs.
struct RolloutNews {
  enum class Kind { kNewRelease, kHealthy, kFailed, kRollingBack, kWaiting, kQueued, kStaying };
  Kind kind;
  Release release;
  std::string why = {};
  std::optional<Duration> retry = std::nullopt;  // kFailed: delay until the next attempt
  bool is_current = false;                       // kFailed: the switch happened
};
using RolloutAction =
    std::variant<InstallRelease, SwitchRelease, PrefetchRelease, RetainReleases, CancelInstall,
                 RunCheck, PollReports, SaveMemory, SendReport, RolloutNews>;

// The last report of a follower that is shut down, or whose agent is.
HostReport as_stopped(HostReport report, const tracker::ShownRollout& shown);

class HostRollout {
 public:
  // `current`: the content that is installed at startup. `stored.run` must be higher than in any
  // earlier run.
  HostRollout(RolloutConfig config, HostMemory stored, std::optional<ContentId> current);

  void on_releases(RecordRank rank, const ReleaseList& releases, Time now);
  void on_prefetched(bool has_succeeded, Time now);
  void on_staged(Time now);
  // The release is current, and its command is running.
  void on_switched(Time now);
  // `is_current`: the switch happened, even if its command failed. Any failure after SwitchRelease
  // counts as a failed command.
  void on_installed(const std::optional<Failure>& failure, bool is_current, Time now);
  void on_checked(const std::optional<Failure>& failure, Time now);
  // The content that is current after a cancelled installation.
  void set_current(const ContentId& content);
  // Before on_timeout() and on_checked(), since an operator may have switched the host by hand.
  void see_current(const std::optional<ContentId>& content) { seen_ = content; }
  // The current release was deleted. False if none was known to be installed.
  bool on_current_lost(Time now);
  void on_report(const HostReport& report, Time now, const ReportLease& lease = tracker::Lease());
  void on_reports_end(const OwnersPoll& poll, Time now);
  // Sends the last report. Call nothing but poll_action() afterwards.
  void stop(Time now);

  Time next_timeout() const;
  void on_timeout(Time now);
  std::optional<RolloutAction> poll_action();
  std::optional<NewcomerReason> newcomer_reason() const { return health_.newcomer_reason(); }

 private:
  enum class Phase { kFetching, kStarting, kHealthy, kFailed };

  void adopt_memory(bool has_release);
  void advance(Time now);
  bool is_canary() const;
  bool is_baking() const;
  bool is_target(const Release& release) const;
  bool runs(const Release* release) const;
  bool runs_fallback() const { return runs(orders_.releases().fallback()); }
  bool has_switched_to_target() const;
  bool has_fallen_back_in_vain(const Release& order) const;
  void become_canary(std::uint8_t stage);
  // Acts on any change of the orders, the stage or the gate.
  void reconsider();
  void follow_orders();
  void set_target(const std::optional<Release>& chosen);
  void install();
  bool may_prefetch() const;
  bool is_serving() const { return orders_.current() && !health_.is_newcomer(); }
  std::uint32_t turn_limit() const;
  bool does_fleet_allow_switch() const;
  bool holds_turn() const;
  void pass_gate();
  bool is_preparing() const { return target_ && phase_ == Phase::kStarting && !runs(&*target_); }
  void record_switch(const Release& release);
  void recover_switch();
  void abandon_switch();
  void run_check();
  void become_healthy();
  void fail(const Failure& failure, std::optional<Duration> retry);
  bool has_stayed() const;
  bool is_on_trial() const;
  bool may_be_past_probation() const;
  bool has_control_group() const;
  bool may_be_booting() const;
  void suspect();
  bool is_comparison_needless() const;
  void compare_with_control_group();
  bool fails_alone(const ControlGroup& group) const;
  void reject();
  Time lone_rollback_time() const;
  void undo_lone_rollback();
  bool needs_sample() const;
  FleetView::Scope poll_scope() const;
  Duration heartbeat_interval() const;
  Time bake_end() const;
  bool fails_on_earlier_release() const;
  HostReport own_report() const;
  bool is_polled(const HostReport& own) const;
  SendReport describe() const;
  // Sends a report if it differs from the last one, or if a heartbeat is due.
  void report(bool has_stopped = false);
  HostMemory memory_to_save() const;
  void save_memory();

  RolloutConfig config_;
  HostOrders orders_;
  HostMemory saved_memory_;
  std::optional<StageWatch> watch_;  // once there is a release
  SwitchGate gate_;
  Time now_{};
  bool is_unsigned_ = false;  // the record has the newest release in a canary stage
  std::string wait_reason_;
  SendReport sent_;
  FleetView::Scope polled_ = FleetView::Scope::kStatus;  // by the poll that is under way
  Time polled_at_ = kNever;                              // since when no owner has responded
  // When it failed on the newest release, if it rolled back before it could ask the control group.
  Time left_alone_at_ = kNever;

  // The state of the target.
  std::optional<Release> target_;
  std::vector<ContentId> retained_;
  Phase phase_ = Phase::kFetching;
  Failure failure_;
  Time switched_at_ = Time::min();
  Time suspected_at_ = kNever;  // a failure that the control group has yet to confirm
  bool is_in_outage_ = false;   // the control group has failed too since this host was healthy

  // The health of the current release, which is checked until the switch to the next.
  HostHealth health_;
  std::optional<ContentId> seen_;  // by see_current()

  Backoff retry_{kFirstReleaseRetry, kLastReleaseRetry}, prefetch_retry_ = retry_;

  Time retry_at_ = kNever, prefetch_at_ = kNever, check_at_ = kNever, heartbeat_at_{};
  std::deque<RolloutAction> actions_;
};

}  // namespace p2p
