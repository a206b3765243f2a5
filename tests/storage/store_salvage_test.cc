// A store that begins with another copy of its content.
#include <catch2/catch.hpp>

#include "storage/download/store.h"
#include "storage/files/copy_chunks.h"
#include "tests/storage/disk_support.h"

using namespace p2p;
using namespace p2p::test;

namespace {

struct OtherCopy {
  OtherCopy() {
    write_file(source / "a", random_text(std::size_t{20} * kMinChunkBytes, 1));
    write_file(source / "b/c", random_text(100, 2));
    sample = sample_of(source);
    options.salvage = source;
  }

  Result<std::unique_ptr<Store>> open() const {
    return Store::open(sample.manifest, sample.id, temp / "target", options);
  }

  TempFolder temp;
  fs::path source = temp / "source";
  Sample sample;
  StoreOptions options;
};

}  // namespace

TEST_CASE_METHOD(OtherCopy, "an intact copy fills a store, whose files are independent of it") {
  const auto store = open().value();
  REQUIRE(store->resumed().all());
  succeed(store->commit());

  write_file(source / "a", "changed");
  CHECK(sample_of(temp / "target").manifest->chunk_hashes == sample.manifest->chunk_hashes);
}

TEST_CASE_METHOD(OtherCopy, "a damaged copy gives a store its intact chunks") {
  std::string text = read_file(source / "a");
  text[std::size_t{3} * kMinChunkBytes] ^= 1;
  write_file(source / "a", text);
  fs::remove(source / "b/c");

  const auto store = open().value();
  Bitfield expected(sample.count(), true);
  expected.reset(3);
  expected.reset(20);
  CHECK(store->resumed() == expected);

  write_missing(*store, sample);
  succeed(store->commit());
  CHECK(sample_of(temp / "target").manifest->chunk_hashes == sample.manifest->chunk_hashes);
}

TEST_CASE_METHOD(OtherCopy, "a store takes only the selected chunks of a copy") {
  Bitfield some(sample.count());
  const bool selects_any = GENERATE(true, false);
  if (selects_any) some.set(5);
  options.salvage_only = selects_any ? some : Bitfield();

  CHECK(open().value()->resumed() == some);
}

TEST_CASE("a copy of chunks ends at its first error, and when it is stopped") {
  const Layout layout = Manifest{.chunk_bytes = kMinChunkBytes,
                                 .entries = {{.size_bytes = std::uint64_t{9} * kMinChunkBytes}}}
                            .layout();
  const Bitfield all(layout.chunk_count(), true);
  const auto fails_once = [](ChunkIndex chunk, MutableBytes) -> Result<bool> {
    if (chunk == 4) return disk_full_error("full");
    return true;
  };
  CHECK(copy_chunks(layout, all, fails_once, {}).error().code == ErrorCode::kDiskFull);

  std::stop_source stop;
  const auto stops = [&](ChunkIndex, MutableBytes) -> Result<bool> { return stop.request_stop(); };
  CHECK(copy_chunks(layout, all, stops, stop.get_token()).error().code == ErrorCode::kInterrupted);
}
