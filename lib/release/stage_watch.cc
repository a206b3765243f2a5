#include "release/stage_watch.h"

#include <algorithm>

namespace p2p {

Duration canary_poll_interval(const CanaryStage& stage) {
  const Duration wait = Duration(std::chrono::seconds(stage.bake_seconds)) / kCanaryPolls;
  return std::clamp(wait, kMinCanaryPoll, kMaxCanaryPoll);
}

StageWatch::StageWatch(const HostId& host, const Release& release, const StageOutcome& known,
                       bool was_canary, Time now)
    : rank_(host.rank()), release_(release), was_canary_(was_canary), fleet_size_(release.hosts) {
  fleet_.add_outcome(known);
  begin_stage(now);
}

void StageWatch::update(const Release& release, const std::vector<ReleaseTag>& struck, Time now) {
  // After the owners have lost a name, the same release may come again with other canaries.
  const bool has_changed = release.state != release_.state || release.nonce != release_.nonce;
  release_ = release;
  fleet_.add_outcome({.attempt = release.attempt(), .struck = struck});
  if (has_changed) begin_stage(now);
  outcome_.struck = fleet_.outcome(release_).struck;
}

void StageWatch::take_outcome() {
  outcome_ = fleet_.outcome(release_);
  if (outcome_.stage >= kFleetStage) release_.apply(ReleaseEvent::kPassed);
  has_failed_ = outcome_.needed > 0 || release_.state == ReleaseState::kFailed;
  text_ = has_failed_ ? "the release has failed" : "";
}

void StageWatch::begin_stage(Time now) {
  take_outcome();
  needs_volunteer_ = false;
  stage_began_ = now;
  lacking_since_ = kNever;
  changed_at_ = !release_.canary && scope(true) != FleetView::Scope::kStatus ? now : kNever;
  // All hosts learn of a release at once, so their polls are staggered.
  poll_at_ = is_open() ? now + kFirstCanaryPoll + own_share(interval(now)) : kNever;
  if (has_failed_) poll_soon(now);
}

bool StageWatch::is_open() const {
  return release_.state != ReleaseState::kFailed && outcome_.stage != kRolloutComplete;
}

FleetView::Scope StageWatch::scope(bool runs_it) const {
  using enum FleetView::Scope;
  if (release_.canary) return kCanaries;
  const bool is_judge = rank_ % std::max(fleet_size_, 1u) < kFleetJudges;
  return is_open() && (is_judge || (has_failed_ && !runs_it)) ? kSample : kStatus;
}

Duration StageWatch::interval(Time now) const {
  Duration usual = release_.canary ? canary_poll_interval(*release_.canary) : kMaxCanaryPoll;
  if (has_failed_ && release_.canary)
    usual = std::clamp((now - stage_began_) / 4, usual, kFailedCanaryPoll);
  return changed_at_ == kNever ? usual : std::clamp((now - changed_at_) / 2, kMinCanaryPoll, usual);
}

void StageWatch::poll_soon(Time now) {
  if (!is_open()) return;
  changed_at_ = now;
  poll_at_ = std::min(poll_at_, now + kFirstCanaryPoll);
}

void StageWatch::on_poll_end(const ReleaseList& list, const OwnersPoll& poll,
                             FleetView::Scope scope, const HostReport& own, Duration took,
                             Time now) {
  using enum FleetView::Scope;
  fleet_size_ = poll.status.followers;
  if (took > kMaxPollGap || !poll.is_settled()) fleet_.listen_from(now);
  if (scope != kStatus) {
    fleet_.add(own, now);
    fleet_.end_poll(true);  // a host that has left the sample may well be alive
  }
  const StageOutcome heard = fleet_.outcome(release_);
  if (heard.stage != outcome_.stage) {
    begin_stage(now);
  } else if (is_open() && scope == (release_.canary ? kCanaries : kSample)) {
    judge(list, poll, own, now);
  } else if (heard != outcome_) {
    take_outcome();
    // Only the reports of the stage can tell whether it has recovered.
    if (has_failed_ && this->scope(own.runs == own.number) != kStatus) poll_soon(now);
  }
}

void StageWatch::judge(const ReleaseList& list, const OwnersPoll& poll, const HostReport& own,
                       Time now) {
  const auto& plan = release_.canary;
  const StageTally tally = fleet_.tally(list, now, absent(poll, now));
  StageOutcome next = fleet_.outcome(release_);
  if (tally.has_passed && (plan || poll.is_settled())) {
    fleet_.add_outcome({next.attempt, static_cast<std::uint8_t>(next.stage + 1)});
    return begin_stage(now);
  }
  if (tally.probation_left > Duration::zero())
    poll_at_ = std::min(poll_at_, now + *tally.probation_left + kMinCanaryPoll);
  if (!tally.has_failed && next.needed > 0 && next.recoveries < kMaxRecoveries) ++next.recoveries;
  next.needed = tally.needed;
  if (poll.is_settled()) fleet_.add_outcome(next);
  outcome_ = fleet_.outcome(release_);

  // A new host needs no turn, so it would pass the hosts that a halt holds back.
  const bool would_bypass_halt =
      own.runs == 0 && list.fallback() && tally.is_halted && tally.is_healthy_nowhere();
  has_failed_ = tally.has_failed || tally.is_in_doubt || would_bypass_halt;
  text_ = plan ? tally.text() : has_failed_ ? "the newest release fails on other hosts" : "";

  lacking_since_ = tally.lacks_canaries && !has_failed_ ? std::min(lacking_since_, now) : kNever;
  needs_volunteer_ = false;
  if (lacking_since_ == kNever) return;

  const bool is_reserved_for_zone = outcome_.stage == 0 && !plan->zone.empty();
  // Newcomers give no evidence, so a bad release could go through them one by one.
  const bool may_fail_in_vain =
      own.is_newcomer && std::ranges::any_of(tally.awaited, &HostReport::has_rejected);
  if (is_reserved_for_zone || may_fail_in_vain) return;

  const Time turn =
      lacking_since_ + (was_canary_ ? Duration() : kMinCanaryPoll + own_share(kMaxVolunteerDelay));
  needs_volunteer_ = now >= turn;
  if (!needs_volunteer_) poll_at_ = std::min(poll_at_, turn);
}

// Missing canaries get kHostSilence to report. Then other hosts get two polls to step in.
FleetView::Absent StageWatch::absent(const OwnersPoll& poll, Time now) const {
  using enum FleetView::Absent;
  const auto& plan = release_.canary;
  if (plan && outcome_.stage == 0 && plan->needs_volunteer()) return kReplaced;
  if (!plan || !poll.is_settled()) return kAwaited;
  const Duration interval = canary_poll_interval(*plan);
  if (now - 2 * (interval + kMaxVolunteerDelay) > lacking_since_) return kLeftOut;
  return now > stage_began_ + interval + kHostSilence ? kReplaced : kAwaited;
}

bool StageWatch::on_timeout(Time now) {
  if (now < poll_at_) return false;
  poll_at_ = now + interval(now);
  return true;
}

}  // namespace p2p
