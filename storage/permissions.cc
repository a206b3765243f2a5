#include "storage/permissions.h"

#include <fcntl.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <cerrno>
#include <utility>

#include "storage/metadata.h"

namespace p2p {
namespace {

constexpr const char* kAccessAcl = "system.posix_acl_access";

}  // namespace

mode_t finished_mode(const Entry& entry, mode_t found) {
  const mode_t mode = found & 0666;
  return entry.kind == Entry::Kind::kExecutable ? mode | (mode & 0444) >> 2 : mode;
}

std::optional<Metadata> metadata_of_new_file(int folder) {
  const Fd probe(openat(folder, ".", O_TMPFILE | O_WRONLY | O_CLOEXEC, 0666));
  struct stat status {};
  if (!probe || fstat(probe.get(), &status) != 0) return std::nullopt;
  auto metadata = read_metadata(probe.get(), status, {});
  return metadata ? std::optional(*std::move(metadata)) : std::nullopt;
}

Status copy_permissions(const Metadata& model, const Entry& entry, const Opened& file,
                        const std::filesystem::path& shown) {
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
  // Another group gets no more than all users.
  if (!has_group) mode &= ~mode_t{S_IRWXG} | (mode & S_IRWXO) << 3;
  if (fchmod(fd, finished_mode(entry, mode)) == 0) return {};
  // Some file systems, such as FAT, have one mode for all files.
  return errno == EPERM || errno == ENOTSUP ? Status()
                                            : system_error("set the mode of", shown, errno);
}

void remove_acls(int folder) {
  fremovexattr(folder, kAccessAcl);
  fremovexattr(folder, "system.posix_acl_default");
}

}  // namespace p2p
