#include "engine/cache/retention.h"

#include <algorithm>
#include <utility>

namespace p2p::engine {
namespace {

// What may go, in the order in which it does.
std::vector<Kept> candidates_of(const std::vector<Kept>& kept) {
  std::vector<Kept> candidates;
  for (const Kept& one : kept)
    if (!one.pinned && !one.in_use) candidates.push_back(one);
  std::sort(candidates.begin(), candidates.end(), [](const Kept& a, const Kept& b) {
    if (a.is_running != b.is_running) return b.is_running;
    if (a.is_superseded != b.is_superseded) return a.is_superseded;
    if (a.idle_seconds != b.idle_seconds) return a.idle_seconds > b.idle_seconds;
    if (a.touched != b.touched) return a.touched < b.touched;
    return a.last_used != b.last_used ? a.last_used < b.last_used : a.content < b.content;
  });
  return candidates;
}

std::set<ContentId> superseded_in(std::vector<Kept> kept, const SharedBytes& shared) {
  std::erase_if(kept, [](const Kept& one) { return !one.series; });
  for (Kept& one : kept) one.pinned = one.in_use = false;
  std::vector<Kept> versions = candidates_of(kept);
  std::ranges::stable_sort(versions, {}, &Kept::series);
  std::map<ContentId, std::size_t> positions;
  for (std::size_t i = 0; i < versions.size(); ++i) positions[versions[i].content] = i;

  // Each file counts for the next version that has it, so unrelated folders may lie in between.
  std::map<std::pair<std::size_t, std::size_t>, std::uint64_t> passed_on;
  for (const auto& [holders, bytes] : shared) {
    std::vector<std::size_t> order;
    for (const ContentId& id : holders)
      if (const auto found = positions.find(id); found != positions.end())
        order.push_back(found->second);
    std::ranges::sort(order);
    for (std::size_t i = 1; i < order.size(); ++i) passed_on[{order[i - 1], order[i]}] += bytes;
  }

  std::set<ContentId> superseded;
  for (const auto& [pair, bytes] : passed_on)
    if (const Kept& earlier = versions[pair.first];
        earlier.series == versions[pair.second].series && bytes > earlier.whole_bytes / 2)
      superseded.insert(earlier.content);

  // A version that is served from a user's copy has only its list in the store, and no bytes to
  // lose.
  for (std::size_t i = 1; i < versions.size(); ++i)
    if (const Kept& earlier = versions[i - 1];
        earlier.is_blob && earlier.whole_bytes == 0 && earlier.series == versions[i].series)
      superseded.insert(earlier.content);
  return superseded;
}

// How far the store is from its limits, and the disk from being full.
struct Balance {
  Balance(const std::vector<Kept>& kept, const SpaceNeed& need)
      : bytes(need.bytes),
        contents(need.contents),
        blobs(need.blobs),
        needed(need.missing_bytes),
        free_bytes(need.free_bytes) {
    for (const Kept& one : kept) {
      bytes += one.bytes;
      ++(one.is_blob ? blobs : contents);
      if (one.growing && one.bytes > one.disk_bytes) needed += one.bytes - one.disk_bytes;
    }
  }
  void remove(const Kept& one) {
    bytes -= one.bytes;
    freed += one.disk_bytes;
    --(one.is_blob ? blobs : contents);
  }
  static bool is_above(std::uint64_t value, std::uint64_t limit) {
    return limit > 0 && value > limit;
  }
  bool fits() const {
    return !free_bytes || needed <= *free_bytes || needed - *free_bytes <= freed;
  }
  bool is_well(const RetentionLimits& limits) const {
    return !is_above(bytes, limits.max_bytes) && !is_above(contents, limits.max_contents) &&
           !is_above(blobs, limits.max_blobs) && fits();
  }
  // Is it of use to remove this one?
  bool gains_by(const Kept& one, const RetentionLimits& limits) const {
    const bool too_many =
        one.is_blob ? is_above(blobs, limits.max_blobs) : is_above(contents, limits.max_contents);
    return too_many || is_above(bytes, limits.max_bytes) || (!fits() && one.disk_bytes > 0);
  }

  std::uint64_t bytes;
  std::size_t contents, blobs;
  std::uint64_t needed, freed = 0;  // of the disk
  std::optional<std::uint64_t> free_bytes;
};

}  // namespace

void count_shared_once(std::vector<Kept>& kept, const SharedBytes& shared) {
  if (std::ranges::all_of(shared, [](const auto& group) { return group.first.size() < 2; })) return;
  struct Place {
    Kept* entry = nullptr;
    std::size_t turn = SIZE_MAX;  // in the order of eviction
  };
  std::map<ContentId, Place> places;
  for (Kept& one : kept) places[one.content] = {&one, kept.size() + (one.pinned ? 1 : 0)};
  std::size_t turn = 0;
  for (const Kept& one : candidates_of(kept)) places[one.content].turn = turn++;
  std::set<Kept*> forerunners;
  for (const auto& [holders, bytes] : shared) {
    if (holders.size() < 2) continue;
    const ContentId last = *std::ranges::max_element(
        holders, {}, [&](const ContentId& id) { return places[id].turn; });
    for (const ContentId& id : holders) {
      Kept* const one = places[id].entry;
      if (id == last || one == nullptr) continue;
      one->bytes -= std::min(one->bytes, bytes);
      one->disk_bytes -= std::min(one->disk_bytes, bytes);
      if (places[last].turn < turn) forerunners.insert(one);
    }
  }
  // An entry that frees nothing is skipped, but these must go before the last one frees anything.
  for (Kept* const one : forerunners) one->disk_bytes = std::max<std::uint64_t>(one->disk_bytes, 1);
}

std::vector<ContentId> to_remove(const std::vector<Kept>& kept, const RetentionLimits& limits) {
  Balance balance(kept, {});
  std::vector<ContentId> removed;
  for (const Kept& one : candidates_of(kept)) {
    const bool too_old = limits.max_idle_seconds > 0 && one.idle_seconds >= limits.max_idle_seconds;
    if (!too_old && !balance.gains_by(one, limits)) continue;
    removed.push_back(one.content);
    balance.remove(one);
  }
  return removed;
}

std::optional<std::vector<ContentId>> free_space(const std::vector<Kept>& kept,
                                                 const RetentionLimits& limits,
                                                 const SpaceNeed& need) {
  Balance balance(kept, need);
  std::vector<ContentId> removed;
  for (const Kept& one : candidates_of(kept)) {
    if (!balance.gains_by(one, limits)) continue;
    removed.push_back(one.content);
    balance.remove(one);
  }
  if (!balance.is_well(limits)) return std::nullopt;
  return removed;
}

std::vector<ContentId> to_limit_overhead(const std::vector<Kept>& kept, const SharedBytes& shared,
                                         std::uint64_t bytes) {
  const std::set<ContentId> superseded = superseded_in(kept, shared);
  std::vector<ContentId> removed;
  for (const Kept& one : candidates_of(kept)) {
    if (bytes == 0 || !superseded.contains(one.content)) continue;
    removed.push_back(one.content);
    bytes -= std::min(bytes, one.bytes + one.overhead_bytes);
  }
  return removed;
}

std::vector<Kept> with_freed_overhead(std::vector<Kept> kept, const SharedBytes& shared) {
  const std::set<ContentId> superseded = superseded_in(kept, shared);
  for (Kept& one : kept)
    if (superseded.contains(one.content)) one.disk_bytes += one.overhead_bytes;
  return kept;
}

std::vector<ContentId> to_restore_reserve(const std::vector<Kept>& kept, std::uint64_t bytes,
                                          std::uint64_t spared_bytes, std::uint64_t exempt_bytes) {
  std::vector<Kept> candidates = candidates_of(kept);
  const auto spare_last = [&] {
    exempt_bytes -= std::min(exempt_bytes, candidates.back().disk_bytes);
    candidates.pop_back();
  };
  while (!candidates.empty() && candidates.back().is_running) spare_last();

  for (bool is_newest = true; spared_bytes > 0 && !candidates.empty(); is_newest = false) {
    const Kept& next = candidates.back();
    if (next.idle_seconds >= kRecentSeconds || (!is_newest && next.disk_bytes > spared_bytes))
      break;
    spared_bytes -= std::min(spared_bytes, next.disk_bytes);
    spare_last();
  }
  while (!candidates.empty() && candidates.back().disk_bytes <= exempt_bytes) spare_last();
  return to_free_disk(candidates, bytes);
}

std::vector<ContentId> to_free_disk(const std::vector<Kept>& kept, std::uint64_t bytes) {
  std::vector<ContentId> removed;
  for (const Kept& one : candidates_of(kept)) {
    if (bytes == 0 || one.disk_bytes == 0) continue;
    removed.push_back(one.content);
    bytes -= std::min(bytes, one.disk_bytes);
  }
  return removed;
}

}  // namespace p2p::engine
