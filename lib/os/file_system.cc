#include "os/file_system.h"

#include <sys/vfs.h>

#include <algorithm>
#include <cstdint>

namespace p2p {
namespace {

struct KnownType {
  std::uint32_t magic;  // f_type of statfs(2)
  FileSystem traits;
};

constexpr auto kOnHost = FileSystem::Reach::kLocal, kOnNetwork = FileSystem::Reach::kNetwork;

// For the placeholders, see fs/nfs/unlink.c of Linux, and lib/fuse.c of libfuse.
constexpr KnownType kKnownTypes[] = {
    {0xef53, {kOnHost}},                                         // ext4
    {0x58465342, {kOnHost}},                                     // XFS
    {0x9123683e, {kOnHost}},                                     // Btrfs
    {0x2fc12fc1, {kOnHost}},                                     // ZFS
    {0x1021994, {kOnHost}},                                      // tmpfs
    {0x794c7630, {.reach = kOnHost, .has_lower_layers = true}},  // overlayfs

    {0xc36400, {kOnNetwork}},                                          // CephFS
    {0x47504653, {kOnNetwork}},                                        // GPFS
    {0xbd00bd0, {.reach = kOnNetwork, .keeps_whole_seconds = true}},   // Lustre
    {0x19830326, {.reach = kOnNetwork, .keeps_whole_seconds = true}},  // BeeGFS

    {0x6969, {.reach = kOnNetwork, .placeholder_prefix = ".nfs", .placeholder_digits = 24}},
    {0x65735546, {.placeholder_prefix = ".fuse_hidden", .placeholder_digits = 16}},
};

FileSystem traits_of(const struct statfs& status) {
  for (const auto& [magic, traits] : kKnownTypes)
    if (magic == static_cast<std::uint32_t>(status.f_type)) return traits;
  return {};
}

}  // namespace

FileSystem FileSystem::at(const std::filesystem::path& path) {
  struct statfs status {};
  return statfs(path.c_str(), &status) == 0 ? traits_of(status) : FileSystem();
}

FileSystem FileSystem::of(int fd) {
  struct statfs status {};
  return fstatfs(fd, &status) == 0 ? traits_of(status) : FileSystem();
}

bool FileSystem::is_placeholder_name(std::string_view name) const {
  const std::size_t start = placeholder_prefix.size();
  if (start == 0 || name.size() != start + placeholder_digits) return false;
  return name.starts_with(placeholder_prefix) &&
         name.find_first_not_of("0123456789abcdef", start) == std::string_view::npos;
}

bool FileSystem::may_be_placeholder_name(std::string_view name) {
  return std::ranges::any_of(
      kKnownTypes, [&](const KnownType& each) { return each.traits.is_placeholder_name(name); });
}

}  // namespace p2p
