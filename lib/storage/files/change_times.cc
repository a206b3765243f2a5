#include "storage/files/change_times.h"

#include <fcntl.h>
#include <sys/statvfs.h>

#include <algorithm>
#include <chrono>

#include "os/file_system.h"
#include "os/mounts.h"

namespace p2p {
namespace {

// The root of an overlay has the attributes of its upper layer. Nothing if it has none, or if the
// time is unknown.
std::optional<std::int64_t> upper_layer_created_ns(const std::filesystem::path& path) {
  struct statvfs mount {};
  if (statvfs(path.c_str(), &mount) != 0 || (mount.f_flag & ST_RDONLY) != 0) return std::nullopt;

  std::error_code failure;
  const std::filesystem::path real = std::filesystem::canonical(path, failure);
  struct statx root {};
  if (failure || statx(AT_FDCWD, mount_of(real).c_str(), 0, STATX_BTIME, &root) != 0)
    return std::nullopt;
  if ((root.stx_mask & STATX_BTIME) == 0) return std::nullopt;
  return std::chrono::nanoseconds(std::chrono::seconds(root.stx_btime.tv_sec)).count() +
         root.stx_btime.tv_nsec;
}

}  // namespace

LowerLayers LowerLayers::at(const std::filesystem::path& path) {
  LowerLayers layers;
  if (FileSystem::at(path).has_lower_layers)
    layers.upper_created_ns_ = upper_layer_created_ns(path).value_or(INT64_MAX);
  return layers;
}

bool LowerLayers::may_contain(const FileStamp& file) const {
  return upper_created_ns_ &&
         (file.ctime_ns < *upper_created_ns_ || file.clock_step() > std::chrono::seconds(0));
}

void ChangeTimes::add(const struct stat& file, const std::string& path) {
  const auto [device, is_new] = devices_.try_emplace(file.st_dev);
  if (is_new) {
    device->second = LowerLayers::at(path);
    purpose_ = std::max(purpose_, FileEvidence::skip_hash_at(path));
  }

  if (device->second.may_contain(stamp_of(file))) lower_inodes_.insert(file.st_ino);
}

}  // namespace p2p
