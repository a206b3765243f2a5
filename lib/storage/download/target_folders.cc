#include "storage/download/target_folders.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "content/path_rules.h"
#include "content/private_entries.h"
#include "storage/update/permissions.h"

namespace p2p {
namespace {

Error open_foreign_folder(const std::filesystem::path& shown) {
  return exists_error("the content is private, but ", shown.string(),
                      " is accessible to all users and owned by another user; have its owner run "
                      "chmod o= on it, or use a subfolder, as with fetch -o ",
                      shown.string(), "/");
}

}  // namespace

std::vector<ContentFolder> folders_of(const Manifest& manifest, const std::vector<bool>& chosen,
                                      Restore restore) {
  const Archive* const archive =
      manifest.archive && restore != Restore::kNothing ? &*manifest.archive : nullptr;
  const std::vector<std::string_view> parents = parent_folders(manifest, true);
  if (parents.empty()) return {};
  const auto parent_at = [&](std::size_t i) {
    return ContentFolder{parents[i], archive != nullptr ? &archive->folders[i] : nullptr,
                         mark_of_folder(manifest, i)};
  };
  std::vector<ContentFolder> folders{parent_at(0)};
  std::vector<std::size_t> waiting;  // the folders above the current entry that are not listed yet
  for (std::size_t i = 0, next = 1; i < manifest.entries.size(); ++i) {
    const Entry& entry = manifest.entries[i];
    while (!waiting.empty() && !is_below(entry.path, parents[waiting.back()])) waiting.pop_back();
    while (next < parents.size() && is_below(entry.path, parents[next])) waiting.push_back(next++);
    if (!chosen[i]) continue;
    for (const std::size_t parent : waiting) folders.push_back(parent_at(parent));
    waiting.clear();
    if (entry.kind == Entry::Kind::kEmptyFolder)
      folders.push_back(
          {entry.path, archive != nullptr ? &archive->entries[i] : nullptr, entry.audience});
  }
  for (ContentFolder& folder : folders)
    folder.is_setgid = folder.metadata != nullptr && (folder.metadata->mode & S_ISGID) != 0;
  return folders;
}

bool is_left_to_its_owner(std::string_view path, const struct stat& status) {
  return (path.empty() || path == kLostAndFound) && geteuid() != 0 && status.st_uid != geteuid();
}

TargetFolders::TargetFolders(std::vector<ContentFolder> folders, int root,
                             std::filesystem::path shown, RestoreJob& job)
    : folders_(std::move(folders)), shown_(std::move(shown)), job_(job), cursor_(root) {
  for (const ContentFolder& folder : folders_)
    if (folder.is_setgid) setgid_at_source_.insert(folder.path);
}

Result<int> TargetFolders::open(std::string_view folder) {
  const int fd = cursor_.open(folder);
  if (fd < 0) return system_error("open the folder", shown_ / folder, errno);
  return fd;
}

Result<int> TargetFolders::open_for_change(std::string_view folder) {
  P2P_ASSIGN(const int fd, open(folder));
  struct stat status {};
  if (fstat(fd, &status) == 0 && (status.st_mode & S_IRWXU) != S_IRWXU &&
      status.st_uid == geteuid() && fchmod(fd, status.st_mode | S_IRWXU) == 0)
    read_only_modes_.emplace(folder, status.st_mode & 07777);
  return fd;
}

Result<Heritage> TargetFolders::heritage(std::string_view folder) {
  P2P_ASSIGN(const int fd, open(folder));
  P2P_ASSIGN(Heritage inherited, heritage_of(fd, job_.policy, shown_ / folder));
  // The copy of a setgid folder may have lost its group. Nobody has chosen the primary one then.
  if (inherited.group == getegid() && setgid_at_source_.contains(folder)) inherited.group.reset();
  return inherited;
}

Status TargetFolders::give_groups(const Heritage& inherited) {
  for (const ContentFolder& folder : folders_) {
    const std::filesystem::path shown = shown_ / folder.path;
    P2P_ASSIGN(const int fd, open(folder.path));
    P2P_ASSIGN(const bool keeps_bits, give_group(fd, "", *folder.metadata, inherited, job_, shown));

    // finish() lets a foreign group keep the access that it has.
    const mode_t full = folder.metadata->mode, limited = with_group_as_others(full);
    if (full == limited) continue;
    struct stat status {};
    if (fstat(fd, &status) != 0) return system_error("stat", shown, errno);
    const mode_t bits = (keeps_bits ? full : limited) & S_IRWXG;
    if (fchmod(fd, (status.st_mode & 07707) | bits) != 0)
      return system_error("set the mode of", shown, errno);
  }
  return {};
}

Status TargetFolders::create(const ContentFolder& folder, bool replaces) {
  P2P_ASSIGN(const int parent, open_for_change(folder_part(folder.path)));
  const std::string name = name_part(folder.path);
  if (replaces && unlinkat(parent, name.c_str(), 0) != 0 && errno != ENOENT)
    return system_error("replace", shown_ / folder.path, errno);
  const Audience at_first = folder.metadata != nullptr ? Audience::kOwner : folder.limit;
  if (mkdirat(parent, name.c_str(), permissions_of(at_first)) != 0)
    return system_error("create the folder", shown_ / folder.path, errno);
  if (at_first == Audience::kEverybody) return {};
  P2P_ASSIGN(const Heritage inherited, heritage(folder_part(folder.path)));
  P2P_ASSIGN(const int fd, open(folder.path));
  if (folder.metadata == nullptr) return make_private(fd, folder);
  if (!job_.policy.inherits) remove_acls(fd);
  Metadata wanted = *folder.metadata;
  P2P_ASSIGN(const bool keeps_bits,
             give_group(fd, "", wanted, inherited, job_, shown_ / folder.path));
  if (!keeps_bits) wanted.mode = with_group_as_others(wanted.mode);
  job_.keeps_access = true;
  return restore_metadata(fd, wanted, job_, shown_ / folder.path);
}

Status TargetFolders::make_private(int fd, const ContentFolder& folder) {
  const std::string_view path = folder.path;
  const mode_t lost = ACCESSPERMS & ~permissions_of(folder.limit);
  if (path.empty() && job_.ignores_private_top) return {};
  struct stat status {};
  if (fstat(fd, &status) != 0) return system_error("stat", shown_ / path, errno);

  P2P_TRY(give_to_private_owner(fd, status, job_, shown_ / path));
  if (const auto mode = read_only_modes_.find(path); mode != read_only_modes_.end())
    mode->second &= ~lost;
  if ((status.st_mode & lost) == 0 || fchmod(fd, status.st_mode & ALLPERMS & ~lost) == 0) return {};

  // Only its owner can close a team's folder, and all other users are kept out already.
  if (is_refused_by_file_system(errno) && (status.st_mode & S_IRWXO) == 0) return {};
  return is_left_to_its_owner(path, status) && path.empty()
             ? open_foreign_folder(shown_)
             : system_error("set the mode of", shown_ / path, errno);
}

Status TargetFolders::restrict(int fd, const ContentFolder& folder) const {
  struct stat status {};
  if (fstat(fd, &status) != 0) return system_error("stat", shown_ / folder.path, errno);
  const mode_t surplus = status.st_mode & ~folder.metadata->mode & (S_IRWXG | S_IRWXO);
  if (job_.restore == Restore::kAll && !is_left_to_its_owner(folder.path, status)) {
    // While the owner or the ACL changes, neither the old group nor the new one may enter.
    P2P_ASSIGN(const Metadata found, read_metadata(fd, status, shown_ / folder.path));
    Metadata closed = *folder.metadata;
    closed.mode &= ~mode_t{S_IRWXG | S_IRWXO};
    const auto acl_of = [](const Metadata& metadata) {
      const auto acl = std::ranges::find(metadata.xattrs, "system.posix_acl_access", &Xattr::name);
      return acl == metadata.xattrs.end() ? "" : acl->value;
    };
    job_.keeps_access = true;
    if (found.uid != closed.uid || found.gid != closed.gid || acl_of(found) != acl_of(closed))
      return restore_metadata(fd, closed, job_, shown_ / folder.path);
  }
  if (!is_left_to_its_owner(folder.path, status))
    return surplus == 0 || fchmod(fd, status.st_mode & ~surplus) == 0
               ? Status()
               : unless_foreign(system_error("set the mode of", shown_ / folder.path, errno),
                                status, folder.metadata->mode, job_);
  return (surplus & S_IXOTH) == 0 ? Status() : open_foreign_folder(shown_);
}

Status TargetFolders::prepare(bool replaces) {
  for (const ContentFolder& folder : folders_) {
    const int fd = cursor_.open(folder.path);
    if (fd >= 0) {
      if (folder.metadata != nullptr) P2P_TRY(restrict(fd, folder));
      if (folder.limit != Audience::kEverybody) P2P_TRY(make_private(fd, folder));
    } else if (is_missing_or_other(errno)) {
      P2P_TRY(create(folder, replaces));
    } else if (folder.path != kLostAndFound) {
      return system_error("open the folder", shown_ / folder.path, errno);
    }
  }
  return {};
}

Status TargetFolders::finish(bool keeps_access) {
  for (const auto& [path, mode] : std::exchange(read_only_modes_, {}))
    if (const int fd = cursor_.open(path); fd >= 0 && fchmod(fd, mode) != 0)
      return system_error("set the mode of", shown_ / path, errno);
  job_.keeps_access = keeps_access;
  for (auto folder = folders_.rbegin(); folder != folders_.rend(); ++folder) {
    if (folder->metadata == nullptr) continue;
    const auto fd = open(folder->path);
    if (!fd && folder->path == kLostAndFound) continue;
    if (!fd) return fd.error();
    struct stat status {};
    if (fstat(*fd, &status) == 0 && is_left_to_its_owner(folder->path, status)) continue;
    Metadata wanted = *folder->metadata;
    if (job_.restore == Restore::kUnprivileged)
      wanted.mode = mode_for_group(
          wanted, {ExistingEntry::Kind::kFolder, {status.st_mode, status.st_uid, status.st_gid}},
          {job_.policy, job_.restore, getegid(), job_.groups});
    P2P_TRY(unless_foreign(restore_metadata(*fd, wanted, job_, shown_ / folder->path), status,
                           wanted.mode, job_));
  }
  return {};
}

}  // namespace p2p
