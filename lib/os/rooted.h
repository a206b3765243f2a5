// Rooted file access: every open is beneath a folder's descriptor and follows no symlink, whoever
// plants one, at any moment. Errors name the path and what to do.
#pragma once

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/types.h>

#include <cstdint>
#include <filesystem>
#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "base/result.h"

namespace p2p {

// Owns a file descriptor.
class Fd {
 public:
  Fd() = default;
  explicit Fd(int fd) : fd_(fd) {}
  Fd(Fd&& other) noexcept : fd_(std::exchange(other.fd_, -1)) {}
  Fd& operator=(Fd&& other) noexcept {
    std::swap(fd_, other.fd_);
    return *this;
  }
  ~Fd();
  int get() const { return fd_; }
  // The caller closes it.
  int release() { return std::exchange(fd_, -1); }
  explicit operator bool() const { return fd_ >= 0; }

 private:
  int fd_ = -1;
};

// An Error for errno, "cannot WHAT PATH: REASON", kDiskFull where there is no space.
Error system_error(const std::string& what, const std::filesystem::path& path, int error_number);

// A second descriptor for the same folder.
Result<Fd> duplicate(const Fd& fd, const std::filesystem::path& shown);

// What came of an open; errors as numbers, for callers that must tell them apart.
struct Opened {
  Fd fd;
  int error_number = 0;
  struct stat status {};
};

// Opens `path`, a relative path of plain components, beneath the folder. Only regular files (or,
// with O_DIRECTORY, folders) are opened; a FIFO or device is refused without hanging, as ENXIO.
// For writing, a file with a second name (a hard link) is refused as EMLINK: what the other name
// stands for is not known.
Opened try_open_beneath(int folder, const std::string& path, int flags, mode_t mode);

// The exception: opens a regular file for reading through any symlinks, for a user who asked for
// it.
Opened try_open_following(int folder, const std::string& path);

// Empty only if the path is known not to exist: it is missing, something other than a folder is on
// its way, or the file system allows no such name. Any other failure of stat() is an Error.
using FileStatus = std::optional<struct stat>;

// As fstatat(2). `shown` is the folder's name in errors.
Result<FileStatus> stat_at(int folder, const std::string& path, const std::filesystem::path& shown,
                           int flags = AT_SYMLINK_NOFOLLOW);

// Looks at files beneath a folder, with no symlink followed. In sorted order it is quickest: the
// folder that held the last file stays open.
class Looker {
 public:
  Looker(int folder, std::filesystem::path shown) : root_(folder), shown_(std::move(shown)) {}
  Result<FileStatus> look(const std::string& path);
  // Opens it for reading, with these further flags, or sets errno. It may be no regular file.
  Fd open(const std::string& path, int flags = 0);

 private:
  // The folder that has the path, or -1 with errno set, and the path's name in it.
  std::pair<int, const char*> locate(const std::string& path);

  int root_;
  std::filesystem::path shown_;
  std::string parent_path_;
  Fd parent_;
};

// No such file, or something else in its place: a folder, a symlink (there or on the way), a FIFO.
bool is_missing_or_other(int error_number);

// The same with its error in words. `shown` is the folder's name in errors.
Result<Fd> open_beneath(int folder, const std::string& path, int flags, mode_t mode,
                        const std::filesystem::path& shown);
Error open_error(const std::filesystem::path& path, int error_number);

// Makes the folders that lead to `path` and are missing; with `itself` also path.
Status make_folders_beneath(int folder, const std::string& path, bool itself,
                            const std::filesystem::path& shown);

// Removes the entry and all below it, however deep; symlinks are removed, never followed. Nothing
// there is fine. What cannot be removed is left, with all that leads to it, and the first such is
// the error.
Status remove_tree_at(int folder, const std::string& name, const std::filesystem::path& shown);
// Takes the name of a file beneath the folder away; the file stays where it has another.
Status unlink_beneath(int folder, const std::string& path, const std::filesystem::path& shown);
// As remove_tree_at() for all that is in a folder, but not the folder. Tells how much each file
// that has gone took of the disk.
using OnFreed = std::function<void(std::uint64_t bytes)>;
Status empty_folder(const Fd& folder, const std::filesystem::path& shown,
                    const OnFreed& on_freed = nullptr);

// Writes or reads all of it: 0, or an error number; reading past the end is kTooShort.
inline constexpr int kTooShort = -1;
int try_write_all(int fd, const void* data, std::size_t bytes, off_t offset);
int try_read_all(int fd, void* data, std::size_t bytes, off_t offset);
// The same with errors in words.
Status write_all(int fd, const void* data, std::size_t bytes, off_t offset,
                 const std::filesystem::path& shown);
Status read_all(int fd, void* data, std::size_t bytes, off_t offset,
                const std::filesystem::path& shown);

Error read_error(int error_number, const std::filesystem::path& shown);

// The file system lacks the call, or refuses it to everyone, as SMB shares and FUSE mounts may.
bool is_refused_by_file_system(int error_number);

// A file system that has no such call keeps its own promises, and counts as synced.
Status sync_file_system(int fd, const std::filesystem::path& shown);
Status sync_fd(int fd, const std::filesystem::path& shown);

}  // namespace p2p
