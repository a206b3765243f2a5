#include "storage/update/permissions.h"

#include <sys/stat.h>

#include <algorithm>
#include <iterator>
#include <utility>

namespace p2p {
namespace {

bool is_system_xattr(const Xattr& xattr) { return !xattr.name.starts_with("user."); }

Permissions for_kept_top(Metadata wanted, const Metadata& existing, Restore restore) {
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

  const bool is_more_closed = (granted & ~wanted.mode & ACCESSPERMS) != 0;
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

Metadata without_gains(const Metadata& source, const Metadata& existing, Restore restore) {
  // An unprivileged restore leaves the group and the ACL as they are.
  Metadata restored = restorable(source, true, restore);
  if (restore != Restore::kAll) {
    restored.gid = existing.gid;
    restored.xattrs = existing.xattrs;
  }
  if (!gives_more_access(restored, existing)) return source;

  Metadata kept = for_kept_top(source, existing, restore).metadata;
  kept.mode = restored.mode & (kept.mode | ~mode_t{S_IRWXG | S_IRWXO});
  return kept;
}

Permissions permissions_for(const Metadata& source, const ExistingEntry& existing,
                            const PermissionRules& rules) {
  if (existing.kind == ExistingEntry::Kind::kTopFolder && rules.policy.keeps_top)
    return for_kept_top(source, existing.metadata, rules.restore);

  Permissions result{source};
  if (existing.kind == ExistingEntry::Kind::kTopFolder) {
    result.metadata = without_gains(source, existing.metadata, rules.restore);
    if (result.metadata != source) {
      result.withheld = Withheld::kClosedTop;
      return result;
    }
  }
  if (rules.restore != Restore::kUnprivileged) return result;

  // The entry keeps its group and its ACL. The source's group bits are meant for the source's group
  // or this user's, and would become the mask of an ACL.
  const std::uint32_t group = existing.metadata.gid;
  const bool is_foreign = group != source.gid && group != rules.own_group;
  if (is_foreign || existing.has_acl)
    result.metadata.mode = limit_for_foreign_group(source.mode, existing);
  if (result.metadata.mode != source.mode) result.withheld = Withheld::kForeignGroupOrAcl;

  if (rules.policy.inherits && existing.kind != ExistingEntry::Kind::kFile)
    result.metadata.mode |= existing.metadata.mode & S_ISGID;
  return result;
}

}  // namespace p2p
