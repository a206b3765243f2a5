#include "storage/files/groups.h"

#include <grp.h>
#include <unistd.h>

#include <algorithm>

namespace p2p {
namespace {

// The buffer must hold the names of all members.
std::string group_name(gid_t id) {
  group entry{};
  group* found = nullptr;
  std::vector<char> buffer(BUFSIZ);
  while (getgrgid_r(id, &entry, buffer.data(), buffer.size(), &found) == ERANGE)
    buffer.resize(2 * buffer.size());
  return found != nullptr ? found->gr_name : "";
}

}  // namespace

GroupNames group_names(const Manifest& manifest) {
  GroupNames names;
  if (!manifest.archive) return names;
  for (const Metadata& folder : manifest.archive->folders) names[folder.gid];
  for (const Metadata& entry : manifest.archive->entries) names[entry.gid];

  for (auto& [id, name] : names) name = group_name(id);
  return names;
}

OwnGroups match_own_groups(const GroupNames& source) {
  const int count = std::max(getgroups(0, nullptr), 0);
  std::vector<gid_t> own(static_cast<std::size_t>(count) + 1, getegid());
  if (getgroups(count, own.data()) < 0) own = {getegid()};

  OwnGroups matched;
  for (const gid_t id : own) {
    const std::string name = source.empty() ? "" : group_name(id);
    const auto same_id = source.find(id);
    if (name.empty() || same_id == source.end() || same_id->second.empty()) matched.emplace(id, id);
    for (const auto& [source_id, source_name] : source)
      if (!name.empty() && name == source_name) matched[source_id] = id;
  }
  return matched;
}

Result<Heritage> heritage_of(int folder, const AccessPolicy& policy,
                             const std::filesystem::path& shown) {
  P2P_ASSIGN(const Inheritance inherited, inheritance_of(folder, shown));
  return Heritage{inherited.first, policy.inherits && !inherited.second.empty()};
}

Result<bool> give_group(int folder, const std::string& name, const Metadata& source,
                        const Heritage& heritage, const RestoreJob& job,
                        const std::filesystem::path& shown) {
  if (job.restore != Restore::kUnprivileged) return true;
  const auto own = job.groups.find(source.gid);
  const bool is_member = own != job.groups.end();
  const bool suits_any_group = heritage.has_acl || with_group_as_others(source.mode) == source.mode;
  if (!is_member && suits_any_group) return true;

  constexpr int kFlags = AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH;
  struct stat status {};
  if (fstatat(folder, name.c_str(), &status, kFlags) != 0)
    return system_error("stat", shown, errno);
  if (heritage.group == status.st_gid) return true;
  if (!is_member) return false;

  if (status.st_gid == own->second) return true;
  if (fchownat(folder, name.c_str(), uid_t(-1), own->second, kFlags) == 0) return true;
  // A user namespace may not map the group.
  if (is_refused_by_file_system(errno) || errno == EINVAL) return suits_any_group;
  return system_error("set the group of", shown, errno);
}

Status give_group_and_limit(int folder, const std::string& name, const Metadata& source,
                            const Heritage& heritage, const RestoreJob& job,
                            const std::filesystem::path& shown) {
  P2P_ASSIGN(const bool keeps_bits, give_group(folder, name, source, heritage, job, shown));
  if (keeps_bits) return {};

  P2P_ASSIGN(const FileStatus status, stat_at(folder, name, shown.parent_path()));
  if (!status || !S_ISREG(status->st_mode)) return {};
  if (fchmodat(folder, name.c_str(), with_group_as_others(status->st_mode & 07777), 0) == 0)
    return {};
  return system_error("set the mode of", shown, errno);
}

}  // namespace p2p
