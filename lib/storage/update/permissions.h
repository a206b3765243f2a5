// The permissions that an update gives to a file or folder that already exists. No I/O.
#pragma once

#include <cstdint>

#include "content/archive.h"
#include "storage/files/access_policy.h"

namespace p2p {

struct ExistingEntry {
  enum class Kind { kFile, kFolder, kTopFolder };
  Kind kind = Kind::kFile;
  Metadata metadata;  // only a top folder needs its extended attributes
  bool has_acl = false;
};

struct PermissionRules {
  AccessPolicy policy;
  Restore restore = Restore::kUnprivileged;
  std::uint32_t own_group = 0;  // of the user who runs the update
  OwnGroups groups = {};
};

// Why an entry grants less access than its source.
enum class Withheld { kNothing, kForeignGroupOrAcl, kClosedTop };

struct Permissions {
  Metadata metadata;  // to be restored in place of the source's
  Withheld withheld = Withheld::kNothing;
};

// Whether `wanted` lets in somebody but the owner whom `existing` keeps out, by its mode, its group
// or its ACL.
bool gives_more_access(const Metadata& wanted, const Metadata& existing);
// An archive's metadata for the top of an existing target, which may only lose permissions.
Metadata without_gains(const Metadata& source, const Metadata& existing,
                       const PermissionRules& rules);

// The source's mode, without the access that the entry's group would gain although the source's
// group bits are not meant for it.
std::uint32_t mode_for_group(const Metadata& source, const ExistingEntry& existing,
                             const PermissionRules& rules);

Permissions permissions_for(const Metadata& source, const ExistingEntry& existing,
                            const PermissionRules& rules);

}  // namespace p2p
