// Tests of the tree options, the notes of a walk, and the comparison of copies.
#include "storage/scan/walk.h"

#include <sys/xattr.h>
#include <unistd.h>

#include <catch2/catch.hpp>

#include "content/private_entries.h"
#include "storage/scan/differences.h"
#include "tests/storage/disk_support.h"
#include "tests/support/child.h"
#include "tests/support/skip.h"

using namespace p2p;
using namespace p2p::test;

namespace {

using Lines = std::vector<std::string>;

const TreeOptions kArchiveTree{{}, false, true};
const TreeOptions kFollowedTree{{}, true, false};

Scan scan_with(const std::vector<fs::path>& paths, const TreeOptions& tree) {
  ScanOptions options;
  options.tree = tree;
  auto scan = scan_paths(paths, options);
  INFO((scan ? "" : scan.error().message));
  REQUIRE(scan.has_value());
  return *std::move(scan);
}

Lines entry_paths(const Scan& scan) {
  Lines paths;
  for (const Entry& entry : scan.manifest->entries) paths.push_back(entry.path);
  return paths;
}

void set_mode(const fs::path& path, mode_t mode) { REQUIRE(chmod(path.c_str(), mode) == 0); }

void set_mtime(const fs::path& path, time_t seconds) {
  const timespec times[] = {{seconds, 5}, {seconds, 5}};
  REQUIRE(utimensat(AT_FDCWD, path.c_str(), times, AT_SYMLINK_NOFOLLOW) == 0);
}

}  // namespace

TEST_CASE("excluded names are neither checked nor entered") {
  const TempFolder temp;
  for (const char* name : {".git/bad\n", ".git/keep.o", "Icon\r", "build", "src/build/x", "src/a.o",
                           "src/keep.o", "logs/1.o"})
    write_file(temp / "tree" / name, "x");
  const Scan scan = scan_with({temp / "tree"}, {{".git", "Icon?", "build/", "*.o", "!keep.o"}});
  CHECK(entry_paths(scan) == Lines{"build", "logs", "src/keep.o"});
  CHECK(entry_paths(scan_with({temp / "tree/src", temp / "tree/logs"}, {{"/src/build", "logs"}})) ==
        Lines{"src/a.o", "src/keep.o"});
}

TEST_CASE("dereferencing gives the manifest of a tree with copies in place of its symlinks") {
  const TempFolder temp;
  const std::string blob = random_text(100'000, 1);
  for (const char* name : {"blobs/1", "copy/tree/file", "copy/tree/one/1", "copy/tree/two/1"})
    write_file(temp / name, blob);
  fs::create_directory(temp / "tree");
  fs::create_symlink("../blobs/1", temp / "tree/file");
  fs::create_symlink(temp / "blobs", temp / "tree/one");
  fs::create_symlink("one", temp / "tree/two");
  const Scan scan = scan_with({temp / "tree"}, kFollowedTree);
  CHECK(*scan.manifest == *sample_of(temp / "copy/tree").manifest);
  CHECK(scan.notes.empty());
  CHECK(entry_paths(scan_with({temp / "tree"}, {{"*/"}, true})) == Lines{"file"});
  CHECK(scan_with({temp / "tree"}, {{}, true, true}).manifest->archive->first_names ==
        std::vector<std::uint32_t>{0, 1, 2});
}

TEST_CASE("dead symlinks and loops are all listed when dereferencing") {
  const TempFolder temp;
  write_file(temp / "tree/a/file", "x");
  fs::create_symlink("..", temp / "tree/a/up");
  fs::create_symlink("nowhere", temp / "tree/dead");
  fs::create_symlink("self", temp / "tree/self");
  Lines lines;
  const auto walked = walk_paths(
      {temp / "tree"}, {"", true, kFollowedTree, [&](const auto& line) { lines.push_back(line); }});
  REQUIRE_FALSE(walked.has_value());
  CHECK(walked.error().message.starts_with("3 paths in "));
  REQUIRE(lines.size() == 3);
  CHECK(contains(lines[0], "a symlink loop"));
  CHECK(lines[0].ends_with("--exclude '/a/up'"));
  CHECK(contains(lines[1], "cannot follow the symlink " + (temp / "tree/dead").string()));
  CHECK(lines[2].ends_with("--exclude '/self'"));
  CHECK(entry_paths(scan_with({temp / "tree"}, {{"/a/up", "/dead", "/self"}, true})) ==
        Lines{"a/file"});
}

TEST_CASE("notes name lost modes and symlinks that leave the folder") {
  const TempFolder temp;
  for (const char* name : {"keys/id", "su"}) write_file(temp / "tree" / name, "x");
  set_mode(temp / "tree", 0755);
  set_mode(temp / "tree/keys", 0750);
  set_mode(temp / "tree/keys/id", 0600);
  set_mode(temp / "tree/su", 04755);
  fs::create_symlink("../su", temp / "tree/keys/inside");
  fs::create_symlink("..", temp / "tree/keys/top");
  fs::create_symlink("../keys/../../x", temp / "tree/keys/out");
  fs::create_symlink("/etc", temp / "tree/root");
  const Lines notes = scan_with({temp / "tree"}, {}).notes;
  REQUIRE(notes.size() == 3);
  CHECK(notes[0].starts_with("2 symlinks lead out"));
  CHECK(contains(notes[0], ": keys/out -> ../keys/../../x, root -> /etc; pass -L"));
  CHECK(notes[1].starts_with("2 private"));
  CHECK(contains(notes[1], ": keys, keys/id; pass --private keep"));
  CHECK(contains(notes[2], "setuid or setgid bit: su; pass --archive"));
  CHECK(scan_with({temp / "tree"}, kArchiveTree).notes == Lines{notes[0]});
}

TEST_CASE("private files and folders are marked, opened or refused") {
  const TempFolder temp;
  for (const char* name : {"keys/id", "keys/public", "open/file"})
    write_file(temp / "tree" / name, "x");
  for (const char* name : {"keys/public", "open/file"}) set_mode(temp / "tree" / name, 0644);
  set_mode(temp / "tree", 0700);
  set_mode(temp / "tree/open", 0755);
  set_mode(temp / "tree/keys", 0751);
  set_mode(temp / "tree/keys/id", 0640);
  const auto walk = [&](PrivateEntries rule, std::vector<std::string> excludes = {}) {
    return walk_paths({temp / "tree"},
                      {.tree = {.excludes = std::move(excludes), .private_entries = rule}});
  };

  const Manifest kept = walk(PrivateEntries::kKeep)->manifest;
  using Marks = std::map<std::string_view, Audience>;
  CHECK(marks_below_top(kept) == Marks{{"keys", Audience::kGroup}, {"keys/id", Audience::kGroup}});
  CHECK(mark_of_folder(kept, 0) == Audience::kOwner);
  CHECK(version_of(walk(PrivateEntries::kOpen)->manifest) == 1);
  CHECK(contains(walk(PrivateEntries::kRefuse).error().message, "(keys, keys/id)"));
  CHECK(version_of(walk(PrivateEntries::kRefuse, {"keys"})->manifest) == 1);
}

TEST_CASE("a file in the hundredth folder is seeded") {
  const TempFolder temp;
  fs::path deep = temp / "tree";
  for (int i = 0; i < 99; ++i) deep /= "d";
  write_file(deep / "file", "x");
  CHECK(scan_with({temp / "tree"}, {}).notes.empty());
  write_file(deep / "d/file", "x");
  CHECK(scan_with({temp / "tree"}, {}).manifest->entries.size() == 2);
}

TEST_CASE("lost+found is left out where it cannot be read, and else stays an entry") {
  const TempFolder temp;
  fs::permissions(temp.path(), fs::perms::owner_all | fs::perms::others_all);
  write_file(temp / "volume/data", "x");
  fs::create_directory(temp / "volume/lost+found");
  set_mode(temp / "volume/lost+found", 0700);
  const Scan readable = scan_with({temp / "volume"}, {});
  CHECK(entry_paths(readable) == Lines{"data", "lost+found"});
  CHECK(readable.notes.empty());
  set_mode(temp / "volume/lost+found", 0);
  CHECK(in_child([&] {
          become_nobody();
          const auto scan = scan_path(temp / "volume", {});
          expect(scan && scan->manifest->entries.size() == 1, "it is not left out");
          expect(scan->notes.size() == 1 && contains(scan->notes[0], "lost+found"), "no note");
        }) == "");
  set_mode(temp / "volume/lost+found", 0700);
}

TEST_CASE("an archive has the metadata of entries and folders, and their hard links") {
  const TempFolder temp;
  const fs::path tree = temp / "tree";
  for (const char* name : {"a/b/first", "outside"}) write_file(tree / name, "x");
  fs::create_hard_link(tree / "a/b/first", tree / "second");
  fs::create_hard_link(tree / "outside", temp / "outside");
  fs::create_symlink("second", tree / "symlink");
  set_mode(tree / "second", 04750);
  set_mode(tree / "a/b", 01777);
  set_mtime(tree / "a", -7);
  set_mtime(tree / "symlink", 9);
  const Scan scan = scan_with({tree}, kArchiveTree);
  const Archive& archive = *scan.manifest->archive;
  CHECK(archive.first_names == std::vector<std::uint32_t>{0, 1, 0, 3});
  CHECK(archive.entries[0].mode == 04750);
  CHECK(archive.entries[3] == Metadata{0777, geteuid(), getegid(), 5, 9});
  REQUIRE(archive.folders.size() == 3);
  CHECK(archive.folders[1].mtime_seconds == -7);
  CHECK(archive.folders[2].mode == 01777);
  CHECK(*scan_with({tree}, kArchiveTree).manifest == *scan.manifest);
  CHECK(scan_with({tree / "second"}, kArchiveTree).manifest->archive ==
        Archive{{archive.entries[0]}, {0}, {}});
  const Archive several = *scan_with({tree / "a", tree / "second"}, kArchiveTree).manifest->archive;
  CHECK(several.folders == std::vector{Metadata{0755}, archive.folders[1], archive.folders[2]});
  CHECK(several.first_names == std::vector<std::uint32_t>{0, 0});
  ScanOptions by_id;
  by_id.expected = content_id_of(encode_manifest(*scan.manifest));
  CHECK(*scan_path(tree, by_id)->manifest == *scan.manifest);
  set_mode(tree / "second", 0700);
  CHECK_FALSE(scan_path(tree, by_id)->manifest->archive);
  Bytes served(3);
  CHECK(scan.files->read(0, 0, served).has_value());
  if (setxattr((tree / "a").c_str(), "user.k", "v", 1, 0) != 0)
    return skip("no extended attributes on this file system");
  const auto xattrs = scan_with({tree}, kArchiveTree).manifest->archive->folders[1].xattrs;
  CHECK(std::count(xattrs.begin(), xattrs.end(), Xattr{"user.k", "v"}) == 1);
}

TEST_CASE("metadata that changes while an archive is hashed is named") {
  const TempFolder temp;
  write_file(temp / "tree/a/file", random_text(200'000, 1));
  for (const fs::path& changed : {temp / "tree/a/file", temp / "tree/a", temp / "tree"}) {
    ScanOptions options;
    options.tree = kArchiveTree;
    options.job.threads = 1;
    options.job.progress = [&](std::uint64_t, std::uint64_t) {
      fs::permissions(changed, fs::perms::others_write, fs::perm_options::add);
    };
    const Error error = error_of(scan_path(temp / "tree", options));
    CHECK(error.code == ErrorCode::kCorrupt);
    CHECK(error.message.starts_with(changed.string() + " changed"));
  }
}

TEST_CASE("differences in metadata are named, as far as a copy is meant to have it") {
  const TempFolder temp;
  for (const char* name : {"a/1", "b", "c"}) write_file(temp / "tree" / name, "x");
  fs::create_hard_link(temp / "tree/a/1", temp / "tree/d");
  set_mode(temp / "tree/b", 04755);
  const Manifest expected = *scan_with({temp / "tree"}, kArchiveTree).manifest;
  Manifest found = expected;
  const auto differences = [&](Restore restore) {
    return list_differences(expected, whole_part(expected), found, restore);
  };
  found.archive->entries[1].mode = 0755;
  found.archive->entries[1].uid += 1;
  CHECK(differences(Restore::kUnprivileged).empty());
  CHECK(differences(Restore::kAll) == Lines{"b: differs in mode, owner"});
  found = expected;
  found.archive->first_names = {0, 1, 1, 3};
  found.archive->folders[0].mtime_seconds += 1;
  found.archive->folders[1].xattrs.push_back({"user.k", ""});
  CHECK(differences(Restore::kUnprivileged) ==
        Lines{"c: should not be a hard link to b", "d: should be a hard link to a/1",
              "tree: differs in time", "a: differs in extended attributes"});
  fs::create_directory(temp / "tree/lost+found");
  found = *list_path(temp / "tree", {{"a", "b"}, false, true})->manifest;
  found.archive->folders[0] = expected.archive->folders[0];
  CHECK(list_differences(expected, *choose_part(expected, {{"c", "d"}, {}}), found, Restore::kAll)
            .empty());
  CHECK(differences(Restore::kAll) == Lines{"missing: a/1", "missing: b"});
}
