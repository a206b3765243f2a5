#include "release/rollout_observer.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "release/publication.h"
#include "release/stage_watch.h"

namespace p2p {
namespace {

using Outcome = RolloutProgress::Outcome;

// A longer time between two polls means that the owners were unreachable.
constexpr Duration kMaxPollGap = std::chrono::seconds(5);

// `release` with the number that the host knew it by, if concurrent publishers have renumbered it.
std::optional<Release> before_renumbering(const Release& release, const ReleaseList& list,
                                          const HostReport& report) {
  const Release* const listed = list.find(report.number);
  if (listed == nullptr || is_about(report, *listed)) return std::nullopt;
  Release earlier = release;
  earlier.number = report.number;
  return is_about(report, earlier) ? std::optional(earlier) : std::nullopt;
}

}  // namespace

RolloutObserver::RolloutObserver(ReleaseList releases, Release release, Time now)
    : releases_(std::move(releases)),
      release_(std::move(release)),
      started_(now),
      last_poll_(now),
      staffed_at_(now),
      settled_at_(now) {}

void RolloutObserver::on_releases(const ReleaseList& releases, Time now) {
  releases_ = releases;
  const Release* const listed = releases_.find_same(release_);
  if (promoted_at_ && listed != nullptr && !listed->canary)
    promoted_at_ = std::min(*promoted_at_, now);
}

RolloutProgress RolloutObserver::on_poll_end(const OwnersPoll& poll, Time now,
                                             std::int64_t unix_time) {
  fleet_.end_poll();
  if (now - last_poll_ > kMaxPollGap + 2 * full_poll_interval(fleet_, {}))
    fleet_.listen_from(staffed_at_ = now);
  last_poll_ = now;
  // An owner that is younger than the record has lost the reports.
  const Duration record_age = std::max<Duration>(
      now - started_, std::chrono::seconds(unix_time - 1 - releases_.confirmed_ms / 1000));
  if (poll.uptime && *poll.uptime < std::min(record_age, kReconnectTime)) {
    settled_at_ = std::max(settled_at_, now - *poll.uptime + kReconnectTime);
    fleet_.listen_from(staffed_at_ = settled_at_);
  }

  RolloutProgress progress;
  ReleaseList list = releases_;
  fleet_.apply_passes(list, now, unix_time);
  const Release* const listed = list.find_same(release_);
  if (listed != nullptr) release_ = *listed;
  fleet_.add_outcome(fleet_.outcome(release_));
  progress.release = release_;
  if (listed == nullptr || listed != list.newest()) {
    const bool has_failed = release_.state == ReleaseState::kFailed;
    progress.outcome = has_failed ? Outcome::kFailed : Outcome::kSuperseded;
    progress.text =
        has_failed ? "it was rolled back, or replaced after a failure" : "see `p2p releases`";
    sort_hosts(progress, now);
    return progress;
  }

  if (const Release* good = list.last_good(release_.content)) progress.last_good = good->number;
  const std::optional<CanaryStage>& signed_stage = releases_.newest()->canary;
  if (release_.state == ReleaseState::kPromoted) {
    if (signed_stage) progress.unsigned_event = ReleaseEvent::kPassed;
    // Earlier versions cannot see waves pass, so only a signed record is sure to move them.
    if (!promoted_at_ && (!signed_stage || signed_stage->waves.empty()))
      promoted_at_ = signed_stage ? now + canary_poll_interval(*signed_stage) : now;
  }
  sort_hosts(progress, now);
  if (release_.state == ReleaseState::kCanary) {
    judge_canaries(progress, now);
  } else if (release_.state == ReleaseState::kPromoted) {
    judge_fleet(progress, now);
  } else {
    progress.outcome = Outcome::kFailed;
    progress.text = "its publisher has marked it as failed";
  }
  if (progress.unsigned_event) progress.release.apply(*progress.unsigned_event);
  return progress;
}

// The host has a lease, but has not reacted to the record or to the end of the canary stage.
bool RolloutObserver::is_unresponsive(const FleetView::Host& host, Time now) const {
  const Duration silence = fleet_.silence(host, now);
  if (!is_about(host.report, release_)) return std::min(silence, now - started_) > kReactionTime;
  return host.report.state == FollowerState::kWaiting && !host.report.outcome && promoted_at_ &&
         std::min(silence, now - *promoted_at_) > kReactionTime;
}

void RolloutObserver::sort_hosts(RolloutProgress& progress, Time now) {
  for (const auto& [id, host] : fleet_.hosts()) {
    const HostReport& report = host.report;
    const auto earlier =
        report.is_starting ? before_renumbering(release_, releases_, report) : std::nullopt;
    const HostStanding standing = fleet_.standing(host, earlier ? *earlier : release_, now);
    const bool is_alive = standing < HostStanding::kSilent;
    if (is_alive) seen_alive_.insert(id);
    // A new machine that came and went before this command began says nothing about the release.
    const bool is_stray =
        report.is_newcomer && !report.is_canary && !seen_alive_.contains(id) && release_.number > 1;
    if (standing == HostStanding::kGone || is_stray || (!earlier && is_unresponsive(host, now)))
      progress.down.push_back(report);
    else if (standing == HostStanding::kLost)
      progress.failed.push_back(as_lost(report));
    else if (standing == HostStanding::kFailed ||
             (report.is_forked && is_alive && now - host.state_since > kForkTimeout))
      progress.failed.emplace_back(report).state = FollowerState::kFailed;
    else if (standing == HostStanding::kHealthy)
      ++progress.current;
    else
      progress.pending.push_back(report);
  }
}

void RolloutObserver::judge_canaries(RolloutProgress& progress, Time now) {
  StageTally tally = fleet_.tally(release_, now);
  const CanaryStage& plan = *release_.canary;
  // Other hosts step in for the canaries of later stages.
  if (tally.is_enough(tally.live) || tally.stage > 0 || plan.canaries == 0 ||
      plan.needs_volunteer())
    staffed_at_ = std::max(staffed_at_, now);
  const bool is_deserted =
      now - staffed_at_ > kHostSilence ||
      (tally.missing > 0 && is_over_a_tenth(tally.missing + tally.failed, tally.hosts));
  if (is_deserted)
    std::erase_if(progress.down, [&](const HostReport& host) {
      if (is_about(host, release_) ? !host.is_canary
                                   : std::ranges::count(plan.listed, host.host.rank()) == 0)
        return false;
      progress.failed.push_back(as_lost(host));
      tally.hosts = std::max(tally.hosts, ++tally.failed);
      return true;
    });
  tally.failure = nullptr;
  progress.text = tally.text();
  progress.stage = tally.stage + 1;
  progress.stages = tally.stages;
  progress.bake_seconds = plan.bake_seconds;
  progress.healthy_seconds = std::min(tally.healthy_seconds, plan.bake_seconds);
  if (!is_deserted && (!tally.has_failed() || (tally.failed == 0 && now < settled_at_))) return;
  progress.outcome = Outcome::kFailed;
  progress.unsigned_event = ReleaseEvent::kFailed;
}

void RolloutObserver::judge_fleet(RolloutProgress& progress, Time now) const {
  // A host that crashes after a healthy report counts for nothing, unless most do so while this
  // command watches.
  const auto has_crashed = [&](const HostReport& host) {
    return is_about(host, release_) && host.runs == release_.number && !host.has_stopped &&
           !host.is_newcomer && seen_alive_.contains(host.host);
  };
  const bool have_most_crashed = static_cast<std::size_t>(std::ranges::count_if(
                                     progress.down, has_crashed)) > progress.current;
  if (have_most_crashed)
    std::erase_if(progress.down, [&](const HostReport& host) {
      if (!has_crashed(host)) return false;
      if (fleet_.silence(fleet_.hosts().at(host.host), now) > kHostSilence)
        progress.failed.push_back(as_lost(host));
      else
        progress.pending.push_back(host);
      return true;
    });

  const std::size_t hosts = progress.current + progress.failed.size() + progress.pending.size();
  const bool is_halted = fleet_.has_failed(release_, now);
  progress.text =
      is_halted && progress.failed.empty() ? "it has failed on hosts that are gone or retrying"
      : hosts == 0
          ? "no host follows the name yet"
          : absl::StrCat("running on ", progress.current, " of ", hosts,
                         hosts == 1 ? " host" : " hosts", ", failed on ", progress.failed.size());
  const bool is_busy = std::ranges::any_of(progress.pending, [&](const HostReport& host) {
    if (2 * progress.failed.size() >= hosts && host.has_stopped) return false;
    return !is_halted || host.state != FollowerState::kWaiting;
  });
  if ((hosts == 0 && !is_halted) || is_busy || now < settled_at_) return;
  const bool has_failed = is_halted || is_over_a_tenth(progress.failed.size(), hosts);
  progress.outcome = has_failed ? Outcome::kFailed : Outcome::kRolledOut;
  if (has_failed && (fleet_.has_failed(release_, now, FleetView::Pending::kReplaced) ||
                     (have_most_crashed && fleet_.outcome(release_).stage != kRolloutComplete)))
    progress.unsigned_event = ReleaseEvent::kFailed;
}

}  // namespace p2p
