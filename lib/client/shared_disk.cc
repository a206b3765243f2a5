#include "client/shared_disk.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <fstream>

#include "engine/seed/seed.h"
#include "os/disk_space.h"
#include "os/mounts.h"
#include "os/reflink.h"

namespace p2p::client {
namespace {

// The target itself if it is a folder, since it may be a mount point.
std::filesystem::path nearest_folder(const engine::Target& target) {
  std::error_code ignored;
  auto path = std::filesystem::absolute(target.output.value_or("."), ignored);
  while (path.has_relative_path() && !std::filesystem::is_directory(path, ignored))
    path = path.parent_path();
  return path;
}

// See EPERM and EXDEV in link(2).
bool may_link(const std::filesystem::path& agent_store, const std::filesystem::path& folder) {
  std::error_code ignored;
  if (mount_of(std::filesystem::canonical(agent_store, ignored)) !=
      mount_of(std::filesystem::canonical(folder, ignored)))
    return false;

  struct stat store {};
  const bool owns_store = stat(agent_store.c_str(), &store) == 0 && store.st_uid == geteuid();
  return owns_store || geteuid() == 0 ||
         std::ifstream("/proc/sys/fs/protected_hardlinks").get() == '0';
}

// umask(2) cannot read it without changing it for the other threads.
bool is_umask_open() {
  std::ifstream status("/proc/self/status");
  std::string key;
  while (status >> key && key != "Umask:") continue;
  mode_t mask = 0;
  return status >> std::oct >> mask && (mask & (S_IROTH | S_IXOTH)) == 0;
}

}  // namespace

// Compares sizes, since the subvolumes of one file system have different devices.
bool may_clone(const std::filesystem::path& agent_store, const std::filesystem::path& folder) {
  struct statfs ours {
  }, theirs{};
  if (statfs(folder.c_str(), &ours) != 0 || statfs(agent_store.c_str(), &theirs) != 0 ||
      ours.f_type != theirs.f_type || ours.f_blocks != theirs.f_blocks)
    return false;
  const Fd from(open(folder.c_str(), O_TMPFILE | O_RDWR | O_CLOEXEC, 0600)),
      to(open(folder.c_str(), O_TMPFILE | O_RDWR | O_CLOEXEC, 0600));
  return !from || !to || reflink(from.get(), to.get()) || errno != EOPNOTSUPP;
}

bool may_share_disk(const std::filesystem::path& agent_store, const engine::Target& target) {
  const auto disk = disk_space_at(nearest_folder(target)), store = disk_space_at(agent_store);
  return disk && (!store || store->device == disk->device);
}

std::optional<engine::PlannedCopy> plan_copy(const std::filesystem::path& agent_store,
                                             const engine::Target& target) {
  const std::filesystem::path folder = nearest_folder(target);
  const auto disk = disk_space_at(folder);
  if (!disk || !may_share_disk(agent_store, target)) return std::nullopt;

  const bool can_read_store = access(agent_store.c_str(), X_OK) == 0;
  if (target.copy == CopyMode::kCopy || !can_read_store) return engine::PlannedCopy{disk->device};
  if (target.copy != CopyMode::kAuto || may_clone(agent_store, folder)) return std::nullopt;
  return engine::PlannedCopy{disk->device,
                             !target.placement.allocates && may_link(agent_store, folder)};
}

std::optional<engine::TargetOffer> offer_target(const std::filesystem::path& agent_store,
                                                const engine::Target& target) {
  const Placement& placement = target.placement;
  if (target.copy != CopyMode::kAuto || placement.is_release || !placement.skipped.empty())
    return std::nullopt;

  const std::filesystem::path folder = nearest_folder(target);
  const bool may_read_store = access(agent_store.c_str(), X_OK) == 0;
  return engine::TargetOffer{folder, engine::identity_of({folder}), geteuid(), is_umask_open(),
                             may_read_store && may_clone(agent_store, folder)};
}

}  // namespace p2p::client
