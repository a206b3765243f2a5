#include "release/earlier_versions.h"

#include <algorithm>

#include "absl/strings/str_cat.h"

namespace p2p {

void translate_report(HostReport& report, ReleaseTag passed) {
  using enum FollowerVersion;
  if (report.version < k0_4) report.was_healthy = report.state == FollowerState::kCurrent;
  if (report.version < k0_3 && passed != 0) report.outcome = {passed, kFleetStage};
  if (report.version < k0_2)
    report.has_rejected = report.state == FollowerState::kFailed && report.runs == report.number;
}

// A report has no error code, so the texts of released versions are part of its format. Before
// 0.7.0, a follower sends one of these for a manifest that it cannot read.
std::string explained_why(const HostReport& report) {
  const bool is_malformed = report.why == "a link, a key or a response is malformed";
  const bool is_old_and_corrupt =
      report.why == "the content is corrupt, or its source has changed" &&
      report.version < FollowerVersion::k0_4;
  if (report.state != FollowerState::kFailed || !(is_malformed || is_old_and_corrupt))
    return report.why;
  return absl::StrCat(
      "its p2p needs an upgrade if it is older than 0.7.0 and the release uses --chunking files; "
      "it reports that ",
      report.why);
}

bool is_about(const HostReport& report, const Release& release) {
  return report.number == release.number && (report.is_legacy() || report.release == release.tag());
}

bool is_canary_of(const HostReport& report, const Release& release) {
  if (!is_about(report, release)) return false;
  if (!report.is_legacy()) return report.is_canary;
  const CanaryStage& stage = *release.canary;
  return report.state != FollowerState::kWaiting &&
         stage.includes(report.host, release.content, stage.zone);
}

bool knows_attempt(const HostReport& report, const Release& release) {
  return report.version < FollowerVersion::k0_3 || report.outcome.attempt == release.attempt();
}

bool is_later(const HostReport& report, const HostReport& than) {
  return report.is_legacy() ? report.since >= than.since && report != than
                            : report.sequence > than.sequence;
}

bool is_renewed(const HostReport& report) {
  return report.version >= FollowerVersion::k0_3 ||
         (!report.is_legacy() && report.state == FollowerState::kFetching);
}

// Version 0.1 counts no time, so its report can only be watched. 0.2 reports it only as a canary.
std::uint32_t healthy_seconds(const FleetView::Host& host, bool is_canary_stage, Time now) {
  const HostReport& report = host.report;
  const bool is_watched = is_canary_stage ? report.is_legacy() : !is_renewed(report);
  return is_watched ? static_cast<std::uint32_t>(to_seconds(now - host.state_since))
                    : report.healthy_seconds;
}

// Before version 0.5, a failed check restarts that time.
std::optional<Duration> age_on(const Release& release, const FleetView::Host& host, Time now) {
  if (!is_about(host.report, release) || !host.report.was_healthy) return std::nullopt;
  return host.report.age > 0 ? std::chrono::seconds(host.report.age - 1) + (now - host.heard)
                             : std::chrono::seconds(healthy_seconds(host, false, now));
}

bool replace_other_version(std::map<HostId, FleetView::Host>& hosts, const HostReport& report) {
  const HostId legacy_id{report.host.key, 0};
  const auto other = report.is_legacy() ? hosts.upper_bound(legacy_id) : hosts.find(legacy_id);
  if (other == hosts.end() || other->first.key != legacy_id.key) return true;
  if (report.is_legacy()) return other->second.report.since < report.since;
  if (other->second.report.since <= report.since) hosts.erase(other);
  return true;
}

// It has, if nearly all hosts run the release and the bake time is over by the wall clock.
bool has_passed_unreported(const std::map<HostId, FleetView::Host>& hosts, const Release& release,
                           std::int64_t unix_time) {
  std::size_t all = 0, current = 0;
  for (const auto& [id, host] : hosts) {
    if (!is_about(host.report, release)) continue;
    if (host.report.is_canary) return false;
    ++all;
    current += host.report.is_legacy() && host.report.state == FollowerState::kCurrent;
  }

  const CanaryStage& stage = *release.canary;
  const bool expects_canaries = stage.canaries > 0 && !stage.needs_volunteer();
  const bool runs_nearly_everywhere = all > 0 && !is_over_a_tenth(all - current, all);
  return !expects_canaries && runs_nearly_everywhere &&
         unix_time - release.time >= stage.bake_seconds;
}

// Publishers before 0.3 count no promotions, and sign no origin.
bool is_new_promotion(const ReleaseList& list, const HostMemory& memory, bool was_held) {
  const Release& newest = *list.newest();
  return newest.state == ReleaseState::kPromoted &&
         (list.origin ? newest.promotions > 0 && memory.outcome.attempt != newest.attempt()
                      : was_held);
}

bool overrides_failure(const ReleaseList& list, const Release& release, std::uint32_t promotions) {
  return promotions < release.promotions ||
         (!list.origin && &release == list.newest() && release.state == ReleaseState::kPromoted);
}

std::optional<std::uint64_t> first_by_clock(const ReleaseList& list, const Installation& own) {
  for (const Release& release : list.releases)
    if (!list.origin && release.time > own.time) return release.number;
  return std::nullopt;
}

void translate_memory(HostMemory& memory, ReleaseTag passed, ReleaseTag proven) {
  if (proven != 0) memory.outcome = {proven, kRolloutComplete};
  if (passed != 0 && passed != proven) memory.outcome = {passed, kFleetStage};
}

// The same bytes may have been published again, for canaries only. If another good release lies
// between the two, the later is assumed, since a wrong guess must not downgrade the host.
const Release* guess_installed(const ReleaseList& list, const HostMemory& memory,
                               const ContentId& current) {
  const Release* const good = list.last_good();
  const Release* const listed = list.find_content(current);
  const bool is_good = good != nullptr && good->content == current;
  return is_good && listed->number > memory.canary_number ? good : listed;
}

// A follower of 0.1 that was no canary has installed the release only after its stage passed.
bool recover_memory(HostMemory& memory, const ReleaseList& list, const HostId& host,
                    const std::string& zone, const std::optional<ContentId>& current) {
  const Release& newest = *list.newest();
  if (!newest.canary || current != newest.content ||
      std::ranges::count(list.releases, newest.content, &Release::content) > 1)
    return false;
  if (newest.canary->includes({host.key, 0}, newest.content, zone)) {
    memory.canary_number = newest.number;
    memory.canary_tag = newest.tag();
  } else {
    memory.outcome = {newest.attempt(), kFleetStage};
  }
  return true;
}

}  // namespace p2p
