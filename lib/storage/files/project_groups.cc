#include "storage/files/project_groups.h"

#include <grp.h>
#include <unistd.h>

#include <algorithm>

#include "content/part.h"
#include "storage/download/target_folders.h"
#include "storage/files/folders.h"

namespace p2p {
namespace {

bool is_project_folder(const Metadata& folder) {
  return (folder.mode & (S_ISGID | S_IXOTH)) == S_ISGID;
}

// The buffer must hold the names of all members.
std::string group_name(gid_t id) {
  group entry{};
  group* found = nullptr;
  std::vector<char> buffer(BUFSIZ);
  while (getgrgid_r(id, &entry, buffer.data(), buffer.size(), &found) == ERANGE)
    buffer.resize(2 * buffer.size());
  return found != nullptr ? found->gr_name : "";
}

bool gives_primary_group(int folder) {
  struct stat status {};
  return fstat(folder, &status) == 0 && status.st_gid == getegid() &&
         (status.st_mode & S_ISGID) == 0;
}

// Where the file system refuses, the copy is made as for any other folder.
Status change_group(int folder, const std::string& path, gid_t group,
                    const std::filesystem::path& shown) {
  if (fchownat(folder, path.c_str(), uid_t(-1), group, AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH) == 0)
    return {};
  return is_refused_by_file_system(errno) || errno == EINVAL
             ? Status()
             : system_error("set the group of", shown / path, errno);
}

}  // namespace

GroupNames groups_of_projects(const Manifest& manifest) {
  GroupNames names;
  if (!manifest.archive) return names;
  for (const Metadata& folder : manifest.archive->folders)
    if (is_project_folder(folder)) names[folder.gid];
  for (std::size_t i = 0; i < manifest.entries.size(); ++i)
    if (manifest.entries[i].kind == Entry::Kind::kEmptyFolder &&
        is_project_folder(manifest.archive->entries[i]))
      names[manifest.archive->entries[i].gid];

  for (auto& [id, name] : names) name = group_name(id);
  return names;
}

ProjectGroups match_own_groups(const GroupNames& source) {
  ProjectGroups matched;
  if (source.empty()) return matched;
  const int count = std::max(getgroups(0, nullptr), 0);
  std::vector<gid_t> own(static_cast<std::size_t>(count) + 1, getegid());
  if (getgroups(count, own.data()) < 0) return matched;

  for (const gid_t id : own) {
    const std::string name = group_name(id);
    for (const auto& [source_id, source_name] : source) {
      const bool are_named = !name.empty() && !source_name.empty();
      if (are_named && name == source_name) matched[source_id] = id;
      if (!are_named && id == source_id) matched.emplace(source_id, id);
    }
  }
  return matched;
}

Status keep_project_group(int folder, const Metadata& source, const ProjectGroups& groups,
                          const std::filesystem::path& shown) {
  const bool keeps = is_project_folder(source) && groups.contains(source.gid);
  return keeps && gives_primary_group(folder)
             ? change_group(folder, "", groups.at(source.gid), shown)
             : Status();
}

Status keep_project_groups(int root, const Manifest& manifest, const std::vector<bool>& chosen,
                           const ProjectGroups& groups, const std::filesystem::path& shown) {
  // An interrupted run may have changed the root itself.
  if (groups.empty() || !gives_primary_group(Fd(openat(root, "..", O_PATH | O_CLOEXEC)).get()))
    return {};

  std::map<std::string_view, std::uint32_t> projects;  // for each folder within one
  FolderCursor cursor(root);
  const auto keep = [&](std::string_view folder, const std::string& name, const Metadata& source) {
    const auto project = projects.find(folder);
    if (project == projects.end() || project->second != source.gid) return Status();
    return change_group(cursor.open(folder), name, groups.at(source.gid), shown / folder);
  };

  for (const ContentFolder& folder : folders_of(manifest, chosen, Restore::kUnprivileged)) {
    if (is_project_folder(*folder.metadata) && groups.contains(folder.metadata->gid))
      projects[folder.path] = folder.metadata->gid;
    else if (const auto above = projects.find(folder_part(folder.path)); above != projects.end())
      projects[folder.path] = above->second;
    P2P_TRY(keep(folder.path, "", *folder.metadata));
  }
  for (std::size_t i = 0; i < chosen.size(); ++i)
    if (const Entry& entry = manifest.entries[i]; chosen[i] && entry.is_file())
      P2P_TRY(keep(folder_part(entry.path), name_part(entry.path), manifest.archive->entries[i]));
  return {};
}

}  // namespace p2p
