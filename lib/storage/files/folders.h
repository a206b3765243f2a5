// Finds, opens and lists folders.
#pragma once

#include <dirent.h>
#include <fcntl.h>

#include <cerrno>
#include <cstddef>
#include <filesystem>
#include <string>
#include <string_view>
#include <vector>

#include "os/rooted.h"

namespace p2p {

// "a/b" and "c" of "a/b/c". The root is "".
inline std::string_view folder_part(std::string_view path) {
  const std::size_t slash = path.rfind('/');
  return path.substr(0, slash == std::string_view::npos ? 0 : slash);
}
inline std::string name_part(std::string_view path) {
  return std::string(path.substr(path.rfind('/') + 1));
}

// The absolute path, with all symlinks resolved.
Result<std::filesystem::path> real_path(const std::filesystem::path& path);

// Follows symlinks. After a failure the descriptor is closed, and errno is set.
inline Fd open_folder(const std::filesystem::path& path) {
  return Fd(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
}

// Opens folders beneath a root without following a symlink, and keeps the last one open, which
// suits paths in sorted order.
class FolderCursor {
 public:
  explicit FolderCursor(int root) : root_(root) {}

  // A descriptor that is valid until the next call, or -1 with errno set.
  int open(std::string_view folder) {
    if (folder.empty()) return root_;
    if (!open_.fd || path_ != folder) {
      path_ = folder;
      open_ = try_open_beneath(root_, path_, O_RDONLY | O_DIRECTORY, 0);
    }
    errno = open_.error_number;
    return open_.fd.get();
  }

 private:
  int root_;
  std::string path_;
  Opened open_;
};

// As renameat(), but fails with EEXIST if the new name is taken.
int rename_without_replacing(int from, const char* old_name, int to, const char* new_name);

struct Listed {
  std::string name;
  unsigned char type = DT_UNKNOWN;  // some file systems tell none
};

// The names in a folder but "." and "..", sorted. Stops once it has more than `most`.
Result<std::vector<Listed>> list_folder(const Fd& folder, const std::filesystem::path& shown,
                                        std::size_t most = SIZE_MAX);

}  // namespace p2p
