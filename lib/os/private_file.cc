#include "os/private_file.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <fstream>
#include <utility>

#include "os/atomic_file.h"

namespace p2p {
namespace {

constexpr std::size_t kReadBytes = 16 * 1024;

}  // namespace

Status write_private_file(const std::filesystem::path& path, const std::string& text,
                          Replace replace) {
  WriteOptions options{.replace = replace != Replace::kNo};
  // A service may depend on the group and the permissions to read the file.
  struct stat old {};
  if (replace == Replace::kKeepingPermissions && stat(path.c_str(), &old) == 0) {
    options.mode = old.st_mode & 0777;
    options.group = old.st_gid;
  }
  return write_file_atomically(path, text, options);
}

Result<std::string> read_whole_file(const std::filesystem::path& path, std::uint64_t max_bytes) {
  // O_NONBLOCK: opening a FIFO must not wait for its other end.
  const Fd file(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY));
  if (!file) return system_error("read", path, errno);
  // To its end, and not as long as it says to be: files in /proc say nothing.
  std::string text;
  if (struct stat status{}; fstat(file.get(), &status) == 0)
    text.reserve(std::min(static_cast<std::uint64_t>(status.st_size), max_bytes) + kReadBytes);
  for (std::size_t held = 0;;) {
    text.resize(held + kReadBytes);
    const ssize_t count = read(file.get(), text.data() + held, kReadBytes);
    if (count < 0 && errno == EINTR) continue;
    if (count < 0) return system_error("read", path, errno);
    held += static_cast<std::size_t>(count);
    text.resize(held);
    if (held > max_bytes) return malformed_error(path.string() + " is too large");
    if (count == 0) return text;
  }
}

Result<std::string> read_file_start(const std::string& path, std::size_t bytes) {
  std::string text(bytes, '\0');
  std::ifstream file(path, std::ios::binary);
  if (file) file.read(text.data(), std::ssize(text));
  // A file that is read in part would leave out what stands further down: a tracker's key.
  if (!file.is_open() || file.bad())
    return usage_error(cause_of_errno(errno), "cannot read " + path + ": " + std::strerror(errno));
  text.resize(static_cast<std::size_t>(file.gcount()));
  return text;
}

Status make_folder(const std::filesystem::path& path, mode_t mode) {
  if (mkdir(path.c_str(), mode) == 0) return sync_parent_folder(path);
  if (errno != EEXIST) return system_error("create the folder", path, errno);
  return {};
}

int try_lock(const Fd& file, Fd& stand_in) {
  if (flock(file.get(), LOCK_EX | LOCK_NB) == 0) return 0;

  const bool is_unsupported =
      errno == ENOLCK || errno == EINVAL || errno == ENOSYS || errno == EOPNOTSUPP;
  struct stat status {};
  if (!is_unsupported || fstat(file.get(), &status) != 0) return errno;

  // The name of an abstract socket is released when its process dies (unix(7)).
  sockaddr_un address{AF_UNIX, {}};
  const std::string name =
      "p2p-lock-" + std::to_string(status.st_dev) + "-" + std::to_string(status.st_ino);
  name.copy(address.sun_path + 1, name.size());
  stand_in = Fd(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (stand_in &&
      bind(stand_in.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0)
    return 0;
  return errno == EADDRINUSE ? EWOULDBLOCK : errno;
}

Result<Fd> lock_file(const std::filesystem::path& path) {
  Fd file(::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600));
  if (!file) return system_error("open", path, errno);
  Fd stand_in;
  const int failure = try_lock(file, stand_in);
  if (failure == 0) return std::move(stand_in ? stand_in : file);
  if (failure == EWOULDBLOCK)
    return exists_error(Cause::kInUse, path.string() + " is locked by another process");
  return system_error("lock", path, failure);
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
  P2P_ASSIGN(Fd copy, duplicate(folder, shown));
  P2P_ASSIGN(StagedFile staged, StagedFile::write_at(std::move(copy), shown / name, text_of(bytes),
                                                     {.single_writer = true}));
  return staged.commit();
}

}  // namespace p2p
