#include "storage/files/metadata.h"

#include <fcntl.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <climits>
#include <cstring>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "content/private_entries.h"
#include "storage/files/folders.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

bool has_name(const std::vector<Xattr>& xattrs, const std::string& name) {
  const auto found = std::ranges::lower_bound(xattrs, name, {}, &Xattr::name);
  return found != xattrs.end() && found->name == name;
}

// SELinux labels every file, and a label cannot be removed.
bool is_surplus(const Xattr& found, const Metadata& wanted, Restore restore) {
  return is_restored(found, restore) && found.name != "security.selinux" &&
         !has_name(wanted.xattrs, found.name);
}

bool xattrs_differ(const Metadata& wanted, const Metadata& found, Restore restore) {
  return !std::ranges::includes(found.xattrs, wanted.xattrs) ||
         std::ranges::any_of(found.xattrs,
                             [&](const Xattr& each) { return is_surplus(each, wanted, restore); });
}

bool owners_differ(const Metadata& wanted, const Metadata& found, Restore restore) {
  return restore == Restore::kAll && (wanted.uid != found.uid || wanted.gid != found.gid);
}

bool times_differ(const Metadata& wanted, const Metadata& found, const FileSystem& file_system) {
  if (wanted.mtime_seconds != found.mtime_seconds) return true;
  const bool is_rounded = file_system.keeps_whole_seconds && found.mtime_nanoseconds == 0;
  return !is_rounded && wanted.mtime_nanoseconds != found.mtime_nanoseconds;
}

std::array<timespec, 2> times_of(const Metadata& metadata) {
  return {timespec{0, UTIME_OMIT}, timespec{metadata.mtime_seconds, metadata.mtime_nanoseconds}};
}

Error privilege_error(const std::string& what, const fs::path& shown, int error_number) {
  Error error = system_error(what, shown, error_number);
  if (error_number == EPERM || error_number == EINVAL)
    error.message +=
        "; --same-owner needs root, and user and group ids that exist in its namespace";
  return error;
}

Result<std::vector<Xattr>> read_xattrs(int fd, const fs::path& shown) {
  std::vector<Xattr> xattrs;
  ssize_t listed = flistxattr(fd, nullptr, 0);
  if (listed == 0 || (listed < 0 && (errno == ENOTSUP || errno == ENOSYS))) return xattrs;
  std::vector<char> names(XATTR_LIST_MAX), value(XATTR_SIZE_MAX);
  listed = flistxattr(fd, names.data(), names.size());
  if (listed < 0) return system_error("list the extended attributes of", shown, errno);
  for (const char* name = names.data(); name < names.data() + listed;
       name += std::strlen(name) + 1) {
    if (!is_archived_xattr(name)) continue;
    const ssize_t size = fgetxattr(fd, name, value.data(), value.size());
    if (size < 0 && errno == ENODATA) continue;
    if (size < 0) return system_error("read the extended attributes of", shown, errno);
    xattrs.push_back({name, std::string(value.data(), static_cast<std::size_t>(size))});
  }
  std::ranges::sort(xattrs);
  return xattrs;
}

Status write_xattrs(int fd, const Metadata& wanted, const Metadata& found, RestoreJob& job,
                    const fs::path& shown) {
  for (const Xattr& xattr : found.xattrs)
    if (is_surplus(xattr, wanted, job.restore) && fremovexattr(fd, xattr.name.c_str()) != 0 &&
        errno != ENODATA)
      return system_error(absl::StrCat("remove the attribute ", xattr.name, " of"), shown, errno);
  // The kernel wants write permission for a user attribute, and an ACL changes the mode.
  for (const bool is_user : {true, false})
    for (const auto& [name, value] : wanted.xattrs) {
      if (name.starts_with("user.") != is_user ||
          fsetxattr(fd, name.c_str(), value.data(), value.size(), 0) == 0)
        continue;
      const int why = errno;
      const std::string what = absl::StrCat("set the attribute ", name, " of");
      if (!is_user) return privilege_error(what, shown, why);
      // ENOSPC also means that a value is larger than this file system allows (setxattr(2)).
      if (!is_refused_by_file_system(why) && why != E2BIG && why != ERANGE)
        return system_error(what, shown, why);
      job.file_system.lacks_xattrs = true;
    }
  return {};
}

}  // namespace

Result<Metadata> read_metadata(int fd, const struct stat& status, const fs::path& shown) {
  Metadata metadata{S_ISLNK(status.st_mode) ? 0777 : status.st_mode & 07777, status.st_uid,
                    status.st_gid, static_cast<std::uint32_t>(status.st_mtim.tv_nsec),
                    status.st_mtim.tv_sec};
  if (fd >= 0) P2P_SET(metadata.xattrs, read_xattrs(fd, shown));
  return metadata;
}

bool lacks_xattrs(const std::string& file) { return listxattr(file.c_str(), nullptr, 0) == 0; }

bool is_own_and_readable(const struct stat& status) {
  static const uid_t user = geteuid();
  return status.st_uid == user && (status.st_mode & S_IRUSR) != 0;
}

Result<std::string> read_acl(int folder, const std::string& name, const fs::path& shown) {
  const fs::path path = shown.native().size() < PATH_MAX
                            ? shown.string()
                            : absl::StrCat("/proc/self/fd/", folder, "/", name);
  ssize_t size = lgetxattr(path.c_str(), kAccessAcl, nullptr, 0);
  std::string acl(size > 0 ? XATTR_SIZE_MAX : 0, '\0');
  if (size > 0) size = lgetxattr(path.c_str(), kAccessAcl, acl.data(), acl.size());
  if (size >= 0) return acl.substr(0, static_cast<std::size_t>(size));
  if (errno == ENODATA || errno == ENOTSUP || errno == ENOENT) return std::string();
  return system_error("read the ACL of", shown, errno);
}

std::string metadata_difference(const Metadata& archived, const Metadata& found, bool is_folder,
                                Restore restore, const FileSystem& file_system) {
  const Metadata wanted = restorable(archived, is_folder, restore);
  std::vector<const char*> wrong;
  // A copy that was made with --same-owner is right without the flag, too.
  const bool is_fully_restored = found.mode == archived.mode && found.uid == archived.uid &&
                                 found.gid == archived.gid &&
                                 std::ranges::includes(found.xattrs, archived.xattrs);
  if (found.mode != wanted.mode && !is_fully_restored) wrong.push_back("mode");
  if (owners_differ(wanted, found, restore)) wrong.push_back("owner");
  if (times_differ(wanted, found, file_system)) wrong.push_back("time");
  if (xattrs_differ(wanted, found, restore)) wrong.push_back("extended attributes");
  return absl::StrJoin(wrong, ", ");
}

Status restore_metadata(int fd, const Metadata& archived, RestoreJob& job, const fs::path& shown) {
  struct stat status {};
  if (fstat(fd, &status) != 0) return system_error("stat", shown, errno);
  return restore_metadata(fd, status, archived, job, shown);
}

Status restore_metadata(int fd, const struct stat& status, const Metadata& archived,
                        RestoreJob& job, const fs::path& shown) {
  const bool is_folder = S_ISDIR(status.st_mode);
  if (job.private_owner && (plain_mode(archived) & S_IROTH) == 0)
    P2P_TRY(give_to_private_owner(fd, status, job, shown));
  P2P_ASSIGN(const Metadata found, read_metadata(fd, status, shown));
  if (metadata_difference(archived, found, is_folder, job.restore, job.file_system).empty())
    return {};
  Metadata wanted = restorable(archived, is_folder, job.restore);
  if (job.keeps_access) wanted.mode |= S_IRWXU;
  if (job.policy.inherits && is_folder) wanted.mode |= found.mode & S_ISGID;
  const auto set_mode = [&](mode_t mode) -> Status {
    return fchmod(fd, mode) == 0 ? Status() : system_error("set the mode of", shown, errno);
  };
  const bool changes_owner = owners_differ(wanted, found, job.restore);
  // chown(2) drops capabilities, so attributes follow it.
  const bool changes_xattrs =
      xattrs_differ(wanted, found, job.restore) || (changes_owner && !wanted.xattrs.empty());
  if (changes_owner || changes_xattrs) P2P_TRY(set_mode((found.mode & wanted.mode & 0777) | 0600));
  if (changes_owner && fchown(fd, wanted.uid, wanted.gid) != 0)
    return privilege_error("set the owner of", shown, errno);
  if (changes_xattrs) P2P_TRY(write_xattrs(fd, wanted, found, job, shown));
  if (changes_owner || changes_xattrs || wanted.mode != found.mode) P2P_TRY(set_mode(wanted.mode));
  if (times_differ(wanted, found, job.file_system) && futimens(fd, times_of(wanted).data()) != 0)
    return system_error("set the modification time of", shown, errno);
  return {};
}

Status restore_symlink_metadata(int folder, const std::string& name, const Metadata& archived,
                                const RestoreJob& job, const fs::path& shown) {
  if (job.file_system.follows_symlinks) return {};
  if (job.restore == Restore::kAll &&
      fchownat(folder, name.c_str(), archived.uid, archived.gid, AT_SYMLINK_NOFOLLOW) != 0)
    return privilege_error("set the owner of", shown, errno);
  if (utimensat(folder, name.c_str(), times_of(archived).data(), AT_SYMLINK_NOFOLLOW) != 0)
    return system_error("set the modification time of", shown, errno);
  return {};
}

bool is_tolerable_mode(mode_t found, mode_t wanted) { return ((found ^ wanted) & 0557) == 0; }

Status unless_foreign(Status restored, const struct stat& found, mode_t mode, RestoreJob& job) {
  if (restored || restored.error().cause != Cause::kPermissionDenied) return restored;
  const bool is_best_effort = job.policy.is_best_effort || job.restore == Restore::kUnprivileged;
  const bool may_leave_to_owner =
      is_best_effort && found.st_uid != geteuid() && is_tolerable_mode(found.st_mode, mode);
  if (!may_leave_to_owner) return restored;

  job.lacks_ownership = true;
  return {};
}

Result<Inheritance> inheritance_of(int folder, const fs::path& shown) {
  struct stat status {};
  if (fstat(folder, &status) != 0) return system_error("stat", shown, errno);
  Inheritance inherited;
  if ((status.st_mode & S_ISGID) != 0) inherited.first = status.st_gid;
  P2P_ASSIGN(const auto xattrs, read_xattrs(folder, shown));
  for (const Xattr& each : xattrs)
    if (each.name == "system.posix_acl_default") inherited.second = each.value;
  return inherited;
}

Result<bool> has_chosen_group(int folder, const fs::path& shown) {
  P2P_ASSIGN(const Inheritance inherited, inheritance_of(folder, shown));
  return inherited != Inheritance();
}

Result<Audience> audience_within(const fs::path& folder) {
  P2P_ASSIGN(fs::path path, real_path(folder));
  Audience narrowest = Audience::kEverybody;
  for (struct stat status{}; path.has_relative_path(); path = path.parent_path()) {
    if (stat(path.c_str(), &status) != 0) return system_error("stat", path, errno);
    narrowest = std::max(narrowest, audience_of(status));
  }
  return narrowest;
}

mode_t finished_mode(const Entry& entry, Audience limit, mode_t found) {
  const mode_t mode = found & permissions_of(limit) & 0666;
  return entry.kind == Entry::Kind::kExecutable ? with_execute_for_readers(mode) : mode;
}

Status finish_mode(const Opened& file, const Entry& entry, Audience limit, RestoreJob& job,
                   const fs::path& shown) {
  const mode_t found = file.status.st_mode & 07777, wanted = finished_mode(entry, limit, found);
  const bool is_private = limit != Audience::kEverybody;
  if (is_private) P2P_TRY(give_to_private_owner(file.fd.get(), file.status, job, shown));
  if (found == wanted || fchmod(file.fd.get(), wanted) == 0) return {};
  if (!is_refused_by_file_system(errno) || (is_private && (found & S_IROTH) != 0))
    return system_error("set the mode of", shown, errno);
  job.file_system.lacks_modes |= (wanted & ~found) != 0;
  return {};
}

std::optional<Metadata> metadata_of_new_file(int folder) {
  const Fd probe(openat(folder, ".", O_TMPFILE | O_WRONLY | O_CLOEXEC, 0666));
  struct stat status {};
  if (!probe || fstat(probe.get(), &status) != 0) return std::nullopt;
  auto metadata = read_metadata(probe.get(), status, {});
  return metadata ? std::optional(*std::move(metadata)) : std::nullopt;
}

Status copy_permissions(const Metadata& model, const Entry& entry, Audience limit,
                        const Opened& file, const std::filesystem::path& shown) {
  const int fd = file.fd.get();
  const bool has_group = (file.status.st_uid == model.uid && file.status.st_gid == model.gid) ||
                         fchown(fd, model.uid, model.gid) == 0 ||
                         fchown(fd, static_cast<uid_t>(-1), model.gid) == 0;
  fremovexattr(fd, kAccessAcl);
  bool has_acl = true;
  for (const auto& [name, value] : model.xattrs) {
    // The others describe the old bytes, as capabilities and IMA signatures do.
    if (!name.starts_with("user.") && name != "security.selinux" && name != kAccessAcl) continue;
    if (fsetxattr(fd, name.c_str(), value.data(), value.size(), 0) != 0 && name == kAccessAcl)
      has_acl = false;
  }
  mode_t mode = has_acl ? model.mode : restorable(model, false, Restore::kUnprivileged).mode;
  if (!has_group) mode = with_group_as_others(mode);
  if (fchmod(fd, finished_mode(entry, limit, mode)) == 0) return {};
  // Some file systems, such as FAT, have one mode for all files.
  return is_refused_by_file_system(errno) ? Status()
                                          : system_error("set the mode of", shown, errno);
}

std::optional<uid_t> private_owner_in(const fs::path& deployment, Restore restore) {
  struct stat status {};
  if (geteuid() != 0 || restore == Restore::kAll) return std::nullopt;
  if (stat((deployment / ".").c_str(), &status) != 0 || status.st_uid == 0) return std::nullopt;
  return status.st_uid;
}

Status give_to_private_owner(int fd, const struct stat& status, const RestoreJob& job,
                             const fs::path& shown) {
  if (!job.private_owner || status.st_uid != 0) return {};
  if (fchown(fd, *job.private_owner, static_cast<gid_t>(-1)) == 0) return {};
  return system_error("set the owner of", shown, errno);
}

void remove_acls(int folder) {
  fremovexattr(folder, kAccessAcl);
  fremovexattr(folder, "system.posix_acl_default");
}

}  // namespace p2p
