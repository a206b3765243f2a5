#include "release/rollout_observer.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/counted.h"
#include "release/publication.h"

namespace p2p {
namespace {

using Outcome = RolloutProgress::Outcome;

// `release` with the number that the host knew it by, if concurrent publishers have renumbered it.
std::optional<Release> before_renumbering(const Release& release, const ReleaseList& list,
                                          const HostReport& report) {
  const Release* const listed = list.find(report.number);
  if (listed == nullptr || is_about(report, *listed)) return std::nullopt;
  Release earlier = release;
  earlier.number = report.number;
  return is_about(report, earlier) ? std::optional(earlier) : std::nullopt;
}

// It has fallen back without evidence, and installs the release again once it is healthy.
bool will_retry(const HostReport& host) {
  return host.is_newcomer && host.has_rejected && (host.is_failing || host.runs != host.number);
}

// Every host was failing before, so none can ever give evidence, or take the place of a failed one.
bool lacks_witnesses(const RolloutProgress& progress) {
  return progress.current + progress.troubled == 0 && !progress.failed.empty() &&
         !std::ranges::all_of(progress.failed, will_retry) &&
         std::ranges::all_of(progress.pending, [](const HostReport& host) {
           return host.state == FollowerState::kWaiting && host.is_newcomer && host.is_failing;
         });
}

// A canary's silence says nothing while all hosts that wait for it have fallen silent too.
bool is_fleet_cut_off(const FleetView& fleet, const Release& release, Time now) {
  bool has_waiting_host = false;
  for (const auto& [id, host] : fleet.hosts()) {
    if (now - host.heard <= kHostSilence - kReactionTime) return false;
    has_waiting_host |= is_about(host.report, release) && !host.report.has_stopped &&
                        host.report.state == FollowerState::kWaiting;
  }
  return has_waiting_host;
}

}  // namespace

RolloutObserver::RolloutObserver(ReleaseList releases, Release release, Time now, FleetView fleet)
    : releases_(std::move(releases)),
      release_(std::move(release)),
      fleet_(std::move(fleet)),
      started_(now),
      last_poll_(now),
      settled_at_(now) {}

RolloutProgress RolloutObserver::on_poll_end(const OwnersPoll& poll, Time now,
                                             std::int64_t unix_time) {
  // Owners that have run all the time lack a report only if its host was retired.
  fleet_.end_poll(poll.is_complete && poll.uptime > now - started_);
  if (now - std::exchange(last_poll_, now) > kMaxPollGap + 2 * full_poll_interval(fleet_, {}) ||
      is_fleet_cut_off(fleet_, release_, now))
    fleet_.listen_from(now);
  // An owner that is younger than the record has lost the reports.
  const Duration record_age = std::max<Duration>(
      now - started_, std::chrono::seconds(unix_time - 1 - releases_.confirmed_ms / 1000));
  if (poll.uptime < std::min(record_age, kReconnectTime)) {
    settled_at_ = std::max(settled_at_, now - poll.uptime + kReconnectTime);
    fleet_.listen_from(settled_at_);
  }

  RolloutProgress progress;
  ReleaseList list = releases_;
  if (list.newest() != nullptr) fleet_.apply_progress(list, now);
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

  if (const Release* good = list.advised_rollback()) progress.last_good = good->number;
  if (release_.state == ReleaseState::kPromoted && releases_.newest()->canary)
    progress.unsigned_event = ReleaseEvent::kPassed;
  sort_hosts(progress, now);
  StageTally tally = fleet_.tally(list, now);
  if (release_.state == ReleaseState::kFailed) {
    progress.outcome = Outcome::kFailed;
    progress.text = "its publisher has marked it as failed";
  } else if (release_.canary) {
    tally.failure = nullptr;
    progress.text = tally.text();
    progress.halted = tally.halt_text();
    progress.stage = tally.stage + 1;
    progress.stages = tally.stages;
    progress.bake_seconds = release_.canary->bake_seconds;
    progress.healthy_seconds = std::min(tally.healthy_seconds, *progress.bake_seconds);
    if ((tally.has_failed || lacks_witnesses(progress)) && now >= settled_at_)
      progress.outcome = Outcome::kFailed;
  } else {
    judge_fleet(progress, tally, missing_hosts(progress, poll, unix_time), now);
  }
  if (progress.outcome == Outcome::kRolledOut) {
    if (!rolled_out_at_) rolled_out_at_ = now;
    progress.awaits_retry = progress.troubled > 0 && now - *rolled_out_at_ < kFirstRetryWait;
  }
  if (progress.outcome == Outcome::kFailed && tally.has_failed) {
    progress.release.apply(ReleaseEvent::kFailed);
    // An outage looks the same, so only a rollback ends a release that most hosts have run healthy.
    if (release_.canary || (release_.state == ReleaseState::kPromoted && release_.restores == 0 &&
                            fleet_.is_established(list, release_, now) != true))
      progress.unsigned_event = ReleaseEvent::kFailed;
  }
  return progress;
}

// The host has a lease, but has not reacted to the record.
bool RolloutObserver::is_unresponsive(const FleetView::Host& host, Time now) const {
  return !is_about(host.report, release_) &&
         std::min(fleet_.silence(host, now), now - started_) > kReactionTime;
}

void RolloutObserver::sort_hosts(RolloutProgress& progress, Time now) const {
  using enum HostStanding;
  for (const auto& [id, host] : fleet_.hosts()) {
    const HostReport& report = host.report;
    const auto earlier =
        report.is_starting ? before_renumbering(release_, releases_, report) : std::nullopt;
    const HostStanding standing = fleet_.standing(host, earlier ? *earlier : release_, now);
    const bool is_down = standing == kGone || (!earlier && is_unresponsive(host, now));
    if (is_down || !fleet_.is_live(host, now)) progress.silent.insert(report.host);
    if (is_down)
      progress.down.push_back(report);
    else if (standing == kTroubled || standing == kFailed || standing == kEvidence)
      progress.failed.push_back(as_failed(report));
    else if (report.is_forked && fleet_.is_live(host, now) && now - host.state_since > kForkTimeout)
      progress.failed.emplace_back(report).state = FollowerState::kFailed;
    else if (standing == kHealthy && !report.is_unsteady())
      ++progress.current;
    else
      progress.pending.push_back(report);
    if (!is_down && report.is_root_only && report.runs == release_.number)
      progress.root_only.push_back(report);

    const bool may_recover =
        (will_retry(report) || report.is_exempt) && now - host.state_since < kHostSilence;
    progress.troubled += standing == kTroubled || (standing == kFailed && may_recover);
  }
}

// Names the hosts that ran an earlier release and have not been heard, if most are such. They
// stay missing however many releases follow.
std::string RolloutObserver::missing_hosts(const RolloutProgress& progress, const OwnersPoll& poll,
                                           std::int64_t unix_time) const {
  const Release* const previous = releases_.fallback();
  if (previous == nullptr) return "";
  std::vector<HostReport> missing;
  const auto is_old = [&](const HostReport& host) {
    return !host.has_just_joined || (host.was_healthy && host.number <= previous->number);
  };
  std::size_t known = 0, absent = 0;
  for (const auto& [id, host] : fleet_.hosts()) known += is_old(host.report);
  for (const HostReport& host : progress.down) {
    absent += is_old(host);
    if (!host.has_stopped && is_old(host) && host.runs > 0) missing.emplace_back(host).why.clear();
  }
  // Owners that have started since a release may never have heard of its hosts.
  std::size_t unknown = 0;
  std::uint64_t ran = 0;
  for (const Release& one : releases_.releases) {
    const bool counts =
        &one != releases_.newest() ||
        (one.promotions == 0 && one.hosts > std::max(fleet_.hosts().size() * 2, known + unknown));
    if (counts && poll.longest_uptime < std::chrono::seconds(unix_time - 1 - one.time)) {
      unknown = std::max<std::size_t>(one.hosts, known) - known;
      ran = &one != releases_.newest() ? one.number : previous->number;
    }
    if (one.promotions > 0 && one.number > ran) unknown = 0;
  }
  if (missing.size() + unknown <= known - absent) return "";
  return absl::StrCat(
      "halted, waiting for most hosts that ran release ",
      missing.empty() ? ran : missing.front().runs, ": ",
      missing.empty() ? "" : names_text(missing) + ", which `p2p drain HOST` retires",
      missing.empty() || unknown == 0 ? "" : "; ",
      unknown == 0 ? ""
                   : counted(unknown, "host") +
                         " that these trackers have not heard of, which --promote leaves out");
}

void RolloutObserver::judge_fleet(RolloutProgress& progress, const StageTally& tally,
                                  const std::string& missing, Time now) const {
  const bool has_failed = tally.has_failed;
  const std::size_t failed = progress.failed.size();
  const std::size_t hosts = progress.current + failed + progress.pending.size();
  std::size_t seen = hosts;
  for (const HostReport& host : progress.down) seen += host.has_stopped && is_about(host, release_);
  // Machines that were added meanwhile, and have not been healthy yet, may just be slow to boot.
  const auto may_be_booting = [](const HostReport& host) {
    const bool has_started = host.runs == host.number || host.has_rejected || host.is_unconfirmed;
    return host.is_newcomer && host.runs != 0 && has_started;
  };
  const std::size_t added = std::min<std::size_t>(
      std::ranges::count_if(progress.failed, may_be_booting),
      release_.hosts > 0 && seen > release_.hosts && tally.stage != kRolloutComplete
          ? seen - release_.hosts
          : 0);
  const bool fails_on_many = is_over_a_tenth(failed - added, hosts - added);
  progress.text = has_failed && failed == 0 ? "it has failed on hosts that are gone"
                  : hosts == 0              ? "no host follows the name yet"
                                            : absl::StrCat("running on ", progress.current, " of ",
                                                           counted(hosts, "host"), ", failed on ", failed);
  const bool is_over = has_failed || tally.is_in_doubt || lacks_witnesses(progress);
  const bool is_outage =
      hosts > 0 && failed == hosts && std::ranges::all_of(progress.failed, will_retry);
  const bool is_busy = std::ranges::any_of(progress.pending, [&](const HostReport& host) {
    return (host.state != FollowerState::kCurrent || !is_about(host, release_)) &&
           (!is_over || host.state != FollowerState::kWaiting);
  });
  const bool is_done = !is_busy && now >= settled_at_;

  // Troubled hosts may yet succeed, or give evidence.
  const bool cannot_succeed = fails_on_many && progress.troubled == 0 && !is_outage;
  const bool runs_nearly_everywhere =
      progress.current > 0 && missing.empty() && !is_over_a_tenth(hosts - progress.current, hosts);
  if (is_done && (has_failed || cannot_succeed)) {
    progress.outcome = Outcome::kFailed;
  } else if (is_done && runs_nearly_everywhere && tally.may_go_on()) {
    progress.outcome = Outcome::kRolledOut;
  } else {
    progress.halted = missing.empty() ? tally.halt_text() : missing;
    if (is_outage)
      progress.halted =
          "halted, since the hosts fail on the last good release too; they try again once they are "
          "healthy";
    absl::StrAppend(&progress.text, progress.halted.empty() ? "" : "; ", progress.halted);
  }
}

}  // namespace p2p
