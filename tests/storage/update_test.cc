// A store that updates an existing target.
#include <fcntl.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <catch2/catch.hpp>

#include "storage/download/part_record.h"
#include "tests/storage/update_support.h"
#include "tests/storage/volume.h"
#include "tests/support/child.h"
#include "tests/support/skip.h"

using namespace p2p;
using namespace p2p::test;

TEST_CASE("an update replaces only the files that differ") {
  const TempFolder temp;
  const fs::path source = make_tree(temp / "source"), target = temp / "target";
  fetch_to(sample_of(source), target);
  const ino_t large = status_of(target / "b/large").st_ino;
  const ino_t other = status_of(target / "a/other").st_ino;
  // The first shifts all later files, and the second keeps its size.
  write_file(source / "a/small", "no longer small");
  write_file(source / "run", "#!/bin/zz\n");
  write_file(source / "new/file", "new");

  const Placed placed = must_place(sample_of(source), target, updating());
  CHECK(snapshot(target) == snapshot(source));
  CHECK(placed.counts == UpdateCounts{2, 2, 0, 0});
  CHECK(placed.fetched == 2);
  CHECK(status_of(target / "b/large").st_ino == large);
  CHECK(status_of(target / "a/other").st_ino == other);
}

TEST_CASE("an update completes a changed file from its old version") {
  const TempFolder temp;
  std::string text = random_text(1'000'000, 1);
  write_file(temp / "target", text);
  fs::permissions(temp / "target", fs::perms(0600));
  text[500'000] ^= 1;
  write_file(temp / "source", text + "longer");

  CHECK(must_place(sample_of(temp / "source"), temp / "target", updating()).fetched == 2);
  CHECK(read_file(temp / "target") == text + "longer");
  CHECK(mode_of(temp / "target") == 0600);
  CHECK_FALSE(is_there(partial_of(temp / "target")));
}

TEST_CASE("an update of a target that is right writes nothing") {
  const TempFolder temp;
  const Sample sample = archive_of(make_tree(temp / "source"));
  must_place(sample, temp / "target", updating());
  const Snapshot before = full_snapshot(temp.path());
  const timespec changed = status_of(temp / "target").st_ctim;

  const auto store = Store::open(sample.manifest, sample.id, temp / "target", updating(true));
  REQUIRE(store);
  CHECK((*store)->resumed().all());
  succeed((*store)->commit());
  CHECK((*store)->updated() == UpdateCounts());
  CHECK(reads_all(**store, sample));
  CHECK(full_snapshot(temp.path()) == before);
  CHECK(status_of(temp / "target").st_ctim.tv_nsec == changed.tv_nsec);
}

TEST_CASE("an update finds a change that keeps size and time") {
  const TempFolder temp;
  const Sample sample = archive_of(make_tree(temp / "source"));
  must_place(sample, temp / "target", restoring());
  const auto time = fs::last_write_time(temp / "target/a/small");
  write_file(temp / "target/a/small", "SMALL");
  fs::last_write_time(temp / "target/a/small", time);

  CHECK(must_place(sample, temp / "target", updating()).counts == UpdateCounts{0, 1, 0, 0});
  CHECK(full_snapshot(temp / "target") == full_snapshot(temp / "source"));
}

TEST_CASE("an update serves all chunks before and after its commit, and resumes") {
  const TempFolder temp;
  const fs::path source = make_tree(temp / "source"), target = temp / "target";
  fetch_to(sample_of(source), target);
  write_file(source / "b/c/d/deep", random_text(200'000, 9));
  const Sample sample = sample_of(source);
  for (const bool is_first : {true, false}) {
    const auto store = Store::open(sample.manifest, sample.id, target, updating());
    REQUIRE(store);
    CHECK((*store)->resumed().all() != is_first);
    write_missing(**store, sample);
    CHECK(reads_all(**store, sample));
    if (is_first) continue;
    succeed((*store)->commit());
    CHECK(reads_all(**store, sample));
  }
  CHECK(snapshot(target) == snapshot(source));
}

TEST_CASE("an update fails if a kept file changes meanwhile") {
  const TempFolder temp;
  const fs::path source = make_tree(temp / "source"), target = temp / "target";
  fetch_to(sample_of(source), target);
  write_file(source / "run", "#!/bin/zz\n");
  const Sample sample = sample_of(source);
  {
    const auto store = Store::open(sample.manifest, sample.id, target, updating());
    REQUIRE(store);
    write_missing(**store, sample);
    write_file(target / "a/small", "changed by somebody");
    CHECK(contains(error_of((*store)->commit()).message, "a/small changed during the update"));
  }
  must_place(sample, target, updating());
  CHECK(snapshot(target) == snapshot(source));
}

TEST_CASE("an update deletes only when asked, and only what the patterns select") {
  const TempFolder temp;
  const fs::path source = make_tree(temp / "source"), target = temp / "target";
  const Sample sample = sample_of(source);
  fetch_to(sample, target);
  for (const char* extra : {"a/old", "gone/deep/file", "gone/keep.log", "nothing/here/file"})
    write_file(target / extra, "extra");
  write_file(target / "lost+found/#12", "recovered");

  CHECK(must_place(sample, target, updating()).counts == UpdateCounts());
  StoreOptions options = updating(true);
  options.part = PartPatterns{{}, {"*.log"}};
  CHECK(must_place(sample, target, options).counts == UpdateCounts{0, 0, 0, 4});
  CHECK(is_there(target / "gone/keep.log"));
  CHECK(must_place(sample, target, updating(true)).counts == UpdateCounts{0, 0, 0, 2});
  CHECK(fs::remove_all(target / "lost+found") == 2);
  CHECK(snapshot(target) == snapshot(source));
}

TEST_CASE("with --delete-before, an update deletes nothing if the content's names collide") {
  const TempFolder temp;
  for (const char* name : {"source/File", "source/file", "target/extra"})
    write_file(temp / name, name);
  const Snapshot before = snapshot(temp / "target");

  StoreOptions options = updating(true);
  options.placement.deletes_before = true;
  options.tells_names_apart = [](const fs::path&) { return false; };
  const Error refused = error_of(place(sample_of(temp / "source"), temp / "target", options));
  CHECK(contains(refused.message, "cannot hold both"));
  CHECK(snapshot(temp / "target") == before);
}

TEST_CASE("with --delete-before, an update counts the space of an unfinished download") {
  constexpr std::size_t kFileBytes = 3 * 1024 * 1024;
  const TempFolder temp;
  write_file(temp / "source/new", std::string(kFileBytes, 'n'));
  const Sample sample = sample_of(temp / "source");
  fs::create_directory(temp / "disk");
  StoreOptions options = updating(true);
  options.placement.deletes_before = true;

  CHECK(in_child([&] {
          mount_memory(temp / "disk", "size=4m");
          const fs::path target = temp / "disk/target";
          fs::create_directory(target);
          {
            const auto store = Store::open(sample.manifest, sample.id, target, options).value();
            for (ChunkIndex i = 1; i < sample.count(); ++i)
              expect(store->write_chunk(i, sample.chunks[i]).has_value(), "a write failed");
          }
          const auto placed = place(sample, target, options);
          expect(placed.has_value(), placed ? "" : placed.error().message);
        }) == "");
}

TEST_CASE("an overwrite leaves a folder alone that it cannot search for excluded files") {
  const TempFolder temp;
  write_file(temp / "source/main", "new");
  Sample sample = sample_of(temp / "source");
  Manifest manifest = *sample.manifest;
  manifest.excludes = {".env"};
  sample.manifest = std::make_shared<const Manifest>(manifest);
  write_file(temp / "target/.env", "production");
  fs::permissions(temp.path(), fs::perms::all);
  fs::permissions(temp / "target", fs::perms(0300));

  CHECK(in_child([&] {
          become_nobody();
          StoreOptions options = restoring();
          options.overwrite = true;
          const auto placed = place(sample, temp / "target", options);
          expect(!placed && contains(placed.error().message, "is not replaced"), "no refusal");
        }) == "");
  fs::permissions(temp / "target", fs::perms::owner_all);
  CHECK(read_file(temp / "target/.env") == "production");
}

TEST_CASE("an exclude with too many readings leaves the others theirs") {
  const TempFolder temp;
  for (const char* name : {"web/logs/today", "web/extra", "abcdef"}) write_file(temp / name, "old");
  const Fd target(open(temp.path().c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));

  const SurplusRules rules{.excludes = {"a**b**c**d**e**f", "logs/today"}};
  const auto surplus = find_surplus({Manifest::Root::kFolder, "app"}, rules, target, temp.path());
  CHECK(surplus.value().all == std::vector<std::string>{"web/extra"});
}

TEST_CASE("an update replaces a folder with files in it only with --delete") {
  const TempFolder temp;
  const fs::path source = temp / "source", target = temp / "target";
  write_file(source / "was-folder", "file");
  write_file(source / "was-empty", "file");
  write_file(source / "was-file/file", "file");
  write_file(target / "was-folder/precious", "data");
  write_file(target / "was-file", "file");
  fs::create_directories(target / "was-empty");
  const Snapshot before = full_snapshot(target);

  const Error refused = error_of(place(sample_of(source), target, updating()));
  CHECK(refused.code == ErrorCode::kExists);
  CHECK(contains(refused.message, "--delete"));
  CHECK(full_snapshot(target) == before);
  must_place(sample_of(source), target, updating(true));
  CHECK(snapshot(target) == snapshot(source));
}

TEST_CASE("an update follows no symlink and changes no hard link that leads out of the target") {
  const bool is_old_kernel = GENERATE(false, true);
  const TempFolder temp;
  const fs::path source = make_tree(temp / "source"), target = temp / "target";
  fs::create_hard_link(source / "a/small", source / "second-name");
  for (const char* path : {"a", "a/small", "b/c", "empty", "nothing/here", "run"})
    fs::permissions(source / path, fs::perms(0701));
  const Sample sample = archive_of(source);
  // Outside are files with the right bytes, which would need only new metadata.
  const fs::path outside = make_tree(temp / "outside");
  fs::create_directories(target / "b");
  fs::create_directory_symlink(outside / "a", target / "a");
  fs::create_directory_symlink("../../outside/b/c", target / "b/c");
  fs::create_directory_symlink(outside / "nothing", target / "nothing");
  fs::create_directory_symlink(outside, target / "surplus");
  fs::create_symlink(outside / "b/large", target / "b/large");
  fs::create_symlink(outside / "missing", target / "empty");
  fs::create_hard_link(outside / "run", target / "run");
  fs::create_hard_link(outside / "a/small", target / "second-name");
  REQUIRE(linkat(AT_FDCWD, (outside / "link").c_str(), AT_FDCWD, (target / "link").c_str(), 0) ==
          0);
  const Snapshot before = full_snapshot(outside);

  CHECK(in_child([&] {
          if (is_old_kernel) forbid_newer_calls();
          const auto placed = place(sample, target, updating(true, Restore::kAll));
          expect(placed.has_value(), placed ? "" : placed.error().message);
        }).empty());
  CHECK(full_snapshot(outside) == before);
  CHECK(status_of(outside / "a/small").st_nlink == 1);
  CHECK(full_snapshot(target) == full_snapshot(source));
}

TEST_CASE("a symlink that is planted during an update is not followed") {
  const TempFolder temp;
  const fs::path source = make_tree(temp / "source"), target = temp / "target";
  fetch_to(sample_of(source), target);
  write_file(target / "a/surplus", "extra");
  write_file(source / "a/small", "other bytes");
  const Sample sample = archive_of(source);
  const auto store = Store::open(sample.manifest, sample.id, target, updating(true));
  REQUIRE(store);
  write_missing(**store, sample);
  fs::rename(target / "a", temp / "outside");
  fs::create_directory_symlink(temp / "outside", target / "a");
  const Snapshot before = full_snapshot(temp / "outside");

  (void)(*store)->commit();
  CHECK(full_snapshot(temp / "outside") == before);
}

TEST_CASE("symlinks of one version do not redirect the next") {
  const TempFolder temp;
  const fs::path outside = make_tree(temp / "outside");
  const Snapshot before = full_snapshot(outside);
  fs::create_directories(temp / "first");
  fs::create_directory_symlink(outside, temp / "first/door");
  write_file(temp / "second/door/run", "evil", true);
  fs::permissions(temp / "second/door", fs::perms::all);

  for (const char* version : {"first", "second", "first"}) {
    must_place(archive_of(temp / version), temp / "target", updating(true, Restore::kAll));
    CHECK(full_snapshot(temp / "target") == full_snapshot(temp / version));
    CHECK(full_snapshot(outside) == before);
  }
}

TEST_CASE("an update changes a volume, and nothing that is mounted inside it") {
  const TempFolder temp;
  const fs::path source = make_tree(temp / "source"), target = temp / "target";
  const Volume volume(target);
  if (!volume) return skip("needs the right to mount");
  fs::create_directory(source / "lost+found");
  fs::create_directory(target / "lost+found");
  fetch_to(sample_of(source), target);
  const Volume on_empty(target / "nothing/here"), on_surplus(target / "extra/data");
  write_file(target / "nothing/here/file", "kept");
  write_file(target / "extra/data/file", "kept");
  write_file(source / "a/small", "changed");

  CHECK(must_place(sample_of(source), target, updating(true)).counts == UpdateCounts{0, 1, 0, 0});
  CHECK(read_file(target / "a/small") == "changed");
  CHECK(read_file(target / "nothing/here/file") == "kept");
  CHECK(read_file(target / "extra/data/file") == "kept");
  write_file(source / "extra/data/new", "new");
  CHECK(contains(error_of(place(sample_of(source), target, updating())).message, "--except"));
}

TEST_CASE("an update makes a part whole, and removes its record") {
  const TempFolder temp;
  const fs::path source = make_tree(temp / "source"), target = temp / "target";
  StoreOptions options;
  options.part = PartPatterns{{"a/"}, {}};
  must_place(sample_of(source), target, options);
  REQUIRE(PartRecord::find(target));
  must_place(sample_of(source), target, updating());
  CHECK(snapshot(target) == snapshot(source));
  CHECK_FALSE(PartRecord::find(target));
}

TEST_CASE("an update joins and splits hard links, and changes metadata in place") {
  const TempFolder temp;
  const fs::path source = temp / "source", target = temp / "target";
  for (const char* name : {"a", "c", "d", "e"}) write_file(source / name, "same");
  fs::create_hard_link(source / "a", source / "b");
  must_place(archive_of(source), target, restoring());
  const ino_t e = status_of(target / "e").st_ino;
  fs::remove(source / "b");
  write_file(source / "b", "same");
  fs::remove(source / "d");
  fs::create_hard_link(source / "c", source / "d");
  fs::permissions(source / "e", fs::perms(0400));

  must_place(archive_of(source), target, updating());
  CHECK(full_snapshot(target) == full_snapshot(source));
  CHECK(status_of(target / "a").st_nlink == 1);
  CHECK(status_of(target / "b").st_nlink == 1);
  CHECK(status_of(target / "c").st_ino == status_of(target / "d").st_ino);
  CHECK(status_of(target / "e").st_ino == e);
}

TEST_CASE("an ordinary user updates read-only folders") {
  const TempFolder temp;
  const fs::path source = temp / "source";
  std::vector<Sample> versions;
  for (const char* name : {"old", "new"}) {
    write_file(source / name / "inner" / name, name);
    write_file(source / name / "inner/changed", name);
    for (const char* path : {"inner/changed", "inner", ""})
      fs::permissions(source / name / path, fs::perms(0555));
    versions.push_back(archive_of(source / name));
  }
  fs::permissions(temp.path(), fs::perms::all);
  CHECK(in_child([&] {
          become_nobody();
          for (const Sample& version : versions) {
            const auto placed = place(version, temp / "target", updating(true));
            expect(placed.has_value(), placed ? "" : placed.error().message);
          }
        }).empty());
  CHECK(snapshot(temp / "target") == snapshot(source / "new"));
  CHECK(mode_of(temp / "target") == 0555);
  CHECK(mode_of(temp / "target/inner") == 0555);
}

TEST_CASE("a second update is refused, by whatever path it reaches the folder") {
  const TempFolder temp;
  const Sample sample = sample_of(make_tree(temp / "source"));
  fs::create_directory(temp / "target");
  fs::create_directory_symlink("target", temp / "current");
  const auto first = Store::open(sample.manifest, sample.id, temp / "target", updating());
  REQUIRE(first);
  CHECK(error_of(place(sample, temp / "current", updating())).code == ErrorCode::kExists);
}

TEST_CASE("an updated file keeps its ACL, and a new one gets that of its own folder") {
  const TempFolder temp;
  const fs::path source = make_tree(temp / "source"), target = temp / "target";
  fetch_to(sample_of(source), target);
  if (!set_acl(target / "run", kAccessAclName)) return skip("needs ACLs");
  REQUIRE(set_acl(target, kDefaultAclName));
  REQUIRE(set_acl(target / "b", kDefaultAclName));
  REQUIRE(setxattr((target / "run").c_str(), "user.note", "n", 1, 0) == 0);
  for (const char* path : {"run", "a/small", "a/new", "b/new"}) write_file(source / path, "new");

  must_place(sample_of(source), target, updating());
  CHECK(has_xattr(target / "run", kAccessAclName));
  CHECK(has_xattr(target / "run", "user.note"));
  CHECK(has_xattr(target / "b/new", kAccessAclName));
  CHECK_FALSE(has_xattr(target / "a/small", kAccessAclName));
  CHECK_FALSE(has_xattr(target / "a/new", kAccessAclName));
}

TEST_CASE("an archive is opened neither by a lost ACL nor by an inherited one") {
  const bool is_update = GENERATE(false, true);
  const TempFolder temp;
  const fs::path source = make_tree(temp / "source"), target = temp / "shared/target";
  if (!set_acl(source / "a/small", kAccessAclName)) return skip("needs ACLs");
  REQUIRE(mode_of(source / "a/small") == 0660);
  fs::create_directory(temp / "shared");
  REQUIRE(set_acl(temp / "shared", kDefaultAclName));
  if (is_update) fs::create_directory(target);
  const Sample sample = archive_of(source);

  must_place(sample, target, updating());
  CHECK(mode_of(target / "a/small") == 0600);
  for (const char* path : {"a", "a/small", "b/c/d/deep"})
    CHECK_FALSE(has_xattr(target / path, kAccessAclName));
  CHECK(must_place(sample, target, updating()).counts == UpdateCounts());
}

TEST_CASE("an update of an archive opens no file to another group") {
  if (geteuid() != 0) return skip("needs root");
  const bool is_replaced = GENERATE(false, true), has_acl = GENERATE(false, true);
  const TempFolder temp;
  const fs::path source = make_tree(temp / "source"), target = temp / "target";
  const fs::path file = target / "a/small";
  REQUIRE(chmod((source / "a/small").c_str(), 0640) == 0);
  must_place(archive_of(source), target, updating());
  if (is_replaced) write_file(file, "other bytes");
  if (has_acl && !set_acl(file, kAccessAclName)) return skip("needs ACLs");
  const mode_t mode = has_acl ? 0640 : 0600;
  REQUIRE(chown(file.c_str(), 0, 1234) == 0);
  REQUIRE(chmod(file.c_str(), mode) == 0);

  must_place(archive_of(source), target, updating());
  struct stat status {};
  REQUIRE(stat(file.c_str(), &status) == 0);
  CHECK(status.st_gid == 1234);
  CHECK(mode_of(file) == mode);
  CHECK(has_xattr(file, kAccessAclName) == has_acl);
  CHECK(must_place(archive_of(source), target, updating()).counts == UpdateCounts());
}

TEST_CASE("a folder that changes its group is closed before files arrive in it") {
  if (geteuid() != 0) return skip("needs root");
  const TempFolder temp;
  const fs::path source = make_tree(temp / "source"), target = temp / "target";
  must_place(archive_of(source), target, restoring(Restore::kAll));
  REQUIRE(chown((target / "a").c_str(), 0, 1234) == 0);
  write_file(source / "a/secret", "new");
  write_file(source / "z", "last");
  const Sample sample = archive_of(source);
  {
    const auto store =
        Store::open(sample.manifest, sample.id, target, updating(false, Restore::kAll));
    REQUIRE(store);
    write_missing(**store, sample);
    write_file(target / "z/in-the-way", "stops the update half-way");
    CHECK_FALSE((*store)->commit());
  }
  CHECK(is_there(target / "a/secret"));
  CHECK((mode_of(target / "a") & 077) == 0);
  must_place(sample, target, updating(true, Restore::kAll));
  CHECK(full_snapshot(target) == full_snapshot(source));
}

TEST_CASE("an update refuses what would lose data by a likely mistake") {
  const TempFolder temp;
  const Sample sample = sample_of(make_tree(temp / "source"));
  write_file(temp / "app/logs/today", "kept");
  StoreOptions options = updating(true);
  options.part = PartPatterns{{}, {temp / "app/logs"}};
  CHECK(contains(error_of(place(sample, temp / "app", options)).message, "write '/logs'"));

  // This pattern may be meant as it is written, so its other reading is only spared.
  options.part = PartPatterns{{}, {"app/logs"}};
  must_place(sample, temp / "app", options);
  CHECK(is_there(temp / "app/logs/today"));

  const fs::path release = temp / "releases" / std::string(64, 'a');
  fs::create_directories(release);
  fs::create_directory_symlink(release, temp / "current");
  CHECK(contains(error_of(place(sample, temp / "current", updating())).message, "p2p deploy"));
}

TEST_CASE("an update refuses to delete folders that are nested beyond its limit") {
  const TempFolder temp;
  const Sample sample = sample_of(make_tree(temp / "source"));
  fs::path deep = temp / "target";
  for (std::size_t depth = 0; depth < kMaxSurplusDepth; ++depth) deep /= "d";
  write_file(deep / "d/file", "");
  CHECK(error_of(place(sample, temp / "target", updating(true))).code == ErrorCode::kLimit);
  fs::remove_all(deep / "d");
  must_place(sample, temp / "target", updating(true));
  CHECK(snapshot(temp / "target") == snapshot(temp / "source"));
}

TEST_CASE("an update whose sync has failed changes nothing, and fetches its data again") {
  const TempFolder temp;
  const fs::path source = make_tree(temp / "source"), target = temp / "target";
  fetch_to(sample_of(source), target);
  write_file(source / "run", "#!/bin/zz\n");
  const Sample sample = sample_of(source);
  CHECK(in_child([&] {
          const auto store = Store::open(sample.manifest, sample.id, target, updating());
          const ChunkIndex last = sample.count() - 1;
          expect((*store)->write_chunk(last, sample.chunks[last]).has_value(), "a write failed");
          fail_syncs();
          expect(!(*store)->commit(), "it was committed");
        }).empty());
  CHECK(read_file(target / "run") == "#!/bin/sh\n");
  CHECK(must_place(sample, target, updating()).fetched == 1);
  CHECK(snapshot(target) == snapshot(source));
}

TEST_CASE("an update removes an abandoned partial folder of its target, but not one in use") {
  const TempFolder temp;
  const fs::path source = make_tree(temp / "source"), target = temp / "target";
  const Sample sample = sample_of(source);
  auto unfinished = Store::open(sample.manifest, sample.id, target, {}).value();
  fs::create_directory(target);

  must_place(sample, target, updating());
  CHECK(is_there(temp / ".target.p2p-partial"));
  unfinished.reset();
  must_place(sample, target, updating());
  CHECK_FALSE(is_there(temp / ".target.p2p-partial"));
}
