#include "storage/files/folders.h"

#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <memory>
#include <utility>

namespace p2p {

Result<std::filesystem::path> real_path(const std::filesystem::path& path) {
  std::error_code failure;
  std::filesystem::path real = std::filesystem::canonical(path, failure);
  if (failure) return system_error("find", path, failure.value());
  return real;
}

int rename_without_replacing(int from, const char* old_name, int to, const char* new_name) {
  if (renameat2(from, old_name, to, new_name, RENAME_NOREPLACE) == 0) return 0;
  if (errno != EINVAL && errno != ENOSYS && errno != EOPNOTSUPP) return -1;
  // A file system without this flag.
  struct stat status {};
  if (fstatat(to, new_name, &status, AT_SYMLINK_NOFOLLOW) == 0) errno = EEXIST;
  return errno == ENOENT ? renameat(from, old_name, to, new_name) : -1;
}

Result<std::vector<Listed>> list_folder(const Fd& folder, const std::filesystem::path& shown,
                                        std::size_t most) {
  // sshfs cannot rewind a listing, and would show an empty folder the second time.
  Fd copy(openat(folder.get(), ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!copy && errno != EACCES) return system_error("list the folder", shown, errno);
  if (!copy) P2P_SET(copy, duplicate(folder, shown));
  const std::unique_ptr<DIR, int (*)(DIR*)> listing(fdopendir(copy.get()), closedir);
  if (!listing) return system_error("list the folder", shown, errno);
  copy.release();
  rewinddir(listing.get());  // a duplicate shares its position
  std::vector<Listed> names;
  while (names.size() <= most) {
    errno = 0;
    const dirent* const entry = readdir(listing.get());
    if (entry == nullptr && errno != 0) return system_error("list the folder", shown, errno);
    if (entry == nullptr) break;
    std::string name = entry->d_name;
    if (name != "." && name != "..") names.push_back({std::move(name), entry->d_type});
  }
  std::ranges::sort(names, {}, &Listed::name);
  return names;
}

}  // namespace p2p
