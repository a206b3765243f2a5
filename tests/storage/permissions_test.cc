#include "storage/update/permissions.h"

#include <unistd.h>

#include <catch2/catch.hpp>

#include "storage/files/groups.h"

using namespace p2p;

TEST_CASE("the permissions of an existing entry follow from the source and the policy") {
  using enum ExistingEntry::Kind;
  using enum Withheld;
  constexpr std::uint32_t kSource = 10, kOwn = 20, kOther = 30;
  const PermissionRules mirror{kMirrorSource, Restore::kUnprivileged, kOwn};
  const PermissionRules mirror_owners{kMirrorSource, Restore::kAll, kOwn};
  const PermissionRules join{kJoinDestination, Restore::kUnprivileged, kOwn};
  const PermissionRules matched{kJoinDestination, Restore::kUnprivileged, kOwn, {{kSource, kOwn}}};
  const PermissionRules below_top{kMirrorBelowTop, Restore::kAll, kOwn};

  struct Row {
    PermissionRules rules;
    ExistingEntry::Kind kind;
    std::uint32_t source_mode, existing_mode, existing_group;
    bool has_acl;
    std::uint32_t mode;
    Withheld withheld;
  };
  const Row rows[] = {
      {mirror, kFile, 0660, 0600, kSource, false, 0660, kNothing},
      {matched, kFile, 0660, 0600, kOwn, false, 0660, kNothing},
      {mirror, kFile, 0660, 0600, kOwn, false, 0600, kNothing},
      {mirror, kFile, 0660, 0660, kOwn, false, 0660, kNothing},
      {join, kTopFolder, 0750, 0700, kOwn, false, 0700, kNothing},
      {matched, kTopFolder, 0750, 0700, kOwn, false, 0700, kClosedTop},
      {mirror, kFile, 0660, 0600, kOther, false, 0600, kForeignGroupOrAcl},
      {mirror, kFile, 0660, 0640, kOwn, true, 0640, kForeignGroupOrAcl},
      {mirror, kFile, 0664, 0600, kOther, false, 0644, kForeignGroupOrAcl},
      {mirror, kFile, 0750, 0640, kOther, false, 0750, kNothing},
      {mirror, kFile, 0600, 0666, kOther, true, 0600, kNothing},
      {mirror, kFolder, 0750, 0740, kOther, false, 0740, kForeignGroupOrAcl},
      {mirror, kFolder, 0755, 02755, kOwn, false, 0755, kNothing},
      {mirror, kTopFolder, 0755, 0700, kOwn, false, 0700, kClosedTop},
      {mirror, kTopFolder, 0755, 0775, kOwn, false, 0755, kNothing},
      {mirror, kTopFolder, 0755, 0770, kOwn, false, 0750, kClosedTop},
      {mirror_owners, kFile, 0660, 0600, kOther, true, 0660, kNothing},
      {mirror_owners, kTopFolder, 0770, 0700, kOther, false, 0700, kClosedTop},
      {mirror_owners, kTopFolder, 0755, 0755, kOther, false, 0755, kNothing},
      {join, kFile, 0755, 02755, kOwn, false, 0755, kNothing},
      {join, kFolder, 0755, 02700, kOwn, false, 02755, kNothing},
      {join, kFolder, 0770, 02750, kOther, false, 02750, kForeignGroupOrAcl},
      {join, kTopFolder, 0755, 0700, kOwn, false, 0700, kClosedTop},
      {join, kTopFolder, 0755, 02775, kOther, false, 02775, kNothing},
      {join, kTopFolder, 0755, 01777, kOwn, false, 01777, kNothing},
      {join, kTopFolder, 0700, 02775, kOther, false, 02700, kNothing},
      {below_top, kFolder, 0770, 02700, kOther, true, 0770, kNothing},
      {below_top, kTopFolder, 0750, 0755, kOther, false, 0750, kNothing},
      {below_top, kTopFolder, 0750, 0700, kOther, false, 0700, kClosedTop},
      {below_top, kTopFolder, 0750, 02770, kSource, false, 02770, kNothing},
      {below_top, kTopFolder, 0750, 02770, kOther, false, 02750, kNothing},
  };
  for (const Row& row : rows) {
    CAPTURE(&row - rows);
    const ExistingEntry existing{row.kind, {row.existing_mode, 0, row.existing_group}, row.has_acl};
    const Permissions got = permissions_for({row.source_mode, 0, kSource}, existing, row.rules);
    CHECK(got.metadata.mode == row.mode);
    CHECK(got.withheld == row.withheld);
    if (row.rules.restore == Restore::kAll) CHECK(got.metadata.gid == kSource);
  }
}

TEST_CASE("a top folder keeps its group if it stays closed to others that its source admits") {
  constexpr std::uint32_t kSource = 10, kExisting = 30;
  struct Row {
    std::uint32_t source_mode, existing_mode, mode, group;
  };
  const Row rows[] = {
      {0755, 0750, 0750, kExisting}, {0755, 02770, 02770, kExisting}, {0755, 0751, 0751, kExisting},
      {0751, 0750, 0750, kExisting}, {0755, 0755, 0755, kSource},     {0777, 0755, 0755, kSource},
      {0750, 0750, 0750, kSource},
  };
  for (const Row& row : rows) {
    CAPTURE(&row - rows);
    const ExistingEntry top{ExistingEntry::Kind::kTopFolder, {row.existing_mode, 0, kExisting}};
    const Permissions got =
        permissions_for({row.source_mode, 0, kSource}, top, {kMirrorBelowTop, Restore::kAll});
    CHECK(got.metadata.mode == row.mode);
    CHECK(got.metadata.gid == row.group);
  }
}

TEST_CASE("a kept top folder takes only the user attributes of its source") {
  const Metadata source{.mode = 0755, .xattrs = {{"trusted.a", "new"}, {"user.a", "new"}}};
  const Metadata top{.mode = 0755, .xattrs = {{"trusted.b", "old"}, {"user.b", "old"}}};
  const Permissions got = permissions_for(source, {ExistingEntry::Kind::kTopFolder, top},
                                          {kMirrorBelowTop, Restore::kAll});
  CHECK(got.metadata.xattrs == std::vector<Xattr>{{"trusted.b", "old"}, {"user.a", "new"}});
}

TEST_CASE("a group without a name is matched by its number") {
  CHECK(match_own_groups({}).at(getegid()) == getegid());
  CHECK(match_own_groups({{getegid(), ""}}).at(getegid()) == getegid());
  CHECK_FALSE(match_own_groups({{4'000'000'000, "no such group"}}).contains(4'000'000'000));
  CHECK(with_group_as_others(02774) == 02744);
}
