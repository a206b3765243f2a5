// The size and the free space of a file system.
#pragma once

#include <cstdint>
#include <filesystem>
#include <optional>

namespace p2p {

struct DiskSpace {
  std::uint64_t device = 0;
  std::uint64_t total_bytes = 0;
  std::uint64_t free_bytes = 0;                             // for unprivileged users
  std::optional<std::uint64_t> free_inodes = std::nullopt;  // if their number is fixed
};

// Nothing if the path is missing, or its file system reports no size.
std::optional<DiskSpace> disk_space_at(const std::filesystem::path& path);

// What the tree takes of the disk: its files may have holes. As far as it can be read.
std::uint64_t disk_bytes_of(const std::filesystem::path& tree);

// Tells the local file systems of all running machines apart, also those of clones. Any other
// file system may show the files of another, and has the id kSharedDisk.
inline constexpr const char* kSharedDisk = "shared";
std::string disk_id(const std::filesystem::path& path);
// Whether two such ids have the same device number, but other boot ids.
bool differ_only_in_boot(const std::string& disk, const std::string& other);
// A real path with its mount point replaced by the device or export, and the folder mounted there.
std::string backing_path(const std::filesystem::path& path);

}  // namespace p2p
