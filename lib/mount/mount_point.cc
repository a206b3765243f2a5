#include "mount/mount_point.h"

#include <fcntl.h>
#include <mntent.h>
#include <spawn.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <map>
#include <memory>
#include <system_error>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "os/rooted.h"

namespace p2p::mount {
namespace {

namespace fs = std::filesystem;

constexpr int kMostSymlinks = 40;  // as the kernel
constexpr std::size_t kLongestLine = 16 * 1024;

// As the table of mounts has it. What is mounted at the path is not asked: it may be dead.
Result<fs::path> place_of(const fs::path& folder) {
  std::error_code failure;
  fs::path path = fs::absolute(folder, failure);
  for (int followed = 0; !failure && followed < kMostSymlinks; ++followed) {
    path = path.lexically_normal();
    if (!path.has_filename()) path = path.parent_path();  // it ends in '/'
    const fs::path parent = fs::canonical(path.parent_path(), failure);
    if (failure) break;
    path = parent / path.filename();
    std::error_code none;
    const fs::path target = fs::read_symlink(path, none);
    if (none) return path;
    path = parent / target;
  }
  return system_error("find", folder, failure ? failure.value() : ELOOP);
}

// For each mount point, this field of what is mounted there last.
Result<std::map<fs::path, std::string>> mount_table(char* mntent::*field) {
  std::map<fs::path, std::string> values;
  constexpr char kTable[] = "/proc/self/mounts";
  const std::unique_ptr<FILE, int (*)(FILE*)> table(setmntent(kTable, "re"), endmntent);
  if (!table) return system_error("read", kTable, errno);
  mntent entry{};
  std::vector<char> line(kLongestLine);
  while (getmntent_r(table.get(), &entry, line.data(), static_cast<int>(line.size())) != nullptr)
    values[entry.mnt_dir] = entry.*field;
  return values;
}

Result<Standing> look_at_place(const fs::path& place) {
  P2P_ASSIGN(auto types, mount_table(&mntent::mnt_type));
  if (types[place] != absl::StrCat("fuse.", kMountType)) return Standing::kNothing;
  // The kernel answers a stat() itself, for as long as it remembers the folder.
  struct statvfs status {};
  const bool is_dead = statvfs(place.c_str(), &status) != 0 && errno == ENOTCONN;
  return is_dead ? Standing::kDead : Standing::kMounted;
}

// The program that may unmount what its user has mounted. Its own words are the error.
Status run_fusermount(const fs::path& place, bool is_dead) {
  std::array<int, 2> ends{};
  if (pipe2(ends.data(), O_CLOEXEC) != 0) return system_error("unmount", place, errno);
  const Fd from(ends[0]);
  Fd to(ends[1]);
  posix_spawn_file_actions_t streams;
  posix_spawn_file_actions_init(&streams);
  posix_spawn_file_actions_adddup2(&streams, to.get(), STDERR_FILENO);
  std::string program = "fusermount3", how = is_dead ? "-uz" : "-u", end = "--",
              path = place.string();
  std::array<char*, 5> words = {program.data(), how.data(), end.data(), path.data(), nullptr};
  pid_t child = 0;
  const int failure = posix_spawnp(&child, "fusermount3", &streams, nullptr, words.data(), environ);
  posix_spawn_file_actions_destroy(&streams);
  to = Fd();
  if (failure != 0)
    return usage_error(Cause::kUnsupported, "unmounting needs fusermount3 (",
                       std::strerror(failure), "): install the package fuse3, or unmount as root");
  std::string said;
  std::array<char, 512> part{};
  for (ssize_t got; (got = read(from.get(), part.data(), part.size())) > 0;)
    said.append(part.data(), static_cast<std::size_t>(got));
  int status = 0;
  while (waitpid(child, &status, 0) < 0 && errno == EINTR) {
  }
  if (status == 0) return {};
  return io_error("cannot unmount ", place.string(), ": ", absl::StripAsciiWhitespace(said));
}

Status unmount_place(const fs::path& place, bool is_dead) {
  if (umount2(place.c_str(), UMOUNT_NOFOLLOW | (is_dead ? MNT_DETACH : 0)) == 0) return {};
  if (errno == EPERM) return run_fusermount(place, is_dead);
  if (errno == EBUSY)
    return io_error(Cause::kInUse, "cannot unmount ", place.string(), ": it is busy; `fuser -vm ",
                    place.string(), "` lists the processes that use it");
  return system_error("unmount", place, errno);
}

}  // namespace

Standing look_at(const fs::path& folder) {
  const auto place = place_of(folder);
  const auto standing = place ? look_at_place(*place) : place.error();
  return standing ? *standing : Standing::kNothing;
}

std::string source_at(const fs::path& folder) {
  return mount_table(&mntent::mnt_fsname).value_or({})[folder];
}

std::vector<fs::path> mounted_folders() {
  std::vector<fs::path> folders;
  const auto types = mount_table(&mntent::mnt_type);
  if (!types) return folders;
  for (const auto& [folder, type] : *types)
    if (type == absl::StrCat("fuse.", kMountType)) folders.push_back(folder);
  return folders;
}

Result<fs::path> make_ready(const fs::path& folder, bool& was_repaired) {
  P2P_ASSIGN(const fs::path place, place_of(folder));
  // Without the table, the checks below still refuse a folder that has a mount.
  const Standing standing = look_at(place);
  if (standing == Standing::kMounted)
    return exists_error(Cause::kInUse, "a content is already mounted at ", folder.string(),
                        "; use that mount, choose another folder, or run `p2p umount` on it once "
                        "no program needs it");
  was_repaired = standing == Standing::kDead;
  if (was_repaired) P2P_TRY(unmount_place(place, true));
  if (mkdir(place.c_str(), 0755) == 0) return place;
  if (errno != EEXIST) return system_error("create the folder", folder, errno);
  std::error_code failure;
  if (!fs::is_directory(place, failure) && !failure)
    return exists_error(folder.string(), " is not a folder; choose an empty or new folder");
  const bool is_empty = fs::is_empty(place, failure);
  if (failure) return system_error("read the folder", folder, failure.value());
  if (!is_empty)
    return exists_error(
        folder.string(),
        " is not empty, and the mount would hide its files; choose an empty or new folder");
  return place;
}

Status unmount(const fs::path& folder) {
  P2P_ASSIGN(const fs::path place, place_of(folder));
  P2P_ASSIGN(const Standing standing, look_at_place(place));
  if (standing == Standing::kNothing)
    return usage_error(Cause::kNotFound, "no p2p mount at ", folder.string(), "; `findmnt -t fuse.",
                       kMountType, "` lists the p2p mounts");
  return unmount_place(place, standing == Standing::kDead);
}

}  // namespace p2p::mount
