// Evicting chunks from a partial folder. Crashes are covered in store_crash_test.cc.
#include <sys/mount.h>

#include <catch2/catch.hpp>

#include "tests/storage/disk_support.h"
#include "tests/support/child.h"

using namespace p2p;
using namespace p2p::test;

namespace {

// These helpers use expect(), so that they also work in a child process.
std::unique_ptr<Store> reopen(const Sample& sample, const fs::path& target) {
  auto store = Store::open(sample.manifest, sample.id, target, {.checks_space = false});
  expect(store.has_value(), store ? "" : store.error().message);
  return std::move(*store);
}

void fill(const Sample& sample, const fs::path& target) {
  const auto store = reopen(sample, target);
  for (ChunkIndex i = 0; i < sample.count(); ++i)
    expect(store->resumed().test(i) || store->write_chunk(i, sample.chunks[i]), "write failed");
  expect(reads_all(*store, sample), "a resumed chunk is damaged");
  expect(store->checkpoint(Bitfield(sample.count(), true)).has_value(), "checkpoint failed");
}

// Returns the chunks that the next open() resumes.
Bitfield evict(const Sample& sample, const fs::path& target, const Bitfield& chunks) {
  auto store = reopen(sample, target);
  const Status evicted = store->evict(chunks);
  expect(evicted.has_value(), evicted ? "" : evicted.error().message);
  Bitfield left = store->resumed();
  store.reset();
  expect(reopen(sample, target)->resumed() == left, "open() and evict() disagree");
  return left;
}

Bitfield range(const Sample& sample, ChunkIndex first, ChunkIndex end) {
  Bitfield chunks(sample.count());
  for (ChunkIndex i = first; i < end; ++i) chunks.set(i);
  return chunks;
}

}  // namespace

TEST_CASE("after evicting any chunks, exactly the others are resumed") {
  const TempFolder temp;
  const bool is_folder = GENERATE(false, true);
  const Sample sample =
      is_folder ? sample_of(make_tree(temp / "tree")) : file_sample(temp, 400'000);
  Random random(1);
  for (int round = 0; round <= 12; ++round) {
    Bitfield evicted(sample.count()), kept(sample.count());
    for (ChunkIndex i = 0; i < sample.count(); ++i)
      (random.chance(round / 12.0) ? evicted : kept).set(i);
    fill(sample, temp / "out");
    CHECK(evict(sample, temp / "out", evicted) == kept);
  }
  fetch_to(sample, temp / "out");
  CHECK(snapshot(temp / "out") == snapshot(temp / (is_folder ? "tree" : "source-1")));
}

TEST_CASE("evicting frees space on a disk without a free block or inode") {
  const TempFolder temp;
  for (unsigned i = 0; i < 100; ++i)
    write_file(temp / "tree/a" / std::to_string(i), random_text(1000, i));
  write_file(temp / "tree/B", "collides with b, so open() probes the file system");
  write_file(temp / "tree/b", random_text(500'000, 100));
  const bool is_folder = GENERATE(false, true);
  const Sample sample = sample_of(temp / (is_folder ? "tree" : "tree/b"));
  const fs::path disk = temp / "disk";
  fs::create_directory(disk);
  CHECK(in_child([&] {
          mount_memory(disk, "size=2m,nr_inodes=200");
          fill(sample, disk / "out");
          for (int i = 0; i < 200; ++i)
            std::ofstream(disk / std::to_string(i)) << std::string(100'000, 'x');
          expect(fs::space(disk).available == 0, "the disk is not full");
          expect(
              evict(sample, disk / "out", range(sample, 0, 5)) == range(sample, 5, sample.count()),
              "other chunks were lost");
          expect(fs::space(disk).available > std::uint64_t{4} * kMinChunkBytes,
                 "too little was freed");
          expect(!is_folder || fs::is_empty(partial_of(disk / "out") / "data/a"),
                 "small files remain");
        }) == "");
}

TEST_CASE("evicting drops all data on a file system without hole punching") {
  const TempFolder temp;
  const Sample sample = file_sample(temp, 400'000);
  const fs::path disk = temp / "disk";
  fs::create_directory(disk);
  CHECK(in_child([&] {
          mount_memory(disk, "size=1m");  // for its private mount namespace
          expect(mount("disk", disk.c_str(), "ramfs", 0, nullptr) == 0, "cannot mount a ramfs");
          fill(sample, disk / "out");
          expect(evict(sample, disk / "out", range(sample, 1, 2)).none(), "chunks remain");
          expect(!is_there(partial_of(disk / "out") / "data"), "data remains");
          fill(sample, disk / "out");
        }) == "");
}

TEST_CASE("the space check counts only selected chunks") {
  const TempFolder temp;
  const Sample sample = file_sample(temp, 2'000'000);
  const fs::path disk = temp / "disk";
  fs::create_directory(disk);
  CHECK(in_child([&] {
          mount_memory(disk, "size=1m");
          const auto open = [&](ChunkIndex count) {
            return Store::open(sample.manifest, sample.id, disk / "out",
                               {.selected = range(sample, 0, count)});
          };
          const auto large = open(sample.count() - 1);
          expect(!large && large.error().code == ErrorCode::kDiskFull,
                 "a large selection is accepted");
          expect(open(2).has_value(), "a small selection is refused");
        }) == "");
}
