#include "engine/url/download/chunk_prefetcher.h"

#include <algorithm>
#include <array>
#include <atomic>
#include <catch2/catch.hpp>

namespace p2p::engine {
namespace {

constexpr ChunkIndex kNumberedChunks = 200, kUnreadableChunk = 150;

// Each byte is the number of its chunk.
struct NumberedChunks : ChunkReader {
  Status read(ChunkIndex chunk, std::uint32_t /*offset*/, MutableBytes out) const override {
    ++reads.at(chunk);
    std::ranges::fill(out, static_cast<std::uint8_t>(chunk));
    return chunk == kUnreadableChunk ? Error{ErrorCode::kIo, "bad sector"} : Status();
  }
  mutable std::array<std::atomic<int>, kNumberedChunks> reads{};
};

TEST_CASE("a prefetcher returns the requested chunks, and reads none twice or past its end") {
  const ChunkIndex end = GENERATE(0U, 100U, kNumberedChunks);
  const ChunkIndex step = GENERATE(1U, 7U, 75U);
  Layout layout;
  layout.chunk_bytes = 64 * 1024;
  layout.total_bytes = std::uint64_t{kNumberedChunks} * layout.chunk_bytes - 5;
  const auto source = std::make_shared<NumberedChunks>();
  {
    ChunkPrefetcher chunks(source, layout, end);
    for (ChunkIndex chunk = 0; chunk < kNumberedChunks; chunk += step) {
      CHECK(chunks.get(chunk).has_value() == (chunk != kUnreadableChunk));
      if (const auto again = chunks.get(chunk))
        CHECK(std::ranges::count(*again, chunk) == layout.length_of(chunk));
    }
  }
  for (ChunkIndex chunk = 0; chunk < kNumberedChunks; ++chunk)
    CHECK(source->reads.at(chunk) <= (chunk < end || chunk % step == 0 ? 1 : 0));
}

}  // namespace
}  // namespace p2p::engine
