#include "tools/p2p/services/store_mode.h"

#include <endian.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <pwd.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <string>

#include "base/shell_word.h"
#include "net/log.h"
#include "os/private_file.h"
#include "storage/files/metadata.h"
#include "tools/p2p/host_setup.h"
#include "tools/p2p/service_store.h"

namespace p2p::cli {
namespace {

// A private group has its user's name. In a container, where it may have none, it has the user's
// id.
bool is_private_or_service_group(gid_t id) {
  const group* const found = getgrgid(id);
  if (found == nullptr) return id == geteuid();

  const std::string name = found->gr_name;
  const passwd* const user = getpwuid(geteuid());
  return name == kServiceUser || (user != nullptr && name == user->pw_name);
}

bool is_folder_of_all_users(const std::filesystem::path& folder) {
  return std::ranges::any_of(std::array{"/", "/tmp", "/var/tmp", "/dev/shm"},
                             [&](const char* each) {
                               std::error_code ignored;
                               return std::filesystem::equivalent(folder, each, ignored);
                             });
}

// The changes that keep other users out of a folder.
struct Closing {
  mode_t mode = 0;
  bool changes_mode = false, removes_acl = false;

  bool is_needed() const { return changes_mode || removes_acl; }
};

// With an ACL, the group's bits of a mode are the mask of all named users and groups (acl(5)). The
// list is in the format of <linux/posix_acl_xattr.h>.
Result<Closing> closing_of(const std::filesystem::path& store) {
  struct stat status {};
  if (stat(store.c_str(), &status) != 0) return system_error("stat", store, errno);
  P2P_ASSIGN(const std::string acl, read_acl(AT_FDCWD, ".", store / "."));

  mode_t allowed = S_IRWXU | (is_private_or_service_group(status.st_gid) ? S_IRWXG : 0);
  mode_t of_group = 0, of_strangers = 0;
  posix_acl_xattr_entry entry{};
  for (std::size_t at = sizeof(posix_acl_xattr_header); at + sizeof entry <= acl.size();
       at += sizeof entry) {
    std::memcpy(&entry, acl.data() + at, sizeof entry);
    const unsigned tag = le16toh(entry.e_tag), id = le32toh(entry.e_id);
    const mode_t bits = mode_t{le16toh(entry.e_perm)} << 3;
    if (tag == ACL_GROUP_OBJ) of_group = bits;
    if (tag == ACL_USER && id != geteuid() && id != status.st_uid) of_strangers |= bits;
    if (tag == ACL_GROUP && !is_private_or_service_group(id)) of_strangers |= bits;
  }

  // Once the ACL is gone, the mask applies to the group, which may have had less.
  const bool removes_acl = (status.st_mode & allowed & of_strangers) != 0;
  if (removes_acl) allowed &= S_IRWXU | of_group;
  // The service's sandbox refuses any mode with the setgid bit, so that goes too.
  return Closing{status.st_mode & (allowed | S_ISVTX),
                 (status.st_mode & ACCESSPERMS & ~allowed) != 0, removes_acl};
}

std::string subfolder_flag(const std::filesystem::path& store) {
  return "--store " + shell_word((store / "p2p").string());
}

}  // namespace

Status check_may_close(const std::filesystem::path& store,
                       const std::vector<std::filesystem::path>& own) {
  // The next steps create a missing folder, and report an unusable one.
  if (const auto closing = closing_of(store); !closing || !closing->is_needed()) return {};

  if (is_folder_of_all_users(store))
    return usage_error("other users need ", store.string(),
                       ", but must not read the store; pass a folder of its own, like ",
                       subfolder_flag(store));

  // The service is not restarted after a usage error.
  const Status checked = check_can_become_store(store, own);
  if (checked || checked.error().code != ErrorCode::kExists) return checked;
  return usage_error(checked.error().message);
}

Status close_store(const std::filesystem::path& store) {
  // A default ACL would take the place of the umask for new contents. It opens nothing by itself,
  // so a folder of another owner may keep it.
  for (const std::filesystem::path& folder : {store, store / "contents"})
    removexattr(folder.c_str(), "system.posix_acl_default");

  P2P_ASSIGN(const Closing closing, closing_of(store));
  if (!closing.is_needed()) return {};

  if (chmod(store.c_str(), closing.mode) != 0 ||
      (closing.removes_acl && removexattr(store.c_str(), kAccessAcl) != 0))
    return usage_error(Cause::kPermissionDenied,
                       system_error("keep other users out of the store", store, errno).message,
                       "; run `sudo chown ", geteuid(), " ", shell_word(store.string()),
                       "`, or pass a new folder, like ", subfolder_flag(store));
  net::log_info("closed the store ", store.string(), " to other users");
  return {};
}

}  // namespace p2p::cli
