#include "storage/update/access_rule.h"

#include <catch2/catch.hpp>

using namespace p2p;

namespace {

using enum Audience;
using Choice = std::optional<PrivateEntries>;

struct stat status_with(mode_t mode, uid_t owner = 0) {
  struct stat status {};
  status.st_mode = mode;
  status.st_uid = owner;
  return status;
}

// Calls check(mark, folder) for all combinations.
void for_each_path(const auto& check) {
  for (const Audience mark : {kEverybody, kGroup, kOwner})
    for (const Audience source : {kEverybody, kGroup, kOwner})
      for (const Audience target : {kEverybody, kGroup, kOwner})
        for (const bool has_chosen_group : {false, true}) {
          CAPTURE(mark, source, target, has_chosen_group);
          check(mark, FolderAccess{{source, target}, has_chosen_group});
        }
}

}  // namespace

TEST_CASE("a file's audience follows from its read bits, and a folder's from its execute bits") {
  const std::pair<mode_t, Audience> rows[] = {
      {S_IFREG | 0644, kEverybody}, {S_IFREG | 0604, kEverybody}, {S_IFREG | 0660, kGroup},
      {S_IFREG | 0751, kGroup},     {S_IFREG | 0733, kOwner},     {S_IFREG, kOwner},
      {S_IFDIR | 0711, kEverybody}, {S_IFDIR | 02754, kGroup},    {S_IFDIR | 0766, kOwner},
  };
  for (const auto& [mode, audience] : rows) {
    CAPTURE(mode);
    CHECK(audience_of(status_with(mode)) == audience);
  }
}

TEST_CASE("a new path is never wider than its source, and open only to a chosen group") {
  const Choice choice = GENERATE(Choice(), Choice(PrivateEntries::kKeep));
  for_each_path([&](Audience mark, const FolderAccess& folder) {
    const PathAccess access = decide_access(mark, std::nullopt, folder, choice);
    const Audience source = std::max(mark, folder.audiences.source);
    CHECK(access.limit >= mark);
    CHECK(std::max(access.limit, folder.audiences.target) >= source);
    CHECK_FALSE(access.audiences.is_wider_at_target());

    // No more is closed than these rules need.
    if (folder.has_chosen_group || source == kEverybody) CHECK(access.limit <= source);
    if (!folder.has_chosen_group) CHECK(access.limit != kGroup);
    if (mark == kEverybody && !folder.audiences.is_wider_at_target())
      CHECK(access.limit == kEverybody);
  });
}

TEST_CASE(
    "an existing path keeps its permissions, and is reported if it is wider than its source") {
  const Audience existing = GENERATE(kEverybody, kGroup, kOwner);
  for_each_path([&](Audience mark, const FolderAccess& folder) {
    const PathAccess access = decide_access(mark, existing, folder, std::nullopt);
    CHECK(access.limit == kEverybody);
    CHECK(access.audiences.source == std::max(mark, folder.audiences.source));
    CHECK(access.audiences.target == std::max(existing, folder.audiences.target));
  });
}

TEST_CASE("the choice keep closes an existing path as far as its own mark says") {
  const Audience existing = GENERATE(kEverybody, kGroup, kOwner);
  for_each_path([&](Audience mark, const FolderAccess& folder) {
    const PathAccess access = decide_access(mark, existing, folder, PrivateEntries::kKeep);
    CHECK(access.limit == mark);
    if (!folder.audiences.is_wider_at_target()) CHECK_FALSE(access.audiences.is_wider_at_target());
  });
}

TEST_CASE("the choice open closes no path, and stops no update") {
  for_each_path([](Audience mark, const FolderAccess& folder) {
    for (const auto existing : {std::optional<Audience>(), {kEverybody}, {kGroup}, {kOwner}}) {
      const PathAccess access = decide_access(mark, existing, folder, PrivateEntries::kOpen);
      CHECK(access.limit == kEverybody);
      CHECK_FALSE(access.audiences.is_wider_at_target());
    }
  });
}

TEST_CASE("a replaced file keeps its owner unless a stranger may have planted it") {
  constexpr uid_t kUser = 0, kFolderOwner = 10, kStranger = 20;
  const std::pair<mode_t, bool> rows[] = {{0755, true},  {02775, true},  {0777, false},
                                          {0753, false}, {01770, false}, {01777, false}};
  for (const auto& [mode, trusts_strangers] : rows)
    for (const uid_t owner : {kUser, kFolderOwner, kStranger}) {
      CAPTURE(mode, owner);
      const struct stat file = status_with(S_IFREG | 0644, owner),
                        folder = status_with(S_IFDIR | mode, kFolderOwner);
      CHECK(keeps_owner(file, folder, kUser) == (trusts_strangers || owner != kStranger));
    }
}
