#include "release/fleet_view.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "absl/strings/str_cat.h"

namespace p2p {
namespace {

// Any sample of a larger fleet has at least this many hosts.
constexpr std::size_t kSureSample = kMaxListedCanaries;
// A report reaches an owner and its reader within this time.
constexpr Duration kReportDelay = std::chrono::seconds(1);
constexpr std::size_t kMaxNamesInText = 3;
constexpr const char* kSilentText = "it has stopped responding";

// False if an operator has promoted the release since the report.
bool knows_attempt(const HostReport& report, const Release& release) {
  return report.outcome.attempt == release.attempt();
}

// The time since a live host was first healthy on the release; none if it never was.
std::optional<Duration> age_on(const Release& release, const FleetView::Host& host, Time now) {
  const HostReport& report = host.report;
  if (!is_about(report, release) || !report.was_healthy || report.age == 0) return std::nullopt;
  return std::chrono::seconds(report.age - 1) + (now - host.heard);
}

HostReport with_reason(HostReport report, HostStanding standing) {
  if (standing >= HostStanding::kSilent)
    report.why = report.has_stopped ? "it or its agent was shut down" : kSilentText;
  return report;
}

// Whether the release may be the cause if the host falls silent after this report.
bool is_at_risk(const HostReport& report, const Release& release, bool is_in_stage) {
  if (is_in_stage && report.runs == report.number)
    return report.state != FollowerState::kCurrent ||
           report.healthy_seconds < release.canary->bake_seconds;
  return (report.is_starting || report.is_unconfirmed) && !report.was_healthy;
}

// Returns false if the host is excused.
bool count(StageTally& tally, const HostReport& report, HostStanding standing,
           const Release& release) {
  using enum HostStanding;
  const bool is_canary_stage = tally.stages > 0;
  const bool is_excused = standing == kGone || standing == kFailed;
  if (standing == kTroubled || standing == kSilent || (is_excused && is_canary_stage))
    tally.awaited.push_back(with_reason(report, standing));

  // New machines come and go, so they do not dilute evidence.
  const bool would_dilute =
      !is_canary_stage && report.is_newcomer && standing != kEvidence && release.hosts > 0;
  if (is_excused || report.is_forked || would_dilute) {
    ++tally.excused;
    return false;
  }
  ++tally.hosts;
  tally.waiting += standing == kPending && report.state == FollowerState::kWaiting;
  tally.evidence += standing == kEvidence;
  if (standing == kEvidence && tally.failure == nullptr) tally.failure = &report;
  if (standing != kHealthy) return true;
  const std::uint32_t healthy = report.healthy_seconds;
  tally.healthy_seconds = tally.running++ == 0 ? healthy : std::min(tally.healthy_seconds, healthy);
  tally.baked += is_canary_stage && healthy >= release.canary->bake_seconds;
  return true;
}

// `ages` has one entry for each host: the time since it was first healthy, if it was.
std::optional<Duration> probation_left(std::vector<std::optional<Duration>> ages) {
  std::ranges::sort(ages, std::greater());
  if (ages.empty() || !ages[ages.size() / 2]) return std::nullopt;
  return std::max(kProbation - *ages[ages.size() / 2], Duration::zero());
}

}  // namespace

HostReport as_failed(HostReport report) {
  if (std::exchange(report.state, FollowerState::kFailed) != FollowerState::kFailed)
    report.why = kSilentText;
  report.is_starting = false;
  return report;
}

std::string names_text(const std::vector<HostReport>& hosts) {
  std::string text;
  for (std::size_t i = 0; i < std::min(hosts.size(), kMaxNamesInText); ++i)
    absl::StrAppend(&text, i == 0 ? "" : ", ", hosts[i].name,
                    hosts[i].why.empty() ? "" : " (" + hosts[i].why + ")");
  if (hosts.size() > kMaxNamesInText)
    absl::StrAppend(&text, " and ", hosts.size() - kMaxNamesInText, " more");
  return text;
}

void add_response(std::optional<OwnersPoll>& poll, Duration uptime,
                  const tracker::RolloutStatus& of_owner) {
  if (!poll) poll = OwnersPoll{.uptime = uptime, .status = of_owner};
  poll->uptime = std::min(poll->uptime, uptime);
  poll->longest_uptime = std::max(poll->longest_uptime, uptime);

  tracker::RolloutStatus& status = poll->status;
  if (status.serial != of_owner.serial) status.serial = 0;
  status.followers = std::max(status.followers, of_owner.followers);
  status.taken = std::max(status.taken, of_owner.taken);
  status.ahead = std::max(status.ahead, of_owner.ahead);
  status.is_settled |= of_owner.is_settled;
}

std::string StageTally::halt_text() const {
  if (!is_halted) return "";
  return absl::StrCat(
      "halted, waiting for ", lacks_canaries ? "another canary in place of " : "",
      names_text(awaited),
      is_outage ? "; half or more of the hosts on the last good release fail too" : "");
}

std::string StageTally::text() const {
  std::string text = stages > 1 ? absl::StrCat("stage ", stage + 1, " of ", +stages, ": ") : "";
  if (is_halted) return text + halt_text();
  if (has_failed && evidence == 0) return text + "it has failed on canaries that are gone";
  if (hosts == 0) return text + "no canary has reported yet";
  absl::StrAppend(&text, "running on ", running, " of ", hosts,
                  hosts == 1 ? " canary" : " canaries", ", failed on ", evidence);
  if (failure != nullptr)
    absl::StrAppend(&text, ", including ", failure->name, ": ", as_failed(*failure).why);
  return text;
}

void FleetView::add_outcome(const StageOutcome& outcome) {
  if (outcome.progress() != 0 &&
      (outcomes_.size() < kMaxKnownHosts || outcomes_.contains(outcome.attempt)))
    outcomes_[outcome.attempt].merge(outcome);
}

void FleetView::add(const HostReport& report, Time now, const ReportLease& lease) {
  add_outcome(report.outcome);
  if (!lease) return;
  const Time sent = now - std::chrono::milliseconds(lease->age_ms);
  const auto known = hosts_.find(report.host);
  if (known == hosts_.end()) {
    if (hosts_.size() < kMaxKnownHosts)
      hosts_.emplace(report.host, Host{report, sent, now, lease->is_connected, polls_});
    return;
  }
  Host& host = known->second;
  if (std::exchange(host.poll, polls_) != polls_) host.is_connected = false;
  // The connection of an earlier run may still seem open.
  if (report.sequence.first > host.report.sequence.first) host.is_connected = false;
  if (report.sequence.first >= host.report.sequence.first) host.is_connected |= lease->is_connected;
  if (report.sequence <= host.report.sequence) return;
  if (report.state != host.report.state || report.since != host.report.since ||
      report.number != host.report.number)
    host.state_since = now;
  host.report = report;
  host.heard = sent;
}

void FleetView::end_poll(bool forgets) {
  std::erase_if(hosts_, [&](const auto& entry) { return forgets && entry.second.poll != polls_; });
  for (auto& [id, host] : hosts_) host.is_connected &= host.poll == polls_;
  ++polls_;
}

bool FleetView::is_live(const Host& host, Time now) const {
  return host.is_connected && !host.report.has_stopped && now - host.heard <= kHostSilence;
}

Duration FleetView::silence(const Host& host, Time now) const {
  return now - std::max(host.heard, listening_since_);
}

bool FleetView::is_expected_back(const Host& host, Time now) const {
  return silence(host, now) <= (host.report.has_stopped ? kReactionTime : kHostSilence);
}

StageOutcome FleetView::outcome(const Release& release) const {
  const auto found = outcomes_.find(release.attempt());
  StageOutcome known = found != outcomes_.end() ? found->second : StageOutcome{release.attempt()};
  if (release.canary ? known.stage >= release.canary->stages()
                     : release.state == ReleaseState::kPromoted)
    known.merge({release.attempt(), kFleetStage});
  return known;
}

HostStanding FleetView::standing(const Host& host, const Release& release, Time now) const {
  using enum HostStanding;
  const HostReport& report = host.report;
  const bool is_alive = is_live(host, now);
  // After a promotion, a host that has failed is about to try again.
  if (!is_about(report, release) ||
      (!knows_attempt(report, release) && report.state != FollowerState::kCurrent))
    return is_alive ? kPending : kGone;
  const std::uint8_t stage = outcome(release).stage;
  const bool is_witness = !report.is_newcomer && stage != kRolloutComplete;
  if (report.has_rejected && is_witness) return kEvidence;
  const bool is_in_stage = release.canary && report.is_canary && report.stage == stage;
  if (is_alive) {
    if (report.state != FollowerState::kFailed)
      return report.state == FollowerState::kCurrent ? kHealthy : kPending;
    const bool has_switched = report.has_rejected || report.runs == report.number;
    return has_switched && !report.is_unconfirmed ? kFailed : kTroubled;
  }

  if (!is_expected_back(host, now)) {
    const bool was_killed = has_died(host) && is_at_risk(report, release, is_in_stage);
    return was_killed && is_witness ? kEvidence : kGone;
  }
  const bool is_done = report.state == FollowerState::kCurrent || report.has_rejected ||
                       (report.is_unconfirmed && !is_witness);
  return is_in_stage || !is_done ? kSilent : kGone;
}

// New machines that have gone again hold up nothing. Nor does a dead host once the rollout is over.
bool FleetView::has_switched(const Host& host, HostStanding standing,
                             const Release& release) const {
  const HostReport& report = host.report;
  if (standing == HostStanding::kGone &&
      (!has_died(host) || report.has_just_joined || outcome(release).stage == kRolloutComplete))
    return false;
  return is_about(report, release) && knows_attempt(report, release) &&
         SwitchedHosts::may_include(report, release) && standing != HostStanding::kFailed;
}

// A report's state is about the newest release, so standing() says nothing about the fallback. Only
// the host's liveness and checks do.
SwitchedHosts FleetView::switched_to_fallback(const Release& fallback, Time now) const {
  SwitchedHosts switched;
  for (const auto& [id, host] : hosts_) {
    const HostReport& report = host.report;
    if (!SwitchedHosts::may_include(report, fallback) || silence(host, now) > kProbation) continue;

    ++switched.count;
    const bool is_healthy = is_live(host, now) && report.checked_ms != HostReport::kCheckFails;
    if (report.age > 0 && !is_healthy) switched.ailing.push_back(report);
  }
  return switched;
}

StageTally FleetView::tally(const ReleaseList& list, Time now, Absent absent) const {
  const Release& release = *list.newest();
  const StageOutcome known = outcome(release);
  const CanaryStage* const plan =
      release.canary && known.stage < kFleetStage ? &*release.canary : nullptr;
  StageTally tally{known.stage, plan != nullptr ? plan->stages() : std::uint8_t{0}};
  StageTally earlier = tally;  // their hosts go on checking the release
  // Until some host has been healthy, the first release of a name has only newcomers to judge it.
  const bool is_first =
      list.fallback() == nullptr && known.stage != kRolloutComplete &&
      std::ranges::all_of(hosts_, [](const auto& one) { return one.second.report.is_newcomer; });
  // An outage looks the same, so such evidence ends with its hosts once any other is healthy.
  bool is_uncompared = plan == nullptr;
  std::vector<std::optional<Duration>> ages[2];  // by HostReport::has_just_joined
  std::vector<HostReport> dead;
  std::size_t live = 0, still_failing = 0;
  for (const auto& [id, host] : hosts_) {
    using enum HostStanding;
    const HostReport& report = host.report;
    if (plan != nullptr && !(report.is_canary && is_about(report, release))) continue;
    HostStanding its = standing(host, release, now);
    live += its < kSilent && !report.has_just_joined;
    still_failing += its == kFailed && report.runs == report.number && !report.has_just_joined;
    if (is_first && its == kFailed) its = kEvidence;
    is_uncompared &= its != kEvidence || report.was_healthy;
    if (count(plan != nullptr && report.stage != known.stage ? earlier : tally, report, its,
              release))
      ages[report.has_just_joined].push_back(its < kSilent ? age_on(release, host, now)
                                                           : std::nullopt);
    if (its != kEvidence && !has_switched(host, its, release)) continue;
    ++tally.switched.count;
    if (its != kEvidence && (its >= kTroubled || report.is_unsteady()))
      (its == kGone ? dead : tally.switched.ailing).push_back(with_reason(report, its));
  }

  if (plan != nullptr) {
    const std::size_t most = is_whole_ ? SIZE_MAX : kSureSample, drawn = plan->drawn(known.stage);
    const std::size_t wanted = std::min(drawn, most), seen = tally.hosts + tally.excused;
    const std::size_t awaited =
        absent == Absent::kAwaited ? std::max({wanted, seen, std::size_t{1}}) - seen : 0;
    tally.lacks_canaries = 10 * (tally.hosts + awaited) < std::max<std::size_t>(9 * wanted, 1);
    if (absent != Absent::kLeftOut) tally.hosts = std::max(tally.hosts, wanted);
    // A sample lacks the healthy hosts of large earlier stages. It would have had the same share of
    // them as of the open stage.
    const std::size_t before = plan->drawn_before(known.stage);
    const std::size_t drawn_earlier = std::max(
        std::min(before, most), before * std::min(seen, drawn) / std::max<std::size_t>(drawn, 1));
    if (!is_whole_ && before > kSureSample)
      tally.switched.count += drawn_earlier - std::min(drawn_earlier, earlier.hosts);
    tally.has_failed = is_over_a_tenth(tally.evidence, tally.hosts) ||
                       is_over_a_tenth(earlier.evidence, std::max(earlier.hosts, drawn_earlier));
    tally.has_passed = (tally.hosts > 0 || (known.stage > 0 && absent == Absent::kLeftOut)) &&
                       !is_over_a_tenth(tally.hosts - tally.baked, tally.hosts);
  } else {
    tally.has_failed = is_most(tally.evidence, tally.hosts);
    // Hosts that are added meanwhile do not prolong it.
    if (known.stage == kFleetStage)
      tally.probation_left = probation_left(std::move(ages[ages[0].empty()]));
    tally.has_passed = tally.probation_left == Duration::zero() && tally.waiting == 0;

    const bool changes_content =
        list.fallback() == nullptr || list.fallback()->content != release.content;
    tally.is_in_doubt = known.stage == kFleetStage && changes_content && tally.running == 0 &&
                        is_most(still_failing, live);
  }
  if (tally.probation_left != Duration::zero())
    tally.switched.ailing.insert(tally.switched.ailing.end(), dead.begin(), dead.end());

  // Failed hosts keep their turns, so no other host can switch.
  const auto blocks_queue = [&](std::size_t hosts) {
    return release.max_unavailable > 0 && hosts >= release.max_unavailable && tally.waiting > 0;
  };
  tally.has_failed |= blocks_queue(tally.evidence + earlier.evidence);
  if (const std::size_t needed = tally.running + (tally.evidence + 1) / 2;
      tally.has_failed && needed > tally.running && needed <= kSureSample)
    tally.needed =
        is_uncompared && !blocks_queue(tally.evidence) ? 1 : static_cast<std::uint16_t>(needed);
  tally.has_failed |= tally.running < known.needed || release.state == ReleaseState::kFailed;
  tally.evidence += earlier.evidence;
  tally.has_passed &= !tally.has_failed && (plan == nullptr || tally.may_go_on());
  if (tally.failure == nullptr) tally.failure = earlier.failure;

  const std::size_t missing = tally.awaited.size() - (plan != nullptr ? tally.excused : 0);
  const bool lacks_hosts = tally.lacks_canaries ||
                           is_over_a_tenth(missing + tally.evidence, tally.hosts) ||
                           blocks_queue(missing + tally.evidence);
  tally.is_halted = !tally.has_failed && !tally.awaited.empty() && lacks_hosts;
  if (!tally.has_failed && !tally.is_halted && !tally.switched.ailing.empty() &&
      !tally.may_go_on()) {
    tally.is_halted = true;
    tally.awaited = tally.switched.ailing;
  }
  tally.is_outage = tally.is_halted && control_group(list, now).is_unhealthy();
  return tally;
}

ControlGroup FleetView::control_group(const ReleaseList& list, Time now,
                                      std::optional<Time> at) const {
  ControlGroup group;
  for (const auto& [id, host] : hosts_) {
    const HostReport& report = host.report;
    const Release* const runs = list.find(report.runs);
    if (runs == nullptr || report.is_newcomer || report.has_rejected) continue;
    // A host that was down may still be on a good release before it.
    const bool is_on_fallback = (list.fallback() && runs->content == list.fallback()->content) ||
                                (runs != list.newest() && runs->is_good());
    const Time until = host.heard - std::chrono::milliseconds(report.checked_ms);
    const bool is_timed = at && report.checked_ms != HostReport::kNoCheck;
    const bool fails_now =
        report.is_failing || report.is_unconfirmed || report.checked_ms == HostReport::kCheckFails;
    const bool has_recovered_since =
        is_timed && until - std::chrono::seconds(report.healthy_seconds) > *at;

    if (!is_live(host, now))
      group.undecided += is_on_fallback && is_expected_back(host, now);
    else if (fails_now || has_recovered_since)
      group.unhealthy += is_on_fallback;
    else if (is_timed && until < *at + kReportDelay)
      group.undecided += is_on_fallback || runs != list.newest();
    else  // a healthy host on any other release also shows that there is no outage
      ++(is_on_fallback || runs != list.newest() ? group.healthy : group.ahead);
  }
  return group;
}

bool FleetView::may_spread(const ReleaseList& list, const Release& release, Time now) const {
  if (release.tag() == list.newest()->tag()) return tally(list, now).switched.may_go_on();
  // The hosts that a rollback has yet to reach may be the cause.
  return release.restores != 0 || switched_to_fallback(release, now).may_go_on();
}

bool FleetView::may_skip_queue(const HostReport& own, const Release& release, Time now) const {
  if (release.max_unavailable == 0 || release.canary || own.runs == 0) return true;
  const auto position = [&](const HostReport& host) {
    return std::tuple(host.is_newcomer, host.runs != release.number, host.host.hash());
  };
  std::size_t ahead = 0;
  for (const auto& [id, host] : hosts_) {
    const HostReport& report = host.report;
    const HostStanding its = standing(host, release, now);
    if (its == HostStanding::kHealthy && !report.is_unsteady()) return true;
    // One broken host must not keep a fleet that is down from its rollback.
    if (release.restores != 0 && report.state == FollowerState::kFailed) continue;

    const bool is_down_on_release = report.runs == release.number && !report.was_healthy;
    const bool has_yet_to_switch = its == HostStanding::kPending && report.runs == own.runs;
    const bool is_unavailable =
        report.is_failing || report.is_starting || report.state == FollowerState::kFailed;
    const bool is_down = is_down_on_release || (has_yet_to_switch && is_unavailable);
    ahead += is_down && is_live(host, now) && !report.is_forked && position(report) < position(own);
  }
  return ahead < release.max_unavailable;
}

std::optional<bool> FleetView::is_established(const ReleaseList& list, const Release& release,
                                              Time now) const {
  std::size_t healthy = 0, hosts = 0, failing = 0;
  for (const auto& [id, host] : hosts_) {
    const HostReport& report = host.report;
    const Release* const runs = list.find(report.runs);
    const bool runs_it =
        is_about(report, *list.newest()) && runs != nullptr && runs->content == release.content;
    const bool was_healthy = runs_it && report.age > 0;
    healthy += was_healthy;
    hosts += was_healthy || (is_live(host, now) && !report.is_newcomer);
    failing += is_live(host, now) && report.state == FollowerState::kFailed;
  }
  return hosts + failing > 0 ? std::optional(is_most(healthy, hosts)) : std::nullopt;
}

void FleetView::apply_progress(ReleaseList& list, Time now) const {
  const Release& release = *list.newest();
  StageOutcome known = outcome(release);
  const bool is_last_stage = release.canary && known.stage + 1 == release.canary->stages();
  if (is_last_stage && tally(list, now).has_passed) known.stage = kFleetStage;
  list.apply(known);
}

ReleaseList FleetView::assess(ReleaseList list, Time now) const {
  if (list.newest() == nullptr) return list;
  apply_progress(list, now);
  const StageTally hosts = tally(list, now);
  if (hosts.has_failed) list.apply(list.newest()->tag(), ReleaseEvent::kFailed);

  // A fetch must not take it for good, also if the hosts have fallen back.
  const bool is_stalled = hosts.is_in_doubt || hosts.is_halted || hosts.hosts == 0;
  if (is_stalled && hosts.is_healthy_nowhere() && list.fallback() != nullptr)
    list.releases.back().is_unproven |= is_established(list, *list.newest(), now) == false;
  return list;
}

}  // namespace p2p
