// Translates the reports, records and folders of earlier versions, so that the rules of rollouts
// need not know of them. docs/formats.md lists what each version writes.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "release/fleet_view.h"

namespace p2p {

// ---- reports ----

// Fills in the fields that the report's version lacks. `passed`: see docs/protocol.md.
void translate_report(HostReport& report, ReleaseTag passed);

bool is_about(const HostReport& report, const Release& release);
bool is_canary_of(const HostReport& report, const Release& release);
// False if an operator has promoted the release since the report.
bool knows_attempt(const HostReport& report, const Release& release);
bool is_later(const HostReport& report, const HostReport& than);
// If not, the report holds for as long as its connection.
bool is_renewed(const HostReport& report);
std::uint32_t healthy_seconds(const FleetView::Host& host, bool is_canary_stage, Time now);
// The time since a live host was first healthy on the release; none if it never was.
std::optional<Duration> age_on(const Release& release, const FleetView::Host& host, Time now);

// HostReport::why for a person, with a hint if the host may be too old for the release.
std::string explained_why(const HostReport& report);
// A follower that changed its version has left a report under another id. Erases that one, or
// returns false if it is the later.
bool replace_other_version(std::map<HostId, FleetView::Host>& hosts, const HostReport& report);
// Whether the canary stage has passed in a fleet whose followers do not say so.
bool has_passed_unreported(const std::map<HostId, FleetView::Host>& hosts, const Release& release,
                           std::int64_t unix_time);

// ---- records ----

// Whether an operator has promoted the newest release of `list`, and the host has not seen that.
// `was_held`: its previous record had the same release in another state than promoted.
bool is_new_promotion(const ReleaseList& list, const HostMemory& memory, bool was_held);
// Whether `release` overrides a failure that was signed after so many promotions.
bool overrides_failure(const ReleaseList& list, const Release& release, std::uint32_t promotions);
// The first release that is later than an unlisted one, if the list cannot tell of a fork.
std::optional<std::uint64_t> first_by_clock(const ReleaseList& list, const Installation& own);

// ---- folders ----

// Version 0.2 stores only the tags of releases that have passed their canaries and probation.
void translate_memory(HostMemory& memory, ReleaseTag passed, ReleaseTag proven);
// The order that a folder without a record of it was installed on; null if none is listed.
const Release* guess_installed(const ReleaseList& list, const HostMemory& memory,
                               const ContentId& current);
// Recovers the memory of a folder from before 0.2. False if it is not in a canary rollout.
bool recover_memory(HostMemory& memory, const ReleaseList& list, const HostId& host,
                    const std::string& zone, const std::optional<ContentId>& current);

}  // namespace p2p
