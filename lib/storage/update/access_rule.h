// Decides who can read the copy of a path that has no archived metadata. No I/O.
//
// A path's audience is the narrowest of its own and those of the folders above it. At the target,
// all of those count. At the source, only those below the content's top count, since builds are
// often made in `mktemp -d`.
#pragma once

#include <sys/stat.h>

#include <optional>

#include "content/excludes.h"
#include "content/manifest.h"

namespace p2p {

// A path's audience on each side, narrowed by the folders above the path.
struct Audiences {
  Audience source = Audience::kEverybody, target = Audience::kEverybody;
  // New bytes must not be written to such a path.
  bool is_wider_at_target() const { return target < source; }
};

struct FolderAccess {
  Audiences audiences = {};
  // It is setgid or has a default ACL, so somebody has chosen the group of its new paths.
  bool has_chosen_group = false;
};

struct PathAccess {
  Audience limit = Audience::kEverybody;  // the path loses the permissions of any wider audience
  Audiences audiences = {};               // after that
};

// Returns the audience that can read a file, or reach the files in a folder.
Audience audience_of(const struct stat& status);

// `mark` is the path's own at the source. `existing` is the audience_of() what the target has
// there. An existing path keeps its read and write bits, unless the user has chosen to close it.
PathAccess decide_access(Audience mark, std::optional<Audience> existing,
                         const FolderAccess& folder, std::optional<PrivateEntries> choice);

// Whether the file that replaces this one gets its owner and its group. Anybody may have planted a
// file in a sticky or world-writable folder of somebody else.
bool keeps_owner(const struct stat& file, const struct stat& folder, uid_t user);

}  // namespace p2p
