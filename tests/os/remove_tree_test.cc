// Recursive removal stops at mount points, whichever means the kernel has to report them.
#include "os/remove_tree.h"

#include <fcntl.h>
#include <sys/mount.h>

#include <catch2/catch.hpp>

#include "os/mounts.h"
#include "os/rooted.h"
#include "tests/storage/disk_support.h"
#include "tests/support/child.h"

using namespace p2p;
using namespace p2p::test;

namespace {

void bind_mount(const fs::path& from, const fs::path& to) {
  expect(mount(from.c_str(), to.c_str(), nullptr, MS_BIND, nullptr) == 0, "cannot bind mount");
}

}  // namespace

TEST_CASE("removal leaves mounted folders and files, and removes the rest") {
  const bool old_kernel = GENERATE(false, true);
  const bool has_proc = GENERATE(true, false);
  CAPTURE(old_kernel, has_proc);
  const TempFolder temp;
  const fs::path tree = temp / "a tree";
  for (const char* name : {"volume/rows", "settings", "a tree/file", "a tree/sub/plain", "a/plain"})
    write_file(temp / name, "text");
  for (const char* name : {"sub/bound", "memory"}) fs::create_directory(tree / name);
  fs::permissions(temp / "volume", static_cast<fs::perms>(0555));
  CHECK(in_child([&] {
          mount_memory(tree / "memory", "size=1m");
          bind_mount(temp / "volume", tree / "sub/bound");
          bind_mount(temp / "settings", tree / "file");
          if (!has_proc) bind_mount(temp / "a", "/proc");
          if (old_kernel) {
            forbid_newer_calls();
            forbid_statx();
          }
          expect(find_mount_beneath(tree / "sub") == tree / "sub/bound", "bind mount not found");
          expect(!find_mount_beneath(temp / "a"), "a sibling's mount is reported");
          expect(!find_mount_beneath(tree / "memory"), "the folder itself is reported");
          if (has_proc || !old_kernel)
            expect(is_mount_point(AT_FDCWD, tree / "file"), "mounted file not found");
          for (const char* name : {"sub/bound", "memory", "file", ""}) {
            const Status removed = remove_tree(tree / name);
            expect(!removed && contains(removed.error().message, "is a mount point"), name);
          }
          const Fd folder(open(tree.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
          expect(!empty_folder(folder, tree), "empty_folder reports success");
        }) == "");
  CHECK(is_there(temp / "volume/rows"));
  CHECK(mode_of(temp / "volume") == 0555);
  CHECK_FALSE(is_there(tree / "sub/plain"));
  fs::permissions(temp / "volume", fs::perms::owner_all);
}

TEST_CASE("removal does not move a mount deep in a tree") {
  const TempFolder temp;
  fs::path deep = temp / "tree";
  for (int i = 0; i < 50; ++i) deep /= "down";
  fs::create_directories(deep);
  CHECK(in_child([&] {
          mount_memory(deep, "size=1m");
          expect(!remove_tree(temp / "tree"), "removal reports success");
          expect(is_mount_point(AT_FDCWD, deep), "the mount has moved");
        }) == "");
}

TEST_CASE("removal by path follows no final symlink and needs a name") {
  const TempFolder temp;
  write_file(temp / "tree/sub/file", "text");
  fs::create_directory_symlink("tree", temp / "link");
  succeed(remove_tree(temp / "link/"));
  CHECK_FALSE(remove_tree(temp / "tree/sub/.."));
  CHECK_FALSE(remove_tree(temp / "tree/."));
  CHECK(is_there(temp / "tree/sub/file"));
  succeed(remove_tree(temp / "missing/too"));
  succeed(remove_tree(temp / "tree"));
  CHECK(fs::is_empty(temp.path()));
}
