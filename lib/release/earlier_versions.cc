#include "release/earlier_versions.h"

#include <algorithm>

namespace p2p {
namespace {

// A follower of 0.1 that was no canary has installed the release only after its stage passed.
HostMemory recovered_memory(const FolderFacts& folder) {
  HostMemory memory{.machine = folder.host.machine};
  const Release* const newest = folder.list.newest();
  if (newest == nullptr || !newest->canary || folder.current != newest->content ||
      std::ranges::count(folder.list.releases, newest->content, &Release::content) > 1)
    return memory;

  // That version read only these fields of a stage.
  const CanaryStage stage{newest->canary->permille, newest->canary->zone};
  if (stage.includes(folder.host, newest->content, folder.zone)) {
    memory.canary_number = newest->number;
    memory.canary_tag = newest->tag();
  } else {
    memory.outcome = {newest->attempt(), kFleetStage};
  }
  return memory;
}

}  // namespace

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

HostMemory migrated_memory(const FolderFacts& folder) {
  HostMemory memory = folder.memory ? *folder.memory : recovered_memory(folder);
  // Versions before 0.3 stored no installations. Without the previous one, the host would count as
  // new, and its failure as a canary would be ignored.
  if (!memory.installed && folder.previous) memory.previous = Installation{*folder.previous};
  return memory;
}

}  // namespace p2p
