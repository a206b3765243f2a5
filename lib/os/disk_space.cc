#include "os/disk_space.h"

#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/vfs.h>

#include <algorithm>
#include <array>
#include <fstream>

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

bool is_on_network(const std::filesystem::path& folder) {
  // NFS, CephFS, Lustre, GPFS and BeeGFS.
  constexpr std::array kTypes = {0x6969, 0xc36400, 0xbd00bd0, 0x47504653, 0x19830326};
  struct statfs status {};
  return statfs(folder.c_str(), &status) == 0 && std::ranges::count(kTypes, status.f_type) > 0;
}

std::string disk_id(const std::filesystem::path& path) {
  if (is_on_network(path)) return "network";
  std::string boot;
  std::getline(std::ifstream("/proc/sys/kernel/random/boot_id"), boot);
  return boot + " " + std::to_string(disk_space_at(path).value_or(DiskSpace()).device);
}

}  // namespace p2p
