#include "release/host_orders.h"

#include <algorithm>
#include <utility>

namespace p2p {
namespace {

Release unlisted_release(const Installation& installation) {
  Release release;
  release.number = installation.number;
  release.time = installation.time;
  release.content = installation.content;
  release.nonce = installation.nonce;
  return release;
}

// The nonce survives a renumbering by concurrent publishers, but not a publisher of 95243c0.
bool is_named(const Release& release, std::uint32_t id) {
  return id == release.nonce || id == release.tag();
}

}  // namespace

void HostOrders::adopt(RecordRank rank, const ReleaseList& releases) {
  rank_ = rank;
  releases_ = releases;
  for (Release& release : releases_.releases) {
    // Earlier versions do not count promotions, so their record cannot be told from a stale one.
    const bool may_be_forced =
        !releases.origin && &release == newest() && release.state == ReleaseState::kPromoted;
    std::erase_if(memory_.failed, [&](const auto& failure) {
      return is_named(release, failure.first) &&
             (failure.second < release.promotions || may_be_forced);
    });
    if (release.state == ReleaseState::kFailed) on_failed(release);
    if (has_failed(release)) release.apply(ReleaseEvent::kFailed);
  }
  releases_.apply(memory_.passed, ReleaseEvent::kPassed);
  if (!memory_.installed && current_) identify_current();
}

// The folder is from `p2p deploy`, or from a version that did not record its order.
void HostOrders::identify_current() {
  const Release* const good = releases_.last_good();
  const Release* listed = releases_.find_content(*current_);
  // The same bytes may have been published again, for canaries only. If another good release lies
  // between the two, the later is assumed, since a wrong guess must not downgrade the host.
  if (good != nullptr && good->content == current_ && listed->number > memory_.canary_number)
    listed = good;
  if (listed != nullptr)
    memory_.installed = installation_of(*listed);
  else if (memory_.last_good && memory_.last_good->content == current_)
    memory_.installed = memory_.last_good;
}

void HostOrders::on_passed(ReleaseTag release) {
  memory_.passed = release;
  releases_.apply(release, ReleaseEvent::kPassed);
}

void HostOrders::on_failed(const Release& release) {
  if (has_failed(release)) return;
  if (memory_.failed.size() == kMaxRememberedFailures) memory_.failed.erase(memory_.failed.begin());
  memory_.failed.emplace_back(release.nonce != 0 ? release.nonce : release.tag(),
                              release.promotions);
}

void HostOrders::reject(const Release& release) {
  std::vector<ReleaseTag>& rejected = memory_.rejected;
  // Otherwise the host would move on from its fallback to the same bytes under an earlier number.
  for (const Release& one : releases_.releases)
    if (one.content == release.content && one.number <= release.number && !has_rejected(one))
      rejected.push_back(one.tag());
  if (!has_rejected(release)) rejected.push_back(release.tag());
  while (rejected.size() > kMaxReleases) rejected.erase(rejected.begin());
}

void HostOrders::on_switch(const Release& release) {
  const std::optional<Installation> old = memory_.installed;
  const bool is_listed = releases_.find_same(release) != nullptr;
  if (old && old->content == release.content) {
    if (is_listed) memory_.installed = installation_of(release);
    return;
  }
  const bool is_own =
      !is_listed && memory_.last_good && memory_.last_good->content == release.content;
  memory_.installed = is_own ? *memory_.last_good : installation_of(release);
  memory_.previous = old;
  if (!old) return;
  // Starting over with a new key disowns the releases of a thief.
  if (releases_.origin && releases_.origin->first > old->record.first)
    memory_.last_good.reset();
  else if (const Release left = release_of(*old); left.state == ReleaseState::kPromoted &&
                                                  !has_rejected(left) &&
                                                  memory_.turn != tracker::Turn::State::kSwitching)
    memory_.last_good = old;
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

Release HostOrders::release_of(const Installation& installation) const {
  if (const Release* listed = find(installation)) return *listed;
  Release release = unlisted_release(installation);
  if (has_failed(release)) release.state = ReleaseState::kFailed;
  return release;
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
  const bool has_aged_out =
      own.number != 0 && own.number < newest()->number && releases_.find(own.number) == nullptr;
  if (has_aged_out) return own.number;
  // Earlier versions cannot order a host to start over, so the publishers' clocks decide.
  if (!releases_.origin || own.number == 0)
    for (const Release& release : releases_.releases)
      if (release.time > own.time) return release.number;
  return std::nullopt;
}

bool HostOrders::has_failed(const Release& release) const {
  return std::ranges::any_of(memory_.failed,
                             [&](const auto& one) { return is_named(release, one.first); });
}

bool HostOrders::has_rejected(const Release& release) const {
  return std::ranges::count(memory_.rejected, release.tag()) > 0;
}

std::optional<Release> HostOrders::fallback(const Release& from) const {
  const auto is_good = [&](const Release& one) {
    return one.state == ReleaseState::kPromoted && one.content != from.content &&
           !has_rejected(one);
  };
  const auto& all = releases_.releases;
  const auto found = std::find_if(all.rbegin(), all.rend(), [&](const Release& one) {
    return one.number < from.number && is_good(one);
  });
  std::optional<Release> own;
  if (memory_.last_good && is_good(release_of(*memory_.last_good)))
    own = release_of(*memory_.last_good);
  if (found == all.rend() || is_forked()) return own;
  // An earlier version may have continued from a stale record. And a release with a limit that this
  // host has never run must wait for its turn.
  const bool prefers_own =
      own && (releases_.origin ? found->max_unavailable > 0 && found->content != own->content
                               : own->time > found->time);
  return prefers_own ? own : *found;
}

bool HostOrders::has_rolled_back() const {
  return memory_.previous && memory_.installed &&
         (memory_.previous->number > memory_.installed->number ||
          memory_.previous->record > memory_.installed->record);
}

bool HostOrders::is_rollback(const Release& to) const {
  return releases_.find_same(to) == nullptr || to.number < first_allowed().value_or(UINT64_MAX);
}

std::optional<Release> HostOrders::choose(Newest rollout) const {
  const auto is_ordered = [&](const Release& one) {
    if (&one == newest()) return rollout == Newest::kDue;
    return one.state == ReleaseState::kPromoted &&
           (rollout != Newest::kHalted || one.content != newest()->content);
  };
  const auto& all = releases_.releases;
  if (const auto first = first_allowed())
    for (auto one = all.rbegin(); one != all.rend() && one->number >= *first; ++one)
      if (is_ordered(*one) && !(rolls_back_ && has_rejected(*one))) return *one;
  if (!memory_.installed) return std::nullopt;
  const Release own = release_of(*memory_.installed);
  // Files that were deleted are not restored for a release that the host would not install now.
  if ((rolls_back_ && has_rejected(own)) || current_ != own.content)
    if (auto earlier = fallback(own)) return earlier;
  return current_ == own.content || own.state != ReleaseState::kFailed ? std::optional(own)
                                                                       : std::nullopt;
}

}  // namespace p2p
