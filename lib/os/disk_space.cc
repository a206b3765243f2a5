#include "os/disk_space.h"

#include <sys/stat.h>
#include <sys/statvfs.h>

#include <fstream>

#include "absl/strings/escaping.h"
#include "absl/strings/str_split.h"
#include "os/file_system.h"
#include "os/mounts.h"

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

std::uint64_t disk_bytes_of(const std::filesystem::path& tree) {
  std::uint64_t bytes = 0;
  std::error_code failure;
  for (std::filesystem::recursive_directory_iterator each(tree, failure), end;
       !failure && each != end; each.increment(failure)) {
    struct stat status {};
    if (lstat(each->path().c_str(), &status) == 0 && S_ISREG(status.st_mode))
      bytes += static_cast<std::uint64_t>(status.st_blocks) * S_BLKSIZE;
  }
  return bytes;
}

std::string disk_id(const std::filesystem::path& path) {
  struct stat status {};
  std::string boot;
  if (!std::getline(std::ifstream("/proc/sys/kernel/random/boot_id"), boot) ||
      !FileSystem::at(path).is_local() || stat(path.c_str(), &status) != 0)
    return kSharedDisk;
  return boot + " " + std::to_string(status.st_dev);
}

bool differ_only_in_boot(const std::string& disk, const std::string& other) {
  const std::size_t space = disk.find(' ');
  return disk != other && space != disk.npos && other.ends_with(disk.substr(space));
}

std::string backing_path(const std::filesystem::path& path) {
  std::string mount = mount_of(path), backing = mount;
  std::ifstream table("/proc/self/mountinfo");
  // "ID PARENT DEVICE FOLDER POINT ... SOURCE OPTIONS" (proc(5)). A later mount hides an earlier.
  for (std::string line, point; std::getline(table, line);)
    if (const std::vector<std::string> fields = absl::StrSplit(line, ' ');
        fields.size() > 4 && absl::CUnescape(fields[4], &point) && point == mount)
      absl::CUnescape(fields[fields.size() - 2] + fields[3], &backing);
  return path == mount ? backing : (backing / path.lexically_relative(mount)).string();
}

}  // namespace p2p
