// A project folder is setgid and closed to others. With the user's primary group, its copy would be
// open to outsiders, so a new copy keeps its group where the user is a member.
#pragma once

#include <filesystem>
#include <map>
#include <string>

#include "content/manifest.h"
#include "storage/files/access_policy.h"

namespace p2p {

// By the ids on the source's host. A name is empty if the group has none.
using GroupNames = std::map<std::uint32_t, std::string>;

// These two may wait for a directory service.
GroupNames groups_of_projects(const Manifest& manifest);
// Finds them among this user's groups: by name, or by number where a side has none.
ProjectGroups match_own_groups(const GroupNames& source);

// For a folder that was just created, before it gets its mode. A setgid parent's group stays.
Status keep_project_group(int folder, const Metadata& source, const ProjectGroups& groups,
                          const std::filesystem::path& shown);
// The same for a staged tree, with all that has its project's group in the source.
Status keep_project_groups(int root, const Manifest& manifest, const std::vector<bool>& chosen,
                           const ProjectGroups& groups, const std::filesystem::path& shown);

}  // namespace p2p
