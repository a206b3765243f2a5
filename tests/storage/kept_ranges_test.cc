#include "storage/kept_ranges.h"

#include <catch2/catch.hpp>

#include "base/random.h"
#include "crypto/digest.h"
#include "storage/hash_record.h"

using namespace p2p;

namespace {

// The bytes of a file are its inode and its ctime.
std::vector<std::uint64_t> modelled_bytes(const std::vector<FileStamp>& files) {
  std::vector<std::uint64_t> bytes;
  for (const FileStamp& file : files)
    bytes.insert(bytes.end(), file.size_bytes,
                 file.inode + static_cast<std::uint64_t>(file.ctime_ns));
  return bytes;
}

HashRecord record_of_files(std::size_t count) {
  HashRecord record{kMinChunkBytes, {}, {chunk_digest({})}};
  for (std::uint64_t i = 1; i <= count; ++i) record.stamps.push_back({.size_bytes = 3, .inode = i});
  return record;
}

}  // namespace

TEST_CASE("chunks that both sides have kept are equal, however files change or swap names") {
  const HashRecord record = record_of_files(40);
  Random random(1);
  std::size_t kept_chunks = 0;
  for (int round = 0; round < 1000; ++round) {
    std::vector<FileStamp> source = record.stamps;
    source.erase(source.begin() + static_cast<std::ptrdiff_t>(random.below(30)));
    source.insert(source.begin() + 30, {.size_bytes = random.below(9), .inode = 99});
    std::vector<FileStamp> target = source;
    for (auto* const side : {&source, &target}) {
      (*side)[random.below(30)].ctime_ns = side == &source ? 100 : 200;
      std::swap((*side)[random.below(30)], (*side)[random.below(30)]);
    }

    const auto ours = modelled_bytes(target), theirs = modelled_bytes(source);
    const Layout layout{ours.size(), 2};
    const Bitfield kept =
        chunks_kept_by_both(kept_since(record, source), kept_since(record, target), layout);
    for (ChunkIndex at = 0; at < ours.size(); ++at)
      if (kept.test(at / 2)) REQUIRE(ours[at] == theirs[at]);
    kept_chunks += kept.count();
  }
  CHECK(kept_chunks > 40'000);
}

TEST_CASE("records of different or unknown bytes have no chunk in common") {
  HashRecord record = record_of_files(4);
  const auto kept = [&] { return kept_since(record, record.stamps); };
  const KeptRanges source = kept();
  CHECK(chunks_kept_by_both(source, kept(), {12, 2}).all());

  record.chunk_hashes[0].bytes[0] ^= 1U;
  CHECK(chunks_kept_by_both(source, kept(), {12, 2}).none());
  record.chunk_hashes[0] = {};
  CHECK(chunks_kept_by_both(kept(), kept(), {12, 2}).none());
}

TEST_CASE("only the kMaxKeptRanges longest ranges are listed") {
  const HashRecord record = record_of_files(4 * kMaxKeptRanges);
  std::vector<FileStamp> stamps = record.stamps;
  for (std::size_t i = 0; i < 3 * kMaxKeptRanges; i += 2) stamps[i].inode = 0;

  const KeptRanges kept = kept_since(record, stamps);
  CHECK(kept.ranges.size() == kMaxKeptRanges);
  CHECK(kept.ranges.back().bytes > kMaxKeptRanges);
}
