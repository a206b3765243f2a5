// FolderCursor: opens folders beneath a root without following a symlink, and keeps the last one
// open, which suits paths in sorted order.
#pragma once

#include <fcntl.h>

#include <cerrno>
#include <string>
#include <string_view>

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

}  // namespace p2p
