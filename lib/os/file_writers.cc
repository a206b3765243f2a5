#include "os/file_writers.h"

#include <fcntl.h>
#include <sys/sysmacros.h>

#include <fstream>
#include <string>

namespace p2p {
namespace {

// A process may end at any time, so an error only ends the list.
void for_each_numbered(const std::filesystem::path& folder, const auto& each) {
  std::error_code failure;
  for (std::filesystem::directory_iterator at(folder, failure), end; !failure && at != end;
       at.increment(failure))
    if (at->path().filename().native().find_first_not_of("0123456789") == std::string::npos)
      each(at->path());
}

}  // namespace

FileWriters::FileWriters() {
  for_each_numbered("/proc", [this](const std::filesystem::path& each) { add_process(each); });
}

void FileWriters::add_process(const std::filesystem::path& process) {
  for_each_numbered(process / "fd", [&](const std::filesystem::path& descriptor) {
    // The link's own mode shows the descriptor's access mode.
    struct stat link {};
    if (lstat(descriptor.c_str(), &link) != 0 || (link.st_mode & S_IWUSR) == 0) return;

    // Cached attributes suffice, and an unrelated file server may hang.
    struct statx file {};
    if (statx(AT_FDCWD, descriptor.c_str(), AT_STATX_DONT_SYNC, STATX_TYPE | STATX_INO, &file) != 0)
      return;
    if (S_ISREG(file.stx_mode))
      fdinfo_.emplace(std::pair(file.stx_ino, makedev(file.stx_dev_major, file.stx_dev_minor)),
                      process / "fdinfo" / descriptor.filename());
  });
}

std::optional<VisibleWriter> FileWriters::of(const struct stat& file) const {
  std::optional<VisibleWriter> writer;
  for (auto [at, end] = fdinfo_.equal_range({file.st_ino, file.st_dev}); at != end; ++at) {
    // It begins with "pos: DECIMAL" and "flags: OCTAL" (proc(5)).
    std::ifstream info(at->second);
    std::string key;
    off_t position = 0;
    unsigned flags = 0;
    if (!(info >> key >> position >> key >> std::oct >> flags)) continue;

    if (!writer) writer = {.appends = true};
    writer->appends &= (flags & O_APPEND) != 0;
    writer->is_stderr |= at->second.filename() == "2";
  }
  return writer;
}

bool FileWriters::has_inode(ino_t inode) const {
  const auto found = fdinfo_.lower_bound({inode, 0});
  return found != fdinfo_.end() && found->first.first == inode;
}

}  // namespace p2p
