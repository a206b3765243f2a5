// AccessPolicy: how far the existing permissions of a target count against those of the source.
#pragma once

#include <cstdint>
#include <map>
#include <string>

namespace p2p {

// By the ids on the source's host. A name is empty if the group has none.
using GroupNames = std::map<std::uint32_t, std::string>;
// The groups of this user, by the source's ids; see storage/files/groups.h.
using OwnGroups = std::map<std::uint32_t, std::uint32_t>;

struct AccessPolicy {
  // An existing top folder keeps its ACL and its special bits, and never becomes more open.
  bool keeps_top = false;
  // New files and folders inherit their folder's default ACL and setgid bit.
  bool inherits = false;
  // Times that only a file's owner can set, and hard links that the file system hides, may differ.
  bool is_best_effort = false;
  // A file is never replaced by a symlink to itself, and losing its execute bit is reported.
  bool guards_files = false;
};

// The target belongs to the content, and gets its permissions.
inline constexpr AccessPolicy kMirrorSource = {};
// The target may be a team's folder, whose permissions somebody has set up on this host.
inline constexpr AccessPolicy kJoinDestination = {
    .keeps_top = true, .inherits = true, .is_best_effort = true, .guards_files = true};
// For Restore::kAll in such a folder.
inline constexpr AccessPolicy kMirrorBelowTop = {.keeps_top = true, .guards_files = true};

}  // namespace p2p
