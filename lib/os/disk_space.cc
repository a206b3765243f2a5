#include "os/disk_space.h"

#include <sys/stat.h>
#include <sys/statvfs.h>

namespace p2p {

std::optional<DiskSpace> disk_space_at(const std::filesystem::path& path) {
  struct stat status {};
  struct statvfs space {};
  if (stat(path.c_str(), &status) != 0 || statvfs(path.c_str(), &space) != 0 || space.f_blocks == 0)
    return std::nullopt;
  return DiskSpace{status.st_dev, std::uint64_t{space.f_blocks} * space.f_frsize,
                   std::uint64_t{space.f_bavail} * space.f_frsize,
                   space.f_files > 0 ? std::optional<std::uint64_t>(space.f_favail) : std::nullopt};
}

}  // namespace p2p
