#include "release/host_orders.h"

#include <algorithm>
#include <utility>

#include "release/earlier_versions.h"

namespace p2p {
namespace {

Release unlisted_release(const Installation& own) {
  return {.number = own.number, .time = own.time, .content = own.content, .nonce = own.nonce};
}

// The order that a folder without a record of it was installed on, as by `p2p deploy`; null if none
// is listed. The same bytes may have been published again, for canaries only. If another good
// release lies between the two, the later is assumed, since a wrong guess must not downgrade the
// host.
const Release* guess_installed(const ReleaseList& list, const HostMemory& memory,
                               const ContentId& current) {
  const Release* const good = list.last_good();
  const Release* const listed = list.find_content(current);
  const bool is_good = good != nullptr && good->content == current;
  return is_good && listed->number > memory.canary_number ? good : listed;
}

}  // namespace

std::vector<ReleaseTag> HostOrders::adopt(RecordRank rank, const ReleaseList& releases) {
  rank_ = rank;
  releases_ = releases;
  std::vector<ReleaseTag> struck;
  auto& failed = memory_.failed;
  for (const Release& release : releases.releases) {
    // The nonce survives a renumbering by concurrent publishers, but some records lack it.
    const auto known = std::ranges::find_if(failed, [&](const auto& failure) {
      return failure.first == release.nonce || failure.first == release.tag();
    });
    if (release.state == ReleaseState::kFailed) {
      if (known != failed.end()) failed.erase(known);
      if (failed.size() == kMaxRememberedFailures) failed.erase(failed.begin());
      failed.emplace_back(release.nonce != 0 ? release.nonce : release.tag(), release.promotions);
    } else if (known != failed.end() && overrides_failure(releases, release, known->second)) {
      failed.erase(known);
    } else if (known != failed.end()) {
      struck.push_back(release.tag());
    }
  }
  if (!memory_.installed && current_)
    if (const Release* listed = guess_installed(releases, memory_, *current_))
      memory_.installed = installation_of(*listed);
  return struck;
}

void HostOrders::apply(const StageOutcome& outcome) {
  memory_.outcome = outcome;
  releases_.apply(outcome);
}

void HostOrders::reject(const Release& release) {
  std::vector<ReleaseTag>& rejected = memory_.rejected;
  if (!has_rejected(release)) rejected.push_back(release.tag());
  if (rejected.size() > kMaxReleases) rejected.erase(rejected.begin());
}

bool HostOrders::has_rejected(const Release& release) const {
  return std::ranges::count(memory_.rejected, release.tag()) > 0;
}

void HostOrders::on_switch(const Release& release) {
  if (!memory_.installed || memory_.installed->content != release.content) {
    memory_.previous = std::exchange(memory_.installed, installation_of(release));
    memory_.age = 0;
  } else if (releases_.find_same(release) != nullptr) {
    memory_.installed = installation_of(release);
  }
}

void HostOrders::set_current(const std::optional<ContentId>& content) {
  current_ = content;
  if (memory_.previous && memory_.previous->content == content)
    memory_.installed = std::exchange(memory_.previous, std::nullopt);
}

// Concurrent publishers may have given the release another number since.
const Release* HostOrders::find(const Installation& installation) const {
  if (const Release* same = releases_.find_same(unlisted_release(installation))) return same;
  const Release* const numbered = releases_.find(installation.number);
  return numbered != nullptr && numbered->content == installation.content ? numbered : nullptr;
}

Installation HostOrders::installation_of(const Release& release) const {
  return {release.content, release.number, release.nonce, release.time, rank_};
}

// The lowest number in the list that is not older than the installed release. None for a fork.
std::optional<std::uint64_t> HostOrders::first_allowed() const {
  if (!memory_.installed) return 0;
  const Installation& own = *memory_.installed;
  if (const Release* listed = find(own)) return listed->number;
  if (releases_.origin > own.record) return 0;
  if (own.number < newest()->number && releases_.find(own.number) == nullptr) return own.number;
  // A lost rollback has struck the releases after its target, which then takes its place.
  const Release* before = nullptr;
  for (const Release& one : releases_.releases)
    if (one.state != ReleaseState::kFailed && one.time <= own.time) before = &one;
  if (before != nullptr && before->content == own.content) return before->number;
  return first_by_clock(releases_, own);
}

// Whether the host leaves or skips the release because it has failed here.
bool HostOrders::avoids(const Release& release) const {
  if (!rolls_back_ || !has_rejected(release) || release.restores != 0) return false;

  // A release that has worked here is a better risk than a fallback to which a rollback has failed.
  const bool has_worked = current_ == release.content && memory_.age > 0;
  return !has_worked || !releases_.has_failed_rollback(releases_.fallback());
}

// A host that has the files of the canaries need not go to the fallback and back.
bool HostOrders::awaits_canaries(const Release& fallback) const {
  const bool may_pass = newest()->canary && memory_.outcome.needed == 0;
  return may_pass && current_ == newest()->content && current_ != fallback.content;
}

std::optional<Release> HostOrders::choose(bool is_due) const {
  std::optional<Release> own;
  if (const auto& installed = memory_.installed)
    own = find(*installed) != nullptr ? *find(*installed) : unlisted_release(*installed);

  const auto first = first_allowed();
  if (first && is_due && !avoids(*newest())) return *newest();

  if (const Release* const fallback = releases_.fallback(); first && fallback != nullptr) {
    // Deleted files are not restored for a release that the host would not install now.
    const bool must_leave = own && (avoids(*own) || current_ != own->content);
    const bool is_allowed = fallback->number >= *first && !avoids(*fallback);
    if (must_leave || (is_allowed && !awaits_canaries(*fallback))) return *fallback;
  }

  return own && (current_ == own->content || own->state != ReleaseState::kFailed) ? own
                                                                                  : std::nullopt;
}

}  // namespace p2p
