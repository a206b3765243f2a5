// What readers need next, by what they have read.
#include "engine/read_ahead.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace std::chrono_literals;
using engine::ReadAhead;

namespace {

constexpr std::uint32_t kChunk = 1 << 20;
constexpr ChunkIndex kChunks = 1000;
const Layout kLayout{std::uint64_t{kChunks} * kChunk, kChunk};
constexpr std::size_t kBlock = 128 * 1024;

struct Reads {
  ReadAhead ahead{kLayout};
  Bitfield have{kChunks};
  Time now{};

  // `count` blocks from an offset on, one after another.
  void forward(std::uint64_t offset, int count) {
    for (int i = 0; i < count; ++i) ahead.on_read(offset + i * kBlock, kBlock, now);
  }
  std::vector<ChunkIndex> next() const { return ahead.next(have, now); }
};

}  // namespace

TEST_CASE("A read here and there needs its own chunk alone") {
  Reads reads;
  for (const ChunkIndex chunk : {700u, 3u, 500u}) reads.forward(std::uint64_t{chunk} * kChunk, 1);
  CHECK(reads.next() == std::vector<ChunkIndex>{500, 3, 700});
  reads.have.set(3);
  CHECK(reads.next() == std::vector<ChunkIndex>{500, 700});
  // Also at the end of the chunk.
  Reads last;
  last.forward(kChunk - kBlock, 1);
  CHECK(last.next() == std::vector<ChunkIndex>{0});
}

TEST_CASE("Who reads on gets as much again as it has read") {
  Reads reads;
  reads.forward(0, 4 * 8);  // four chunks
  CHECK(reads.next() == std::vector<ChunkIndex>{3, 4, 5, 6, 7});
  reads.forward(4 * kChunk, 500 * 8);
  CHECK(reads.next().size() == 65);
}

TEST_CASE("What the kernel asks for at once may come in any order") {
  Reads reads;
  for (const int block : {1, 0, 3, 2, 5, 4, 7, 6, 9, 8, 11, 10})
    reads.ahead.on_read(block * kBlock, kBlock, reads.now);
  CHECK(reads.next() == std::vector<ChunkIndex>{1, 2});
}

TEST_CASE("Who reads backward gets what comes before") {
  Reads reads;
  for (int i = 1; i <= 24; ++i) reads.ahead.on_read(100 * kChunk - i * kBlock, kBlock, reads.now);
  CHECK(reads.next() == std::vector<ChunkIndex>{97, 96, 95, 94});
  // Never past the beginning.
  Reads first;
  for (int i = 1; i <= 16; ++i) first.ahead.on_read(2 * kChunk - i * kBlock, kBlock, first.now);
  CHECK(first.next() == std::vector<ChunkIndex>{0});
}

TEST_CASE("Readers are told apart, and forgotten when they read no more") {
  Reads reads;
  for (int i = 0; i < 16; ++i) {
    reads.forward(i * kBlock, 1);
    reads.forward(500 * std::uint64_t{kChunk} + i * kBlock, 1);
  }
  CHECK(reads.next() == std::vector<ChunkIndex>{501, 502, 503, 1, 2, 3});
  reads.now += 2s;
  reads.forward(2 * kChunk, 1);
  reads.now += 2s;
  CHECK(reads.next() == std::vector<ChunkIndex>{2, 3, 4});
  reads.now += 2s;
  CHECK(reads.next().empty());
}

TEST_CASE("Nothing is needed past the end of the content") {
  Reads reads;
  reads.forward(std::uint64_t{kChunks - 2} * kChunk, 16);
  CHECK(reads.next() == std::vector<ChunkIndex>{kChunks - 1});
}
