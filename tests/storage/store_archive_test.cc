// A store that restores an archive's metadata, and keeps holes.
#include <sys/xattr.h>
#include <unistd.h>

#include <catch2/catch.hpp>

#include "content/zeros.h"
#include "storage/files/holes.h"
#include "tests/storage/update_support.h"
#include "tests/storage/volume.h"
#include "tests/support/child.h"
#include "tests/support/skip.h"

using namespace p2p;
using namespace p2p::test;

namespace {

std::uint64_t allocated_bytes(const fs::path& path) {
  return static_cast<std::uint64_t>(status_of(path).st_blocks) * 512;
}

// 8 MiB with data in four blocks. The small file before it shifts it against the chunks.
fs::path make_sparse_tree(const fs::path& root) {
  std::string image(std::size_t{8} << 20, '\0');
  for (const std::size_t block : {0, 17, 700, 1500})
    image.replace(block * kHoleBytes, kHoleBytes, random_text(kHoleBytes, block));
  write_file(root / "a", "odd");
  write_file(root / "image", image);
  write_file(root / "zeros", std::string(300'000, '\0'));
  return root;
}

}  // namespace

TEST_CASE("runs of zeros are not fetched, and become holes unless they are to be allocated") {
  const TempFolder temp;
  const Sample sample = sample_of(make_sparse_tree(temp / "source"));
  {
    const auto store = open_store(sample, temp / "sparse");
    CHECK(store->resumed() == zero_chunks(*sample.manifest));
    CHECK(sample.count() - store->resumed().count() == 4);
    write_missing(*store, sample);
    CHECK(reads_all(*store, sample));
    succeed(store->commit());
  }
  CHECK(snapshot(temp / "sparse") == snapshot(temp / "source"));
  CHECK(allocated_bytes(temp / "sparse/image") <= 8 * kHoleBytes);
  CHECK(allocated_bytes(temp / "sparse/zeros") <= kHoleBytes);
  CHECK(*sample_of(temp / "sparse").manifest == [&] {
    Manifest renamed = *sample.manifest;
    renamed.name = "sparse";
    return renamed;
  }());

  StoreOptions options;
  options.placement.allocates = true;
  must_place(sample, temp / "dense", options);
  CHECK(snapshot(temp / "dense") == snapshot(temp / "source"));
  CHECK(allocated_bytes(temp / "dense/image") >= std::uint64_t{8} << 20);
}

TEST_CASE("zeros replace what an earlier run has left in their place") {
  const TempFolder temp;
  const Sample sample = sample_of(make_sparse_tree(temp / "source"));
  open_store(sample, temp / "target");
  write_file(partial_of(temp / "target") / "data/image", std::string(std::size_t{8} << 20, 'x'));
  fetch_to(sample, temp / "target");
  CHECK(snapshot(temp / "target") == snapshot(temp / "source"));
}

TEST_CASE("a sparse write leaves the same bytes as a plain one") {
  const TempFolder temp;
  Random random(6);
  for (int round = 0; round < 100; ++round) {
    std::string expected = random_text(random.below(30'000), round);
    write_file(temp / "file", expected);
    const Fd file(::open((temp / "file").c_str(), O_RDWR | O_CLOEXEC));
    std::string bytes;
    while (bytes.empty() || random.below(3) > 0)
      bytes += std::string(1 + random.below(10'000), static_cast<char>(random.below(2)));
    const std::size_t offset = random.below(2) * random.below(40'000);
    REQUIRE(try_write_sparse(file.get(), bytes_of(bytes), offset) == 0);
    expected.resize(std::max(expected.size(), offset + bytes.size()));
    REQUIRE(read_file(temp / "file") == expected.replace(offset, bytes.size(), bytes));
  }
}

TEST_CASE("a sparse content fits on a volume that is smaller than its size") {
  const TempFolder temp;
  const Volume volume(temp / "volume");
  if (!volume) return skip("needs the right to mount");
  write_file(temp / "image", "data");
  fs::resize_file(temp / "image", std::uint64_t{24} << 20);
  const Sample sample = sample_of(temp / "image");
  StoreOptions options;
  options.placement.allocates = true;
  CHECK(error_of(place(sample, temp / "volume/image", options)).code == ErrorCode::kDiskFull);
  fetch_to(sample, temp / "volume/image");
  CHECK(snapshot(temp / "volume/image") == snapshot(temp / "image"));
}

TEST_CASE("owners, setuid bits and privileged attributes are restored only when asked for") {
  if (geteuid() != 0) return skip("needs root");
  const TempFolder temp;
  const fs::path source = make_tree(temp / "source"), run = source / "run";
  REQUIRE(chown(run.c_str(), 1234, 5678) == 0);
  REQUIRE(chmod(run.c_str(), 06750) == 0);
  REQUIRE(chmod((source / "a").c_str(), 03777) == 0);
  if (setxattr(run.c_str(), "user.note", "n", 1, 0) != 0 ||
      setxattr(run.c_str(), "trusted.note", "t", 1, 0) != 0)
    return skip("needs extended attributes");
  fs::create_hard_link(run, source / "a/run");
  const Sample sample = archive_of(source);

  must_place(sample, temp / "cache", restoring(Restore::kNothing));
  CHECK(mode_of(temp / "cache/run") < 01000);
  CHECK(status_of(temp / "cache/run").st_uid == 0);
  CHECK_FALSE(has_xattr(temp / "cache/run", "user.note"));

  must_place(sample, temp / "plain", restoring());
  CHECK(mode_of(temp / "plain/run") == 0700);  // root is not in the group
  CHECK(mode_of(temp / "plain/a") == 03777);
  CHECK(status_of(temp / "plain/run").st_uid == 0);
  CHECK(status_of(temp / "plain/run").st_nlink == 2);
  CHECK(has_xattr(temp / "plain/run", "user.note"));
  CHECK_FALSE(has_xattr(temp / "plain/run", "trusted.note"));

  must_place(sample, temp / "all", restoring(Restore::kAll));
  must_place(sample, temp / "plain", updating(false, Restore::kAll));
  for (const char* target : {"all", "plain"}) {
    CHECK(full_snapshot(temp / target) == full_snapshot(source));
    CHECK(has_xattr(temp / target / "run", "trusted.note"));
  }

  fs::permissions(temp.path(), fs::perms::all);
  CHECK(in_child([&] {
          become_nobody();
          const auto placed = place(sample, temp / "user", restoring(Restore::kAll));
          expect(!placed && contains(placed.error().message, "needs root"), "it was not refused");
        }).empty());
}

TEST_CASE("parts of an archive arrive with their folders' metadata") {
  const TempFolder temp;
  const fs::path source = make_tree(temp / "source");
  fs::permissions(source / "b/c", fs::perms(0700));
  const Sample sample = archive_of(source);
  for (const PartPatterns& patterns : {PartPatterns{{"a/"}, {}}, PartPatterns{{}, {"a/"}}}) {
    StoreOptions options = restoring();
    options.part = patterns;
    must_place(sample, temp / "target", options);
  }
  CHECK(full_snapshot(temp / "target") == full_snapshot(source));
}

TEST_CASE("a private archive closes a volume before it is filled, or is refused") {
  const TempFolder temp;
  const Volume volume(temp / "volume");
  if (!volume) return skip("needs the right to mount");
  const fs::path source = make_tree(temp / "source");
  fs::permissions(source, fs::perms(0700));
  const Sample sample = archive_of(source);
  fs::permissions(temp.path(), fs::perms::all);
  CHECK(in_child([&] {
          become_nobody();
          const auto placed = place(sample, temp / "volume", restoring());
          expect(!placed && contains(placed.error().message, "is private"), "it was not refused");
        }).empty());

  const auto store = Store::open(sample.manifest, sample.id, temp / "volume", restoring());
  REQUIRE(store);
  CHECK((mode_of(temp / "volume") & 077) == 0);
  write_missing(**store, sample);
  succeed((*store)->commit());
  CHECK(full_snapshot(temp / "volume") == full_snapshot(source));
}

TEST_CASE("a fetch resumes after a commit that has made its files read-only") {
  const TempFolder temp;
  const fs::path source = make_tree(temp / "source");
  fs::create_hard_link(source / "b/large", source / "twin");
  for (const char* path : {"b/large", "b/c/d/deep", "b"})
    fs::permissions(source / path, fs::perms(0500));
  const Sample sample = archive_of(source);
  fs::permissions(temp.path(), fs::perms::all);
  CHECK(in_child([&] {
          become_nobody();
          {
            const auto store =
                Store::open(sample.manifest, sample.id, temp / "target", restoring());
            for (ChunkIndex i = 0; i < sample.count(); ++i)
              expect((*store)->write_chunk(i, sample.chunks[i]).has_value(), "a write failed");
            fs::create_directory(temp / "target");
            expect(!(*store)->commit(), "the target was replaced");
            fs::remove(temp / "target");
          }
          const auto placed = place(sample, temp / "target", restoring());
          expect(placed.has_value(), placed ? "" : placed.error().message);
        }).empty());
  CHECK(snapshot(temp / "target") == snapshot(source));
  CHECK(status_of(temp / "target/twin").st_nlink == 2);
}
