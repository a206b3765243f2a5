#include "content/verified_chunks.h"

#include <algorithm>
#include <catch2/catch.hpp>
#include <random>

#include "crypto/digest.h"

using namespace p2p;

namespace {

struct MemoryChunks : ChunkReader, ChunkWriter {
  Status read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const override {
    read_bytes += out.size();
    std::copy_n(bytes.data() + layout.offset_of(chunk) + offset, out.size(), out.data());
    return {};
  }
  Status write_chunk(ChunkIndex chunk, ByteView data) override {
    std::ranges::copy(data, bytes.data() + layout.offset_of(chunk));
    return {};
  }
  const Layout layout{1'100'001, 512 * 1024};
  Bytes bytes = Bytes(layout.total_bytes);
  mutable std::size_t read_bytes = 0;
};

struct VerifiedFixture {
  VerifiedFixture() {
    for (auto& byte : disk->bytes) byte = static_cast<std::uint8_t>(random());
    right = disk->bytes;
  }
  ByteView chunk(ChunkIndex index) const {
    return ByteView(right).subspan(layout.offset_of(index), layout.length_of(index));
  }
  VerifiedChunks::Config config() {
    return {layout, [this](ChunkIndex index) { return chunk_digest(chunk(index)); }, disk, disk,
            [this](const Error&) { ++reports; }};
  }
  std::uint32_t below(std::uint32_t end) { return static_cast<std::uint32_t>(random() % end); }

  std::mt19937 random{7};
  const std::shared_ptr<MemoryChunks> disk = std::make_shared<MemoryChunks>();
  const Layout layout = disk->layout;
  Bytes right;
  int reports = 0;
};

}  // namespace

TEST_CASE_METHOD(VerifiedFixture, "a verified read never returns a flipped bit") {
  for (int round = 1; round <= 300; ++round) {
    VerifiedChunks verified(config());
    const ChunkIndex index = below(layout.chunk_count());
    const std::uint32_t offset = below(layout.length_of(index));
    const std::uint32_t length = 1 + (below(layout.length_of(index) - offset) >> below(16));
    Bytes out(length);
    if (round % 3 == 1) REQUIRE(verified.read(index, offset, out));
    if (round % 3 == 2) REQUIRE(verified.write_chunk(index, chunk(index)));

    std::uint8_t& victim = disk->bytes[layout.offset_of(index) + offset + below(length)];
    const auto bit = static_cast<std::uint8_t>(1 << below(8));
    victim ^= bit;
    for (int again = 0; again < 2; ++again) {
      const Status read = verified.read(index, offset, out);
      REQUIRE_FALSE(read);
      CHECK(read.error().code == ErrorCode::kCorrupt);
    }
    CHECK(reports == round);

    victim ^= bit;
    REQUIRE(verified.read(index, offset, out));
    CHECK(std::ranges::equal(out, chunk(index).subspan(offset, length)));
  }
}

TEST_CASE_METHOD(VerifiedFixture, "only the first small read of a chunk reads all of it") {
  const VerifiedChunks verified(config());
  Bytes out(4096);
  REQUIRE(verified.read(1, 300'000, out));
  CHECK(disk->read_bytes == layout.chunk_bytes);
  REQUIRE(verified.read(1, 4096, out));
  CHECK(disk->read_bytes == layout.chunk_bytes + kChecksumBlockBytes);
}

TEST_CASE_METHOD(VerifiedFixture, "beyond kMaxBlockChecksums a block does not pass for another") {
  // The next content's blocks get the same slots as those of the first.
  const VerifiedChunks first(config());
  auto filler = config();
  filler.layout.chunk_bytes = kChecksumBlockBytes;  // or its blocks would grow
  filler.layout.total_bytes =
      (kMaxBlockChecksums - layout.total_bytes / kChecksumBlockBytes - 2) * kChecksumBlockBytes;
  const VerifiedChunks between(filler);
  auto other = config();
  other.hash_of = [](ChunkIndex) { return Digest(); };
  VerifiedChunks next(other);

  Bytes out(4096);
  REQUIRE(first.read(0, 0, out));
  CHECK_FALSE(next.read(0, 0, out));
  REQUIRE(next.write_chunk(0, chunk(0)));
  disk->read_bytes = 0;
  CHECK(first.read(0, 0, out));
  CHECK(disk->read_bytes == layout.chunk_bytes);
}

TEST_CASE("the checksums of a content of 200 GiB do not displace each other") {
  struct Zeros : ChunkReader {
    Status read(ChunkIndex, std::uint32_t, MutableBytes out) const override {
      std::ranges::fill(out, 0);
      return {};
    }
  };
  int hashed = 0;
  const auto hash_of = [&, hash = chunk_digest(Bytes(kMaxChunkBytes))](ChunkIndex) {
    return ++hashed, hash;
  };
  const VerifiedChunks chunks(
      {{std::uint64_t{200} << 30, kMaxChunkBytes}, hash_of, std::make_shared<Zeros>()});
  Bytes page(4096);
  for (int round = 0; round < 2; ++round)
    for (const ChunkIndex gib : {0U, 64U, 128U, 192U}) REQUIRE(chunks.read(gib * 256, 5000, page));
  CHECK(hashed == 4);
}
