#include "os/mounts.h"

#include <fcntl.h>

#include <catch2/catch.hpp>
#include <utility>

#include "os/rooted.h"
#include "tests/support/temp_folder.h"

using namespace p2p;

TEST_CASE("the table of mounts is read as proc(5) writes it") {
  const auto mounts = parse_mounts(
      "22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw\n"
      "36 22 0:40 / /mnt/two\\040words rw - nfs4 host:/x rw,vers=4.2\n"
      "37 22 0:41 / /mnt/back\\134slash rw master:1 - tmpfs none rw\n"
      "\n"
      "cut 22\n");
  CHECK(mounts == std::set<std::string, std::less<>>{"/", "/mnt/two words", "/mnt/back\\slash"});
}

TEST_CASE("a path belongs to the longest mount point above it, whether it is there or not") {
  CHECK(mount_of("/proc/no/such/thing") == "/proc");
  CHECK(mount_of("/proc") == "/proc");
  CHECK(mount_of("/proc/") == "/proc");
  CHECK(mount_of("/procession/x") != "/proc");
  CHECK(mount_of("/proc/../no-such-folder/x") == "/");
  const Fd folder(::open("/proc/self", O_RDONLY | O_DIRECTORY));
  CHECK(mount_of_descriptor(folder.get()) == "/proc");
}

namespace {

// Where a path lies, and how many steps it takes to tell.
std::pair<MountPoint, int> way_of(const std::filesystem::path& path) {
  PathWalk walk(path);
  int steps = 1;
  while (!walk.go_on()) ++steps;
  return {walk.mount(), steps};
}

}  // namespace

TEST_CASE("a path lies where its symlinks lead, each looked at where it stands") {
  const test::TempFolder folder;
  std::filesystem::create_symlink("proc-link", folder / "first");
  std::filesystem::create_symlink("/proc/sys/kernel", folder / "proc-link");
  const MountPoint here = mount_of(folder.path()), there = mount_of("/proc/sys/kernel");
  PathWalk walk(folder / "first" / "pid_max");
  CHECK(walk.mount() == here);
  CHECK_FALSE(walk.go_on());
  CHECK(walk.mount() == there);
  CHECK(walk.go_on());
  CHECK(walk.mount() == there);
  CHECK(way_of(folder / "plain" / "." / "file") == std::pair(here, 1));
  CHECK(way_of(folder / "no-such-folder" / ".." / "file") == std::pair(here, 1));
}

TEST_CASE("two dots lead out of where a symlink led, not back to where it stands") {
  const test::TempFolder folder;
  std::filesystem::create_symlink("/proc/sys/kernel", folder / "link");
  REQUIRE(std::filesystem::exists(folder / "link/../fs"));
  CHECK(way_of(folder / "link/../fs") == std::pair(mount_of("/proc/sys/fs"), 2));
  const auto back = way_of(folder / "link/../../.." / (folder / "file").relative_path());
  CHECK(back.first == mount_of(folder.path()));
  CHECK(back.second > 2);
}

TEST_CASE("the way ends with a loop, and goes as far as the kernel follows symlinks") {
  const test::TempFolder folder;
  const MountPoint here = mount_of(folder.path());
  std::filesystem::create_symlink("loop", folder / "loop");
  CHECK(way_of(folder / "loop") == std::pair(here, 1));
  // Out to /proc and back, over and over.
  const Fd self(::open(folder.path().c_str(), O_RDONLY | O_DIRECTORY));
  std::filesystem::create_symlink("/proc/self/fd/" + std::to_string(self.get()) + "/around",
                                  folder / "around");
  CHECK(way_of(folder / "around").second > 10);
  // Each link leads to the next, and the last to /proc.
  std::filesystem::create_symlink("/proc/uptime", folder / "1");
  for (int i = 2; i <= 41; ++i)
    std::filesystem::create_symlink(std::to_string(i - 1), folder / std::to_string(i));
  CHECK(Fd(::open((folder / "40").c_str(), O_RDONLY)));
  CHECK(way_of(folder / "40").first == mount_of("/proc/uptime"));
  CHECK_FALSE(Fd(::open((folder / "41").c_str(), O_RDONLY)));
  CHECK(way_of(folder / "41").first == here);
}
