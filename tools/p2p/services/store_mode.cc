#include "tools/p2p/services/store_mode.h"

#include <grp.h>
#include <pwd.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <string>

#include "base/shell_word.h"
#include "net/log.h"
#include "os/private_file.h"
#include "tools/p2p/host_setup.h"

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

}  // namespace

Status close_store(const std::filesystem::path& store) {
  struct stat status {};
  if (stat(store.c_str(), &status) != 0) return system_error("stat", store, errno);
  const mode_t excess = S_IRWXO | (is_private_or_service_group(status.st_gid) ? 0 : S_IRWXG);
  if ((status.st_mode & excess) == 0) return {};

  const std::string subfolder = "--store " + shell_word((store / "p2p").string());
  if (is_folder_of_all_users(store))
    return usage_error("other users need ", store.string(),
                       ", but must not read the store; pass a folder of its own, like ", subfolder);

  if (chmod(store.c_str(), status.st_mode & ALLPERMS & ~excess) != 0)
    return usage_error(Cause::kPermissionDenied,
                       system_error("keep other users out of the store", store, errno).message,
                       "; run `sudo chown ", geteuid(), " ", shell_word(store.string()),
                       "`, or pass a new folder, like ", subfolder);
  net::log_info("closed the store ", store.string(), " to other users");
  return {};
}

}  // namespace p2p::cli
