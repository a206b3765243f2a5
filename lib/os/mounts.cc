#include "os/mounts.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdio>
#include <mutex>

#include "absl/strings/str_cat.h"
#include "base/text.h"
#include "os/private_file.h"
#include "os/rooted.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

// As many as the kernel follows.
constexpr int kMaxSymlinks = 40;
// "36 35 98:0 /mnt1 /mnt2 rw,noatime ...": the mount point is the fifth field.
constexpr int kFieldsBefore = 4;

// A blank, tab, line feed or backslash is written as a backslash and three octal digits.
std::string unescaped(std::string_view text) {
  const auto digit = [](char c) { return c >= '0' && c <= '7'; };
  std::string plain;
  for (std::size_t i = 0; i < text.size(); ++i) {
    const std::string_view code = text.substr(i, 4);
    if (code.size() == 4 && code[0] == '\\' && digit(code[1]) && digit(code[2]) && digit(code[3])) {
      plain += static_cast<char>((code[1] - '0') * 64 + (code[2] - '0') * 8 + (code[3] - '0'));
      i += 3;
    } else {
      plain += text[i];
    }
  }
  return plain;
}

class Table {
 public:
  MountPoint find(std::string_view absolute) {
    const std::lock_guard lock(mutex_);
    if (has_changed()) read();
    for (std::string_view at = absolute; at.size() > 1;) {
      if (mounts_.contains(at)) return MountPoint(at);
      const std::size_t slash = at.rfind('/');
      if (slash == std::string_view::npos) break;
      at = at.substr(0, slash);
    }
    return "/";
  }

 private:
  // The kernel tells it once of each change, beginning with the first look.
  bool has_changed() {
    if (!file_) {
      file_ = Fd(::open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC));
      return static_cast<bool>(file_);
    }
    pollfd look{file_.get(), POLLPRI, 0};
    return poll(&look, 1, 0) == 1 && (look.revents & (POLLPRI | POLLERR)) != 0;
  }

  void read() {
    std::string text;
    std::array<char, 16 * 1024> part;
    for (;;) {
      const ssize_t count =
          pread(file_.get(), part.data(), part.size(), static_cast<off_t>(text.size()));
      if (count < 0 && errno == EINTR) continue;
      if (count <= 0) break;
      text.append(part.data(), static_cast<std::size_t>(count));
    }
    mounts_ = parse_mounts(text);
  }

  std::mutex mutex_;
  Fd file_;  // guarded by mutex_, as all that follows
  std::set<std::string, std::less<>> mounts_;
};

Table& table() {
  static Table* const only = new Table;  // jobs may still ask when the process ends
  return *only;
}

fs::path plain_absolute(const fs::path& path) {
  std::error_code failure;
  const fs::path absolute = path.is_absolute() ? path : fs::current_path(failure) / path;
  fs::path plain = absolute.lexically_normal();
  return plain.has_filename() ? plain : plain.parent_path();
}

// Bypasses Table: renaming a folder changes the paths of the mounts in it without a notification.
std::optional<std::set<std::string, std::less<>>> current_mounts() {
  const auto text = read_whole_file("/proc/self/mountinfo", UINT64_MAX);
  if (!text) return std::nullopt;
  return parse_mounts(*text);
}

}  // namespace

std::set<std::string, std::less<>> parse_mounts(std::string_view table) {
  std::set<std::string, std::less<>> mounts;
  while (!table.empty()) {
    std::string_view line = take_until(table, '\n');
    for (int i = 0; i < kFieldsBefore; ++i) take_until(line, ' ');
    line = take_until(line, ' ');
    if (line.starts_with('/')) mounts.insert(unescaped(line));
  }
  return mounts;
}

MountPoint mount_of(const fs::path& path) { return table().find(plain_absolute(path).native()); }

std::optional<fs::path> path_of_descriptor(int fd) {
  std::error_code failure;
  const fs::path path = fs::read_symlink(absl::StrCat("/proc/self/fd/", fd), failure);
  return failure ? std::nullopt : std::optional(path);
}

MountPoint mount_of_descriptor(int fd) {
  const auto path = path_of_descriptor(fd);
  return path ? table().find(path->native()) : "/";
}

bool is_mount_point(int fd) {
  struct statx status {};
  if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &status) == 0 &&
      (status.stx_attributes_mask & STATX_ATTR_MOUNT_ROOT) != 0)
    return (status.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
  // Renaming "." always fails, but with EXDEV only between two mounts, even of one file system
  // (rename(2)). Unlike st_dev this reveals bind mounts, and it needs no /proc.
  if (renameat(fd, ".", fd, "../.") != 0) {
    if (errno == EXDEV) return true;
    struct stat inside {
    }, above{};
    if (errno == EBUSY && fstat(fd, &inside) == 0 && fstatat(fd, "..", &above, 0) == 0 &&
        inside.st_dev == above.st_dev)
      return false;
  }
  const auto path = path_of_descriptor(fd);
  const auto mounts = current_mounts();
  return path && mounts && mounts->contains(path->native());
}

bool is_mount_point(int folder, const fs::path& path) {
  const Fd entry(openat(folder, path.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC));
  return entry && is_mount_point(entry.get());
}

std::optional<std::vector<fs::path>> list_mounts_beneath(int folder) {
  const auto path = path_of_descriptor(folder);
  const auto mounts = path ? current_mounts() : std::nullopt;
  if (!path || !mounts) return std::nullopt;
  const std::string prefix = (*path / "").string();
  std::vector<fs::path> found;
  for (const std::string& mount : *mounts) {
    if (mount == prefix || !mount.starts_with(prefix)) continue;
    // The table also lists mounts that a later mount above them hides.
    const char* relative = mount.c_str() + prefix.size();
    const Fd entry(openat(folder, relative, O_PATH | O_NOFOLLOW | O_CLOEXEC));
    if (entry ? is_mount_point(entry.get()) : errno != ENOENT) found.emplace_back(relative);
  }
  return found;
}

std::optional<fs::path> find_mount_beneath(const fs::path& folder) {
  const Fd opened(open(folder.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!opened) return std::nullopt;
  if (const auto listed = list_mounts_beneath(opened.get()))
    return listed->empty() ? std::nullopt : std::optional(folder / listed->front());
  std::error_code failure;
  fs::recursive_directory_iterator each(folder, fs::directory_options::skip_permission_denied,
                                        failure);
  for (; !failure && each != fs::end(each); each.increment(failure))
    if (is_mount_point(AT_FDCWD, each->path())) return each->path();
  return std::nullopt;
}

PathWalk::PathWalk(const fs::path& path) : at_("/") {
  std::error_code failure;
  put_before_rest(path.is_absolute() ? path : fs::current_path(failure) / path);
  find_mount();
}

void PathWalk::put_before_rest(const fs::path& parts) {
  std::vector<std::string> plain;
  for (const fs::path& part : parts.relative_path())
    if (!part.empty() && part != ".") plain.push_back(part.string());
  rest_.insert(rest_.begin(), plain.begin(), plain.end());
}

// Where the way goes on in plain folders as far as its text tells. What leads to a mount point has
// no symlink, and is passed without a look.
void PathWalk::find_mount() {
  fs::path ahead = at_;
  for (auto part = rest_.begin(); part != rest_.end() && *part != ".."; ++part) ahead /= *part;
  mount_ = table().find(ahead.native());
  while (at_.native().size() < mount_.size()) {
    at_ /= rest_.front();
    rest_.pop_front();
  }
}

bool PathWalk::go_on() {
  const MountPoint here = mount_;
  while (mount_ == here) {
    if (rest_.empty()) return true;
    const std::string part = std::move(rest_.front());
    rest_.pop_front();
    if (part == "..") {
      at_ = at_.parent_path();
      find_mount();
      continue;
    }
    std::error_code failure;
    const fs::path target = fs::read_symlink(at_ / part, failure);
    if (failure) {  // no symlink, or not there
      at_ /= part;
      continue;
    }
    if (++followed_ > kMaxSymlinks) return true;
    if (target.is_absolute()) at_ = "/";
    put_before_rest(target);
    find_mount();
  }
  return false;
}

}  // namespace p2p
