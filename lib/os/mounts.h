// Which file system a path lies on, told by the kernel's table of mounts and never by the path: a
// look at a network mount whose server is gone does not return. So whoever may have to wait for one
// can keep that apart from what lies elsewhere.
#pragma once

#include <deque>
#include <filesystem>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

namespace p2p {

// Where a file system is mounted: "/srv/data", or "/". It stands for that file system.
using MountPoint = std::string;

// The name of an open file or folder. Nothing if /proc cannot tell.
std::optional<std::filesystem::path> path_of_descriptor(int fd);

// The longest mount point that the path begins with, by its text alone: symlinks are not followed.
// A relative path begins at the working folder. Thread-safe; the table is read again only when it
// has changed.
MountPoint mount_of(const std::filesystem::path& path);
// Of what an open descriptor stands for.
MountPoint mount_of_descriptor(int fd);

// Whether an open folder or file is the root of a mount, bind mounts included. Before Linux 5.8, a
// mounted file or a folder without search permission is only recognised if /proc is mounted.
bool is_mount_point(int fd);
// The same for `path` relative to `folder`, which may be AT_FDCWD. A final symlink is not followed.
bool is_mount_point(int folder, const std::filesystem::path& path);

// The mount points below an open folder, relative to it. Nothing if /proc cannot tell.
std::optional<std::vector<std::filesystem::path>> list_mounts_beneath(int folder);
// Any mount point below `folder`, not counting the folder itself. Walks the tree if /proc is
// missing.
std::optional<std::filesystem::path> find_mount_beneath(const std::filesystem::path& folder);

// The way to a path, from one file system to the next, as the kernel goes it: each symlink is
// followed where it stands, and ".." leads out of where it led. Looks at one file system at a time.
class PathWalk {
 public:
  // Looks at nothing yet.
  explicit PathWalk(const std::filesystem::path& path);

  // The file system that the next step has to wait for; at the end, the one that the path lies on.
  const MountPoint& mount() const { return mount_; }
  // Goes on to the end, and tells so; or to where the path leaves mount(), which is another then.
  // It always ends: where more symlinks follow one another than the kernel takes, whoever opens the
  // path is told of that.
  bool go_on();

 private:
  void put_before_rest(const std::filesystem::path& parts);
  void find_mount();

  std::filesystem::path at_;      // has no symlink in it
  std::deque<std::string> rest_;  // the parts that are still to be gone, without "."
  MountPoint mount_;
  int followed_ = 0;  // symlinks
};

// The mount points of a table as /proc/self/mountinfo has it (proc(5)).
std::set<std::string, std::less<>> parse_mounts(std::string_view table);

}  // namespace p2p
