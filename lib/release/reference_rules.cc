#include "release/reference_rules.h"

#include <algorithm>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "base/hex_id.h"
#include "engine/cache/entry_record.h"

namespace p2p::release {
namespace {

// By content id in hex, with the latest release of each.
std::map<std::string, std::uint64_t> needed_contents(const ReleaseList& list) {
  std::map<std::string, std::uint64_t> contents;
  for (const Release& one : list.releases)
    if (list.is_needed(one)) contents[one.content.hex()] = one.number;
  return contents;
}

}  // namespace

std::uint64_t ReferenceRules::next_number() const {
  return before.newest() != nullptr ? before.newest()->number + 1 : 1;
}

std::string ReferenceRules::owner_of(std::uint64_t release) const {
  return absl::StrCat(owner, ", release ", release);
}

bool ReferenceRules::was_needed(const ContentId& content) const {
  return needed_contents(before).contains(content.hex());
}

OwnRequests ReferenceRules::own_requests(const std::vector<agent::ListedRequest>& listed) const {
  OwnRequests own;
  const std::string prefix = owner + ", release ";
  for (const agent::RequestRow& request : listed) {
    const auto content = id_of_hex<ContentId>(request.content);
    if (!content) continue;
    std::uint64_t number = 0;
    if (request.owner.starts_with(prefix) &&
        absl::SimpleAtoi(request.owner.substr(prefix.size()), &number))
      own[*content] = {*content, number, request, true};
    // Versions before 0.3.0 name no owner.
    else if (const Release* one = before.find_content(*content); one != nullptr && one->has_copies)
      own.try_emplace(*content, OwnRequest{*content, one->number, request});
  }
  return own;
}

// First come the requests of publishes that were killed and have lost their number to another one,
// then the releases, oldest first.
std::vector<OwnRequest> ReferenceRules::spare_requests(const OwnRequests& requests,
                                                       const Published& plan,
                                                       const ContentId& added) const {
  const auto needed = needed_contents(plan.releases);
  std::vector<OwnRequest> spare;
  for (const auto& [content, request] : requests)
    if (content != added && request.release < next_number() && !needed.contains(content.hex()) &&
        !plan.in_use.contains(content))
      spare.push_back(request);
  std::ranges::sort(spare, {}, [&](const OwnRequest& one) {
    return std::pair(plan.releases.find_content(one.content) != nullptr, one.release);
  });
  return spare;
}

// This also ends the pins of publishes that failed, and of releases that were replaced from other
// hosts. A pin for a later number than `before` has may be that of a publish that is running.
std::optional<engine::PinChange> ReferenceRules::pin_change(const engine::ListedContent& content,
                                                            const ReleaseList& after) const {
  const auto needed = needed_contents(after), needed_before = needed_contents(before);
  const auto pin = content.pins.find(owner);
  const auto release = needed.find(content.id);
  const bool has_pin = pin != content.pins.end();
  // Before 0.3.0 a publisher pinned the releases that were needed, and named no owner.
  const bool adopts =
      content.pins.contains(engine::kLegacyOwner) && needed_before.contains(content.id);

  if (release == needed.end()) {
    const bool has_stale_pin = adopts || (has_pin && pin->second < next_number());
    if (has_stale_pin) return engine::PinChange{false, owner};
    return std::nullopt;
  }

  // A rollback may restore a release whose pin has ended.
  const bool has_copies = std::ranges::any_of(after.releases, [&](const Release& one) {
    return one.number == release->second && one.has_copies;
  });
  const bool is_restored =
      !next && !needed_before.contains(content.id) && content.state == "complete" && !has_copies;
  const bool is_added = next && content.id == next->hex() && !wants_copies;
  const bool needs_pin = has_pin ? pin->second < release->second : is_restored || is_added;
  if (adopts || needs_pin) return engine::PinChange{true, owner, release->second};
  return std::nullopt;
}

std::map<ContentId, const Release*> ReferenceRules::dropped_releases(
    const ReleaseList& after) const {
  std::map<ContentId, const Release*> dropped;
  for (const Release& release : before.releases)
    if (release.has_copies && after.find_content(release.content) == nullptr)
      dropped[release.content] = &release;
  return dropped;
}

bool ReferenceRules::may_have_forgotten() const {
  return next_number() > kMaxReleases &&
         (wants_copies || std::ranges::any_of(before.releases, &Release::has_copies));
}

// True for the requests of publishes that were killed, and those whose withdrawal failed. A request
// for a more recent number may be that of a publish that is still running.
bool ReferenceRules::is_forgotten(const OwnRequest& request, const ReleaseList& after) const {
  return after.find_content(request.content) == nullptr &&
         request.release <= next_number() - kMaxReleases;
}

}  // namespace p2p::release
