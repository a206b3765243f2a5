#include "engine/path_access.h"

#include <fcntl.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>

#include "absl/strings/str_cat.h"
#include "os/rooted.h"
#include "storage/files/metadata.h"

namespace p2p::engine {
namespace {

// The entries of an access ACL, or else the three that a mode stands for.
std::vector<posix_acl_xattr_entry> acl_entries(const struct stat& status, const std::string& acl) {
  if (acl.size() <= sizeof(posix_acl_xattr_header))
    return {{ACL_GROUP_OBJ, static_cast<std::uint16_t>(status.st_mode >> 3 & S_IRWXO), 0},
            {ACL_OTHER, static_cast<std::uint16_t>(status.st_mode & S_IRWXO), 0}};

  std::vector<posix_acl_xattr_entry> entries((acl.size() - sizeof(posix_acl_xattr_header)) /
                                             sizeof(posix_acl_xattr_entry));
  std::memcpy(entries.data(), acl.data() + sizeof(posix_acl_xattr_header),
              entries.size() * sizeof(posix_acl_xattr_entry));
  return entries;
}

// The access check of acl(5), for a user who is not the owner. The mode's group bits are the mask.
bool acl_grants(const User& user, mode_t needed, const struct stat& status,
                const std::string& acl) {
  const auto has_all = [needed](mode_t bits) { return (bits & needed) == needed; };
  const mode_t mask = status.st_mode >> 3;
  std::optional<bool> by_group;
  for (const posix_acl_xattr_entry& entry : acl_entries(status, acl)) {
    if (entry.e_tag == ACL_USER && entry.e_id == user.id) return has_all(entry.e_perm & mask);
    const bool is_of_group = entry.e_tag == ACL_GROUP_OBJ || entry.e_tag == ACL_GROUP;
    const gid_t group = entry.e_tag == ACL_GROUP ? entry.e_id : status.st_gid;
    if (is_of_group && std::ranges::count(user.groups, group) > 0)
      by_group = by_group.value_or(false) || has_all(entry.e_perm & mask);
  }
  return by_group.value_or(has_all(status.st_mode));
}

// Descends by descriptors and follows no symlink, so each answer is about the file that it names.
class AccessWalk {
 public:
  explicit AccessWalk(User user) : user_(std::move(user)) {}

  // A folder that was entered last stays open.
  Status enter(const std::filesystem::path& given, mode_t needed) {
    if (folder_ && given.native() == entered_) return {};
    std::error_code failure;
    const std::filesystem::path real = std::filesystem::canonical(given, failure);
    if (failure) return system_error("find", given, failure.value());

    folder_ = {};
    Fd folder;
    for (const std::filesystem::path& name : real) {
      folder = Fd(openat(folder ? folder.get() : AT_FDCWD, name.c_str(),
                         O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
      if (!folder) return system_error("open", given, errno);
      P2P_TRY(examine(folder.get(), ".", S_IXOTH, given));
    }
    P2P_TRY(examine(folder.get(), ".", needed, given));
    folder_ = std::move(folder);
    entered_ = given;
    return {};
  }

  Result<struct stat> read(const std::filesystem::path& path, mode_t needed_in_folder) {
    P2P_TRY(enter(path.parent_path(), needed_in_folder));
    P2P_ASSIGN(const struct stat status, examine(folder_.get(), path.filename(), S_IROTH, path));
    if (!S_ISLNK(status.st_mode)) return status;

    std::error_code failure;
    const std::filesystem::path real = std::filesystem::canonical(path, failure);
    if (failure) return system_error("find", path, failure.value());
    AccessWalk aside(user_);
    P2P_TRY(aside.enter(real.parent_path(), S_IXOTH));
    return aside.examine(aside.folder_.get(), real.filename(), S_IROTH, path);
  }

  Error denied(const std::filesystem::path& path) const {
    return io_error(Cause::kPermissionDenied, "permission denied: user ", user_.id, " cannot read ",
                    path.string());
  }

 private:
  Result<struct stat> examine(int folder, const std::string& name, mode_t needed,
                              const std::filesystem::path& shown) const {
    struct stat status {};
    if (fstatat(folder, name.c_str(), &status, AT_SYMLINK_NOFOLLOW) != 0)
      return system_error("stat", shown, errno);
    // The owner could change the permissions anyway.
    if (status.st_uid == user_.id || S_ISLNK(status.st_mode)) return status;

    P2P_ASSIGN(const std::string acl,
               read_acl(folder, name, absl::StrCat("/proc/self/fd/", folder, "/", name)));
    if (!acl_grants(user_, needed, status, acl)) return denied(shown);
    return status;
  }

  const User user_;
  Fd folder_;
  std::string entered_;
};

// Evidence that proves nothing has no inode. But nobody can choose the ctime of a file.
bool is_file_of(const FileEvidence& seen, const FileStamp& now) {
  const FileStamp& then = seen.stamp();
  return then.size_bytes == now.size_bytes && then.mtime_ns == now.mtime_ns &&
         (then.inode != 0 ? then.inode == now.inode : then.ctime_ns == now.ctime_ns);
}

std::filesystem::path place_of_entry(const std::filesystem::path& root, const FileSet::Parts& parts,
                                     const std::string& path) {
  if (path.empty()) return root;
  const std::string_view top = std::string_view(path).substr(0, path.find('/'));
  const auto part = parts.find(top);
  return root / (part == parts.end() ? path : part->second + path.substr(top.size()));
}

Status unless_missing(const Status& outcome) {
  return !outcome && outcome.error().cause == Cause::kNotFound ? Status() : outcome;
}

}  // namespace

Status check_may_read(const Requester& user, const std::filesystem::path& path) {
  if (!user) return {};
  AccessWalk walk(*user);
  const auto found = walk.read(path.has_filename() ? path : path / ".", S_IXOTH);
  return unless_missing(found ? Status() : found.error());
}

Status check_may_read(const Requester& user, const Manifest& manifest,
                      const std::filesystem::path& root, const FileSet::Parts& parts,
                      const std::vector<FileEvidence>* seen) {
  if (!user) return {};
  AccessWalk walk(*user);
  std::size_t file = 0;
  for (const p2p::Entry& entry : manifest.entries) {
    const std::filesystem::path path = place_of_entry(root, parts, entry.path);
    // The names within a folder are data too. The user has named the top ones.
    const bool is_named = entry.path.empty() || parts.contains(entry.path);
    const mode_t in_folder = is_named ? S_IXOTH : S_IROTH;
    if (!entry.is_file()) {
      const Status entered = walk.enter(path.parent_path(), in_folder);
      P2P_TRY(seen != nullptr ? entered : unless_missing(entered));
      continue;
    }

    const auto found = walk.read(path, in_folder);
    if (seen == nullptr) {
      P2P_TRY(unless_missing(found ? Status() : found.error()));
      continue;
    }
    P2P_TRY(found);
    if (!is_file_of(seen->at(file++), stamp_of(*found))) return walk.denied(path);
  }
  return {};
}

Status check_readable(const Manifest& manifest, const std::filesystem::path& root) {
  for (const p2p::Entry& entry : manifest.entries)
    if (const std::filesystem::path path = entry.path.empty() ? root : root / entry.path;
        entry.is_file() && entry.size_bytes > 0 &&
        faccessat(AT_FDCWD, path.c_str(), R_OK, AT_EACCESS) != 0 && errno == EACCES)
      return system_error("read", path, errno);
  return {};
}

bool lies_in_closed_folder(const std::vector<std::filesystem::path>& paths) {
  return std::ranges::any_of(paths, [](const std::filesystem::path& path) {
    std::error_code failure;
    const std::filesystem::path real = std::filesystem::canonical(path, failure);
    return failure || !AccessWalk(kAnonymous).enter(real.parent_path(), S_IXOTH);
  });
}

}  // namespace p2p::engine
