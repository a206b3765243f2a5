#include "storage/update/permissions.h"

#include <sys/stat.h>

#include <algorithm>
#include <iterator>
#include <utility>

namespace p2p {
namespace {

bool is_system_xattr(const Xattr& xattr) { return !xattr.name.starts_with("user."); }

// A new entry falls back to the primary group, so equal numbers prove nothing for that one.
bool is_source_group(std::uint32_t group, std::uint32_t source, const PermissionRules& rules) {
  const auto own = rules.groups.find(source);
  if (own != rules.groups.end() && own->second == group) return true;
  return group == source && group != rules.own_group;
}

Permissions for_kept_top(Metadata wanted, const Metadata& existing, const PermissionRules& rules) {
  const Restore restore = rules.restore;
  const bool has_lost_group = restore == Restore::kUnprivileged &&
                              existing.gid == rules.own_group &&
                              !is_source_group(existing.gid, wanted.gid, rules);
  const mode_t granted = restorable(wanted, true, Restore::kUnprivileged).mode;
  const auto limit_to_source = [&](mode_t bits) { wanted.mode &= granted | ~bits; };

  // The group and others keep their write access, unless the source does not let them in.
  wanted.mode = existing.mode;
  for (const mode_t bits : {S_IRWXG, S_IRWXO})
    if (const mode_t entry = bits & 0555; (granted & entry) != entry) limit_to_source(bits);

  // A folder that stays closed to others keeps its group. The source admits that group's members as
  // others, so a new group would lock them out.
  const bool stays_closed = (granted & ~wanted.mode & (S_IROTH | S_IXOTH)) != 0;
  if (restore != Restore::kAll || stays_closed) wanted.gid = existing.gid;

  // The existing bits were meant for the existing group.
  if (wanted.gid != existing.gid) limit_to_source(S_IRWXG);

  std::erase_if(wanted.xattrs, is_system_xattr);
  if (restore == Restore::kAll)
    std::ranges::copy_if(existing.xattrs, std::back_inserter(wanted.xattrs), is_system_xattr);
  std::ranges::sort(wanted.xattrs);

  const mode_t expected = has_lost_group ? with_group_as_others(granted) : granted;
  const bool is_more_closed = (expected & ~wanted.mode & ACCESSPERMS) != 0;
  return {std::move(wanted), is_more_closed ? Withheld::kClosedTop : Withheld::kNothing};
}

// A foreign group keeps at most what it had, or what all users get. It may run what it could read.
mode_t limit_for_foreign_group(mode_t source, const ExistingEntry& existing) {
  const mode_t had = existing.metadata.mode;
  const bool could_read = existing.kind == ExistingEntry::Kind::kFile && (had & S_IRGRP) != 0;
  const mode_t allowed = had | (source & S_IRWXO) << 3 | (could_read ? S_IXGRP : 0);
  return source & (allowed | ~mode_t{S_IRWXG});
}

std::string access_acl_of(const Metadata& metadata) {
  const auto acl = std::ranges::find(metadata.xattrs, "system.posix_acl_access", &Xattr::name);
  return acl == metadata.xattrs.end() ? "" : acl->value;
}

}  // namespace

bool gives_more_access(const Metadata& wanted, const Metadata& existing) {
  if ((wanted.mode & ~existing.mode & (S_IRWXG | S_IRWXO)) != 0) return true;
  if (wanted.gid == existing.gid && access_acl_of(wanted) == access_acl_of(existing)) return false;

  // Other users are in the group class now, and could be sure only of what all users had.
  const mode_t had = plain_mode(existing), for_all = had & had >> 3 & S_IRWXO;
  return ((wanted.mode >> 3 | wanted.mode) & S_IRWXO & ~for_all) != 0;
}

Metadata without_gains(const Metadata& source, const Metadata& existing,
                       const PermissionRules& rules) {
  const Restore restore = rules.restore;
  // An unprivileged restore leaves the group and the ACL as they are.
  Metadata restored = restorable(source, true, restore);
  if (restore != Restore::kAll) {
    restored.gid = existing.gid;
    restored.xattrs = existing.xattrs;
  }
  if (!gives_more_access(restored, existing)) return source;

  Metadata kept = for_kept_top(source, existing, rules).metadata;
  kept.mode = restored.mode & (kept.mode | ~mode_t{S_IRWXG | S_IRWXO});
  return kept;
}

std::uint32_t mode_for_group(const Metadata& source, const ExistingEntry& existing,
                             const PermissionRules& rules) {
  // The group bits would become the mask of an ACL.
  const bool is_meant =
      !existing.has_acl && is_source_group(existing.metadata.gid, source.gid, rules);
  return is_meant ? source.mode : limit_for_foreign_group(source.mode, existing);
}

Permissions permissions_for(const Metadata& source, const ExistingEntry& existing,
                            const PermissionRules& rules) {
  if (existing.kind == ExistingEntry::Kind::kTopFolder && rules.policy.keeps_top)
    return for_kept_top(source, existing.metadata, rules);

  Permissions result{source};
  if (existing.kind == ExistingEntry::Kind::kTopFolder) {
    result.metadata = without_gains(source, existing.metadata, rules);
    if (result.metadata != source) {
      result.withheld = Withheld::kClosedTop;
      return result;
    }
  }
  if (rules.restore != Restore::kUnprivileged) return result;

  // The entry keeps its group and its ACL. With the primary group, it is limited as a new one is.
  result.metadata.mode = mode_for_group(source, existing, rules);
  const bool is_as_new = existing.metadata.gid == rules.own_group && !existing.has_acl;
  if (result.metadata.mode != source.mode && !is_as_new)
    result.withheld = Withheld::kForeignGroupOrAcl;

  if (rules.policy.inherits && existing.kind != ExistingEntry::Kind::kFile)
    result.metadata.mode |= existing.metadata.mode & S_ISGID;
  return result;
}

}  // namespace p2p
