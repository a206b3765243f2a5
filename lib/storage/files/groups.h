// The group of a new entry of an archive. It keeps its source's group where the user is a member.
// Any other group gets no more access than others, since the source's bits were not meant for it.
#pragma once

#include <filesystem>
#include <optional>
#include <string>

#include "storage/files/metadata.h"

namespace p2p {

// These two may wait for a directory service.
GroupNames group_names(const Manifest& manifest);
// Finds the source's groups among this user's: by name, or by number where a side has none.
OwnGroups match_own_groups(const GroupNames& source);

// The group and default ACL that new entries inherit from a folder at the destination.
struct Heritage {
  std::optional<gid_t> group = std::nullopt;  // of a setgid folder
  bool has_acl = false;  // they get a default ACL, whose mask their group bits are
};
Result<Heritage> heritage_of(int folder, const AccessPolicy& policy,
                             const std::filesystem::path& shown);

// Gives the new entry `name` its group, and returns whether it may have the source's group bits.
// An empty name stands for `folder` itself.
Result<bool> give_group(int folder, const std::string& name, const Metadata& source,
                        const Heritage& heritage, const RestoreJob& job,
                        const std::filesystem::path& shown);
// The same for a staged file or symlink that has its mode already, which it limits if need be.
Status give_group_and_limit(int folder, const std::string& name, const Metadata& source,
                            const Heritage& heritage, const RestoreJob& job,
                            const std::filesystem::path& shown);

}  // namespace p2p
