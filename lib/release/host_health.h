// HostHealth: the results of a host's commands and health checks on its current release, and
// whether a failure on this host can be evidence against a release. It does no I/O.
#pragma once

#include <optional>

#include "base/time.h"

namespace p2p {

// This many failed checks in a row fail the host, and a rollout goes on only after as many passed
// ones. Each failed check restarts an unfinished bake time.
inline constexpr int kFailedChecks = 3;

// A newcomer is a host that was not healthy before its switch. Its failure may be its own fault, so
// it gives no evidence and needs no turn. Every reason has that effect until the host is healthy.
enum class NewcomerReason {
  kNothingInstalled,    // the follower first started without a release
  kCloned,              // its disk comes from another machine
  kNoEarlierRelease,    // it has failed on the only release that it has run
  kFailingAtSwitch,     // it was failing on the fallback, and the rollout has no control group
  kFailingAlone,        // it fails on an earlier release while most hosts are healthy
  kFailingAtRollback,   // it had fallen back before the rollback, and has not recovered
  kStoredByEarlierRun,  // HostMemory keeps the fact, but not the reason
};
const char* describe(NewcomerReason reason);

class HostHealth {
 public:
  // ---- events ----

  // The release was running before the follower started.
  void on_found_running() { is_started_ = true; }
  void on_release_deleted() { is_started_ = false; }
  // The current release is still checked until on_switch().
  void on_new_target() { failed_commands_ = 0; }
  // Counts as a failed command, but says nothing about the current release.
  void on_preparation_failed() { ++failed_commands_; }
  void on_switch(bool leaves_fallback);
  void on_command(bool has_succeeded);
  void on_check_passed();
  // `bake_end` is kNever unless the host is baking.
  void on_check_failed(Time bake_end);
  // The follower was frozen, so the time before `now` does not count as healthy.
  void on_resumed(Time now);

  // ---- verdicts ----

  // `uptime` counts as healthy too, unless the healthy time is running already.
  void mark_healthy(Time now);
  void mark_broken();
  // A host that is a newcomer already keeps its reason.
  void mark_newcomer(NewcomerReason reason) { newcomer_ = newcomer_.value_or(reason); }
  void restart_healthy_time() { healthy_since_.reset(); }

  // ---- state ----

  bool is_newcomer() const { return newcomer_.has_value(); }
  std::optional<NewcomerReason> newcomer_reason() const { return newcomer_; }
  // The release's command has succeeded, so checks may run.
  bool is_started() const { return is_started_; }
  // A command or kFailedChecks checks have failed, and the host has not been healthy since.
  bool is_broken() const { return is_broken_; }
  // The host is broken, or its last check has failed.
  bool has_failure() const { return is_broken_ || failed_checks_ > 0; }
  // A failed command counts against the release only once its first retry has failed too.
  bool awaits_first_retry() const { return failed_commands_ == 1; }

  int failed_checks() const { return failed_checks_; }
  // The last kFailedChecks checks on this release have passed, or all if there were fewer.
  bool is_steady() const { return checks_to_pass_ == 0; }
  // Another check has failed before the host was steady again.
  bool is_flapping() const { return has_relapsed_ && !is_steady(); }
  // The checks have flapped since before the switch, so the release is not the cause.
  bool has_inherited_flapping() const { return inherited_checks_ > 0 && !is_broken_; }

  // The start of the healthy time without interruption. If it is set, so is last_healthy().
  std::optional<Time> healthy_since() const { return healthy_since_; }
  // None if the host has been healthy on no release since the follower started.
  std::optional<Time> last_healthy() const { return last_healthy_; }
  Duration healthy_time() const;
  bool has_baked(Time bake_end) const { return last_healthy_ && *last_healthy_ >= bake_end; }

 private:
  std::optional<NewcomerReason> newcomer_;
  bool is_started_ = false, is_broken_ = false;
  int failed_commands_ = 0, failed_checks_ = 0;  // in a row

  int checks_to_pass_ = 0;    // until the host is steady
  int inherited_checks_ = 0;  // to pass until flapping from before the switch has ended
  bool has_relapsed_ = false;

  std::optional<Time> healthy_since_, last_healthy_;
};

}  // namespace p2p
