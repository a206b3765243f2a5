// HostRollout: decides which release one follower installs and when, checks its health, and says
// what the host reports. It does no I/O.
//
//   1. Call on_releases() for each signed record, including a stored one at startup.
//   2. InstallRelease replaces any installation or check in progress. Respond with on_switched() if
//      `current` changes, and with on_installed().
//   3. RunCheck: respond with on_checked().
//   4. PollReports: respond with on_report() for each report, then on_reports_end().
//
// A host that is not a canary waits for the canary stage to pass (release/fleet_view.h). Meanwhile
// it installs the last good release, if it is behind that. A host that starts behind a promoted
// release first asks how the others have fared, and keeps away from it while it fails on most.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "base/backoff.h"
#include "base/time.h"
#include "release/fleet_view.h"
#include "release/host_report.h"

namespace p2p {

// Exponential backoff after a failed installation.
inline constexpr Duration kFirstReleaseRetry = std::chrono::seconds(5);
inline constexpr Duration kLastReleaseRetry = std::chrono::minutes(5);
// A host polls kCanaryPolls times per bake time. The first poll after startup comes early, because
// the stage may have begun long ago.
inline constexpr Duration kFirstCanaryPoll = std::chrono::milliseconds(200);
inline constexpr int kCanaryPolls = 4;
inline constexpr Duration kMinCanaryPoll = std::chrono::seconds(1);
inline constexpr Duration kMaxCanaryPoll = std::chrono::minutes(1);
// A failed stage can last for days, so the polls back off to this interval.
inline constexpr Duration kFailedCanaryPoll = std::chrono::minutes(5);
// A starting host that gets no reports within this time installs the promoted release.
inline constexpr Duration kVettingTimeout = std::chrono::seconds(3);
// A host volunteers as the canary after a delay up to this, so that it usually is the only one.
inline constexpr Duration kMaxVolunteerDelay = std::chrono::seconds(6);
// Canaries, and hosts that are installing, renew their report at these intervals.
inline constexpr Duration kCanaryHeartbeat = std::chrono::seconds(3);
inline constexpr Duration kInstallHeartbeat = std::chrono::seconds(15);
// A canary whose heartbeat is this late was frozen, and begins the bake time again.
inline constexpr Duration kMaxHeartbeatDelay = std::chrono::seconds(5);
// This many failed checks in a row fail the host. Each one restarts the bake time.
inline constexpr int kFailedChecks = 3;
// Once a promoted release has been healthy for this long, a failed check no longer rolls it back:
// the cause is probably elsewhere, and would roll back the whole fleet.
inline constexpr Duration kProbation = std::chrono::minutes(10);
// About this many hosts report a passed stage to all owners, and not only to their own.
inline constexpr std::uint32_t kWitnessesAtAllOwners = 64;

Duration canary_poll_interval(const CanaryStage& stage);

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
};
// A rollback may need these, so they must not be pruned, also by an installation in progress.
struct RetainReleases {
  std::vector<ContentId> contents;
};
struct CancelInstall {};
struct RunCheck {};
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
};
// An event that the follower logs.
struct RolloutNews {
  enum class Kind { kNewRelease, kHealthy, kFailed, kRollingBack, kWaiting, kStaying };
  Kind kind;
  Release release;
  std::string why = {};
  std::optional<Duration> retry = std::nullopt;  // kFailed: delay until the next attempt
  bool is_current = false;                       // kFailed: the switch happened
};
using RolloutAction = std::variant<InstallRelease, RetainReleases, CancelInstall, RunCheck,
                                   PollReports, SaveMemory, SendReport, RolloutNews>;

class HostRollout {
 public:
  // `current`: the content that is installed at startup. `memory.run` must be higher than in any
  // earlier run.
  HostRollout(RolloutConfig config, HostMemory memory, std::optional<ContentId> current);

  // `is_new_key`: the earlier key may have been stolen, so its releases are forgotten.
  void on_releases(const ReleaseList& releases, Time now, bool is_new_key = false);
  // The release is current, and its command is running.
  void on_switched(Time now);
  // `is_current`: the switch happened, even if its command failed.
  void on_installed(const std::optional<Failure>& failure, bool is_current, Time now);
  void on_checked(const std::optional<Failure>& failure, Time now);
  // The content that is current after a cancelled installation.
  void set_current(const ContentId& content) { current_ = content; }
  // The current release was deleted. False if none was known to be installed.
  bool on_current_lost(Time now);
  void on_report(const HostReport& report, Time now);
  void on_reports_end(Time now);
  // Sends the last report.
  void stop(Time now);

  Time next_timeout() const;
  void on_timeout(Time now);
  std::optional<RolloutAction> poll_action();

 private:
  enum class Phase { kFetching, kStarting, kHealthy, kFailed };

  enum class Vetting { kDone, kPending, kFailed };

  void advance(Time now);
  bool is_canary() const;
  bool is_baking() const;
  bool has_rejected(const Release& release) const;
  bool is_target(const Release& release) const;
  const Release* or_lost_release(const Release* good) const;
  const Release* rollback_target(const Release& from) const;
  const Release* choose_target() const;
  void follow_target();
  void retain();
  void become_healthy();
  void fail(const Failure& failure, bool blames_release, std::optional<Duration> retry);
  void adopt(const ReleaseList& releases, bool is_new_key);
  void note_role();
  void become_canary();
  void schedule_poll(bool is_first);
  void end_vetting(bool has_failed);
  void save_memory();
  std::uint32_t healthy_seconds() const;
  Time bake_end() const;
  HostReport own_report() const;
  void report(bool has_stopped = false);

  RolloutConfig config_;
  HostMemory memory_, saved_memory_;
  std::optional<ContentId> current_;
  Time now_{};
  ReleaseList releases_;      // with the passes that this host knows
  bool is_unsigned_ = false;  // the newest release has passed, but its record does not say so
  Vetting vetting_ = Vetting::kDone;  // of the newest release, once it is promoted
  std::uint32_t fleet_size_ = 0;
  FleetView fleet_{FleetView::Scope::kCanaries};
  std::string wait_reason_;
  std::uint32_t reports_sent_ = 0;

  // The state of the target.
  std::optional<Release> target_;
  std::vector<ContentId> retained_;
  Phase phase_ = Phase::kFetching;
  Failure failure_;
  // The first and the last evidence of health without interruption.
  std::optional<Time> healthy_from_;
  Time healthy_until_{};
  int failed_checks_ = 0;  // in a row
  int all_failed_checks_ = 0;
  Backoff retry_{kFirstReleaseRetry, kLastReleaseRetry};

  Time vetting_ends_at_ = kNever, volunteer_at_ = kNever;
  Time stage_failed_at_ = kNever;  // while the canaries' reports say so
  Time retry_at_ = kNever, poll_at_ = kNever, check_at_ = kNever, heartbeat_at_ = kNever;
  std::deque<RolloutAction> actions_;
};

}  // namespace p2p
