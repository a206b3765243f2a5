// Reads what earlier versions have stored: lists that were signed before 0.3, and followers'
// folders of 0.1 and 0.2. docs/formats.md lists what each version writes.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "release/release_list.h"

namespace p2p {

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

// A follower's folder that has a signed record and a current release.
struct FolderFacts {
  HostId host;
  std::string zone;
  ReleaseList list;
  ContentId current;
  std::optional<ContentId> previous;
  // None for version 0.1, which stores no memory.
  std::optional<HostMemory> memory;
};

// The memory that the present version would have left in the folder. It is the stored one if that
// lacks nothing. A canary of 0.1 begins its bake time again.
HostMemory migrated_memory(const FolderFacts& folder);

}  // namespace p2p
