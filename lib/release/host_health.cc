#include "release/host_health.h"

namespace p2p {

void HostHealth::on_switch(bool leaves_fallback) {
  const bool inherits_flapping = leaves_fallback && has_relapsed_ && !is_broken_;
  inherited_checks_ = inherits_flapping ? kFailedChecks : 0;
  checks_to_pass_ = failed_commands_ = 0;

  is_started_ = is_broken_ = false;
  restart_healthy_time();
}

void HostHealth::on_command(bool has_succeeded) {
  is_started_ = has_succeeded;
  failed_commands_ = has_succeeded ? 0 : failed_commands_ + 1;
  failed_checks_ = 0;
}

void HostHealth::on_check_passed() {
  failed_checks_ = 0;
  if (checks_to_pass_ > 0) --checks_to_pass_;
  if (inherited_checks_ > 0) --inherited_checks_;
  if (is_steady() && inherited_checks_ == 0) has_relapsed_ = false;
}

void HostHealth::on_check_failed(Time bake_end) {
  if (!is_steady()) has_relapsed_ = true;
  checks_to_pass_ = kFailedChecks;
  if (inherited_checks_ > 0) inherited_checks_ = kFailedChecks;

  if (++failed_checks_ >= kFailedChecks) mark_broken();
  // A finished bake time stands. Among many canaries, some would otherwise always be restarting.
  if (!has_baked(bake_end)) restart_healthy_time();
}

void HostHealth::on_resumed(Time now) {
  if (healthy_since_) healthy_since_ = last_healthy_ = now;
}

void HostHealth::mark_healthy(Time now) {
  if (!healthy_since_) healthy_since_ = now;
  last_healthy_ = now;
  is_broken_ = false;
  newcomer_.reset();
}

void HostHealth::mark_broken() {
  is_broken_ = true;
  restart_healthy_time();
}

Duration HostHealth::healthy_time() const {
  return healthy_since_ ? *last_healthy_ - *healthy_since_ : Duration::zero();
}

const char* describe(NewcomerReason reason) {
  switch (reason) {
    case NewcomerReason::kNothingInstalled:
      return "it started without a release";
    case NewcomerReason::kCloned:
      return "its folder comes from another machine";
    case NewcomerReason::kNoEarlierRelease:
      return "it has run no other release";
    case NewcomerReason::kFailingAtSwitch:
      return "it was unhealthy before the switch";
    case NewcomerReason::kFailingAlone:
      return "it is unhealthy on an earlier release, unlike most hosts";
    case NewcomerReason::kFailingAtRollback:
      return "it was unhealthy before the rollback";
    case NewcomerReason::kStoredByEarlierRun:
      break;
  }
  return "it was not healthy when the follower last stopped";
}

}  // namespace p2p
