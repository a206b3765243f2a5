// FileSystem: what p2p knows about a file system by its type, and what it has found by trying.
#pragma once

#include <cstddef>
#include <filesystem>
#include <string_view>

namespace p2p {

struct FileSystem {
  enum class Reach {
    kLocal,
    kNetwork,  // its locks may count on only one host, as on GPFS and BeeGFS
    kUnknown,  // such as sshfs, which may also keep no ctime, and invent inode numbers
  };

  // The type is unknown if statfs(2) fails.
  static FileSystem at(const std::filesystem::path& path);
  static FileSystem of(int fd);

  bool is_local() const { return reach == Reach::kLocal; }
  bool is_unknown() const { return reach == Reach::kUnknown; }
  // Whether it gives this name to a deleted file that is still open.
  bool is_placeholder_name(std::string_view name) const;
  // The same for any type, which needs no system call.
  static bool may_be_placeholder_name(std::string_view name);

  // ---- by its type ----
  Reach reach = Reach::kUnknown;
  bool keeps_whole_seconds = false;
  bool has_lower_layers = false;  // whose folders cannot be renamed
  std::string_view placeholder_prefix = {};
  std::size_t placeholder_digits = 0;

  // ---- found by trying ----
  bool lacks_xattrs = false, lacks_modes = false;
  bool follows_symlinks = false;  // it would change the metadata of their targets
};

}  // namespace p2p
