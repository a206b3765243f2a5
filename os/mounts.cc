#include "os/mounts.h"

#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <climits>
#include <mutex>
#include <vector>

#include "absl/strings/str_cat.h"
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
  MountPoint find(const fs::path& absolute) {
    const std::lock_guard lock(mutex_);
    if (has_changed()) read();
    for (std::string_view at = absolute.native(); at.size() > 1;) {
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

}  // namespace

std::set<std::string, std::less<>> parse_mounts(std::string_view table) {
  std::set<std::string, std::less<>> mounts;
  while (!table.empty()) {
    const std::size_t end = std::min(table.find('\n'), table.size());
    std::string_view line = table.substr(0, end);
    table.remove_prefix(std::min(end + 1, table.size()));
    for (int i = 0; i < kFieldsBefore; ++i) {
      const std::size_t blank = line.find(' ');
      line = blank == std::string_view::npos ? std::string_view() : line.substr(blank + 1);
    }
    line = line.substr(0, line.find(' '));
    if (line.starts_with('/')) mounts.insert(unescaped(line));
  }
  return mounts;
}

MountPoint mount_of(const fs::path& path) { return table().find(plain_absolute(path)); }

MountPoint mount_of_descriptor(int fd) {
  std::array<char, PATH_MAX> name;
  const ssize_t length =
      readlink(absl::StrCat("/proc/self/fd/", fd).c_str(), name.data(), name.size());
  if (length <= 0) return "/";
  return mount_of(fs::path(std::string(name.data(), static_cast<std::size_t>(length))));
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
  mount_ = mount_of(ahead);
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
