#include "release/stage_watch.h"

#include <algorithm>

namespace p2p {

Duration canary_poll_interval(const CanaryStage& stage) {
  const Duration wait = Duration(std::chrono::seconds(stage.bake_seconds)) / kCanaryPolls;
  return std::clamp(wait, kMinCanaryPoll, kMaxCanaryPoll);
}

StageWatch::StageWatch(const HostId& host, const Release& release, const StageOutcome& known,
                       bool is_late, bool was_canary, Time now)
    : rank_(host.rank()),
      release_(release),
      is_late_(is_late),
      was_canary_(was_canary),
      fleet_size_(release.hosts) {
  fleet_.add_outcome(known);
  begin_stage(now);
  if (!is_late_ || release.state == ReleaseState::kFailed) return;
  poll_at_ = now;
  vetting_ends_at_ = now + kVettingTimeout;
}

void StageWatch::update(const Release& release, Time now) {
  // After the owners have lost a name, the same release may come again with other canaries.
  const bool has_changed = release.state != release_.state || release.nonce != release_.nonce;
  release_ = release;
  if (has_changed) begin_stage(now);
}

void StageWatch::begin_stage(Time now) {
  outcome_ = fleet_.outcome(release_);
  if (outcome_.stage >= kFleetStage) release_.apply(ReleaseEvent::kPassed);
  const bool has_failed = outcome_.needed > 0 || release_.state == ReleaseState::kFailed;
  verdict_ = has_failed ? StageTally::Failure::kRecorded : StageTally::Failure::kNone;
  text_ = has_failed ? "the release has failed" : "";
  needs_volunteer_ = false;
  stage_began_ = now;
  failed_at_ = overdue_at_ = volunteer_at_ = poll_at_ = kNever;
  if (!is_watching()) return;
  // All hosts learn of a release at once, so their polls are staggered.
  poll_at_ = has_failed || is_vetting()
                 ? now
                 : now + kFirstCanaryPoll + interval(now) * (rank_ % 256) / 256;
  if (!release_.canary) return;
  const Duration delay = kMaxVolunteerDelay * (64 + rank_ % 256) / 320;
  if (outcome_.stage > 0) {
    overdue_at_ = now + interval(now) + kHostSilence;
    volunteer_at_ = overdue_at_ + delay;
  } else if (release_.canary->needs_volunteer()) {
    volunteer_at_ = now + (was_canary_ ? Duration::zero() : delay);
  }
  poll_at_ = std::min(poll_at_, volunteer_at_);
}

bool StageWatch::is_watching() const {
  if (release_.state != ReleaseState::kPromoted) return release_.canary.has_value();
  return outcome_.stage != kRolloutComplete &&
         (has_failed() || is_vetting() || rank_ % std::max(fleet_size_, 1u) < kFleetJudges);
}

Duration StageWatch::interval(Time now) const {
  if (!release_.canary) return std::clamp((now - stage_began_) / 2, kFailureDelay, kMaxCanaryPoll);
  return std::clamp((now - std::min(failed_at_, now)) / 2, canary_poll_interval(*release_.canary),
                    kFailedCanaryPoll);
}

bool StageWatch::is_halted() const {
  using enum StageTally::Failure;
  // The hosts of a first stage install at the same time, and do not wait for each other.
  const bool follows_others = is_late_ || outcome_.stage > 0 || release_.max_unavailable > 0;
  return verdict_ == kRecorded || (verdict_ == kProven && follows_others) ||
         (verdict_ == kUnproven && is_late_ && !release_.canary);
}

void StageWatch::on_report(const HostReport& report, Time now, const ReportLease& lease) {
  fleet_.add(report, now, lease);
}

void StageWatch::poll_soon(Time now) {
  if (is_watching()) poll_at_ = std::min(poll_at_, now + kFirstCanaryPoll);
}

void StageWatch::on_poll_end(const OwnersPoll& poll, bool has_reports, const HostReport& own,
                             bool is_proven, Time now) {
  if (poll.status) fleet_size_ = std::max(poll.status->followers, 1u);
  if (has_reports) {
    fleet_.add(own, now);
    fleet_.end_poll();
  }
  const StageOutcome heard = fleet_.outcome(release_);
  if (heard.stage != outcome_.stage || (!has_reports && heard != outcome_)) {
    // Only the reports of that stage can tell whether it has recovered from a failure.
    if (heard.needed > 0) vetting_ends_at_ = now + kVettingTimeout;
    begin_stage(now);
  } else if (has_reports && is_watching()) {
    vetting_ends_at_ = kNever;
    judge(poll, is_proven, now);
  }
  if (!is_watching()) poll_at_ = vetting_ends_at_ = kNever;
}

void StageWatch::judge(const OwnersPoll& poll, bool is_proven, Time now) {
  using enum FleetView::Pending;
  const StageTally tally =
      fleet_.tally(release_, now, now >= overdue_at_ && poll.is_settled() ? kOverdue : kAwaited);
  const bool is_complete = is_proven && poll.is_settled() && !tally.has_failed() &&
                           tally.waiting == 0 && 2 * tally.running > tally.hosts;
  if (release_.canary ? tally.has_passed() : is_complete) {
    fleet_.add_outcome({outcome_.attempt, static_cast<std::uint8_t>(outcome_.stage + 1)});
    return begin_stage(now);
  }
  verdict_ = tally.verdict;
  failed_at_ = tally.has_failed() ? std::min(failed_at_, now) : kNever;
  poll_at_ = std::min(poll_at_, now + interval(now));
  if (tally.needed > 0 && now < failed_at_ + kFailureDelay) {
    poll_at_ = std::min(poll_at_, failed_at_ + kFailureDelay);
  } else if (tally.needed > 0 && poll.is_settled()) {
    fleet_.add_outcome({outcome_.attempt, outcome_.stage, tally.needed});
    verdict_ = StageTally::Failure::kRecorded;
  }
  outcome_ = fleet_.outcome(release_);
  needs_volunteer_ = now >= volunteer_at_ && tally.is_vacant && !tally.has_failed() &&
                     (outcome_.stage == 0 || poll.is_settled());
  text_ = release_.canary      ? tally.text()
          : tally.has_failed() ? "the newest release fails on other hosts"
                               : "";
}

std::optional<FleetView::Scope> StageWatch::on_timeout(Time now) {
  if (now >= vetting_ends_at_) vetting_ends_at_ = kNever;
  if (now < poll_at_) return std::nullopt;
  poll_at_ = now + interval(now);
  if (volunteer_at_ > now) poll_at_ = std::min(poll_at_, volunteer_at_);
  return release_.canary ? FleetView::Scope::kCanaries : FleetView::Scope::kSample;
}

}  // namespace p2p
