#include "os/private_file.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstdint>
#include <cstdio>

#include "absl/strings/str_cat.h"

namespace p2p {
namespace {

constexpr std::size_t kReadBytes = 16 * 1024;

std::filesystem::path folder_of(const std::filesystem::path& path) {
  return path.has_parent_path() ? path.parent_path() : std::filesystem::path(".");
}

// A new name is on disk when its folder is.
Status sync_folder(const std::filesystem::path& folder) {
  const Fd opened(open(folder.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  // Who may write to it but not read it can do no more.
  if (!opened) return errno == EACCES ? Status() : system_error("open the folder", folder, errno);
  // Some file systems cannot (EINVAL), and have no need to.
  if (fsync(opened.get()) != 0 && errno != EINVAL && errno != ENOSYS)
    return system_error("sync", folder, errno);
  return {};
}

// `replaced` hands its group and its permissions on where it is not null: a service may read the
// file by them.
Status fill(int file, const std::filesystem::path& path, const std::string& text,
            const struct stat* replaced) {
  if (replaced && (fchown(file, static_cast<uid_t>(-1), replaced->st_gid) != 0 ||
                   fchmod(file, replaced->st_mode & 0777) != 0))
    return system_error("give its group and its permissions to", path, errno);
  P2P_TRY(write_all(file, text.data(), text.size(), 0, path));
  return sync_fd(file, path);
}

}  // namespace

Status write_private_file(const std::filesystem::path& path, const std::string& text,
                          Replace replace) {
  // Two threads may write the same file at once: the last to rename its own is the one that stays.
  static std::atomic<std::uint64_t> count = 0;
  const std::filesystem::path temporary =
      path.string() + absl::StrCat(".", getpid(), "-", count++, ".new");
  const int file =
      open(temporary.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
  if (file < 0) return system_error("write", temporary, errno);
  struct stat old {};
  const bool keeps = replace == Replace::kKeepingPermissions && stat(path.c_str(), &old) == 0;
  const Status filled = fill(file, temporary, text, keeps ? &old : nullptr);
  close(file);
  if (!filled) {
    unlink(temporary.c_str());
    return filled;
  }
  // link() refuses to replace what is there; rename() does not ask.
  const int placed = replace == Replace::kNo ? link(temporary.c_str(), path.c_str())
                                             : rename(temporary.c_str(), path.c_str());
  const int failure = errno;
  if (replace == Replace::kNo || placed != 0) unlink(temporary.c_str());
  if (placed == 0) return sync_folder(folder_of(path));
  if (failure == EEXIST)
    return Error{ErrorCode::kExists, absl::StrCat(path.string(), " is there already")};
  return system_error("write", path, failure);
}

Result<std::string> read_whole_file(const std::filesystem::path& path, std::uint64_t max_bytes) {
  // O_NONBLOCK: opening a FIFO must not wait for its other end.
  const Fd file(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY));
  if (!file) return system_error("read", path, errno);
  // To its end, and not as long as it says to be: files in /proc say nothing.
  std::string text;
  for (std::size_t held = 0;;) {
    text.resize(held + kReadBytes);
    const ssize_t count = read(file.get(), text.data() + held, kReadBytes);
    if (count < 0 && errno == EINTR) continue;
    if (count < 0) return system_error("read", path, errno);
    held += static_cast<std::size_t>(count);
    text.resize(held);
    if (held > max_bytes)
      return Error{ErrorCode::kMalformed, path.string() + " is larger than it can be"};
    if (count == 0) return text;
  }
}

Status make_folder(const std::filesystem::path& path, mode_t mode) {
  if (mkdir(path.c_str(), mode) == 0) return sync_folder(folder_of(path));
  if (errno != EEXIST) return system_error("make the folder", path, errno);
  return {};
}

Result<Fd> lock_file(const std::filesystem::path& path) {
  Fd file(::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600));
  if (!file) return system_error("open", path, errno);
  if (flock(file.get(), LOCK_EX | LOCK_NB) == 0) return file;
  if (errno == EWOULDBLOCK)
    return Error{ErrorCode::kExists, path.string() + " is locked by another process"};
  return system_error("lock", path, errno);
}

Result<std::optional<Bytes>> read_small_file(const Fd& folder, const std::string& name,
                                             std::size_t max_bytes,
                                             const std::filesystem::path& shown) {
  const Opened file = try_open_beneath(folder.get(), name, O_RDONLY, 0);
  if (is_missing_or_other(file.error_number)) return std::optional<Bytes>();
  if (!file.fd) return open_error(shown / name, file.error_number);
  if (static_cast<std::uint64_t>(file.status.st_size) > max_bytes) return std::optional<Bytes>();
  Bytes bytes(static_cast<std::size_t>(file.status.st_size));
  P2P_TRY(read_all(file.fd.get(), bytes.data(), bytes.size(), 0, shown / name));
  return std::optional<Bytes>(std::move(bytes));
}

Status replace_small_file(const Fd& folder, const std::string& name, ByteView bytes,
                          const std::filesystem::path& shown) {
  const std::string temporary = name + ".new";
  P2P_TRY(remove_tree_at(folder.get(), temporary, shown));
  {
    P2P_ASSIGN(const Fd file,
               open_beneath(folder.get(), temporary, O_WRONLY | O_CREAT | O_EXCL, 0600, shown));
    P2P_TRY(write_all(file.get(), bytes.data(), bytes.size(), 0, shown / temporary));
    P2P_TRY(sync_fd(file.get(), shown / temporary));
  }
  if (renameat(folder.get(), temporary.c_str(), folder.get(), name.c_str()) != 0)
    return system_error("replace", shown / name, errno);
  return sync_fd(folder.get(), shown);
}

}  // namespace p2p
