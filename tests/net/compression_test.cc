#include "net/connection/compression.h"

#include <algorithm>
#include <catch2/catch.hpp>
#include <cstring>

#include "base/random.h"
#include "net/connection/chunk_inbox.h"
#include "net/connection/outbox.h"

using namespace p2p;
using namespace p2p::net;

namespace {

Bytes random_bytes(std::size_t size, std::uint64_t seed, unsigned kinds = 256) {
  Random random(seed);
  Bytes bytes(size);
  for (std::uint8_t& byte : bytes) byte = static_cast<std::uint8_t>(random.below(kinds));
  return bytes;
}

Bytes decompressed(Bytes block, const std::vector<CompressedPart>& parts) {
  MutableBytes rest = block;
  for (const CompressedPart& part : parts) {
    const Bytes compressed(rest.begin(), rest.begin() + part.compressed_bytes);
    if (!compressed.empty())
      CHECK(decompress(compressed, rest.first(part.plain_bytes)).value() == part.plain_bytes);
    rest = rest.subspan(part.plain_bytes);
  }
  return block;
}

Bytes frame_of_zeros(std::size_t size) {
  Bytes block(size);
  block.resize(compress(block).at(0).compressed_bytes);
  return block;
}

const Layout kTwoChunks{2 * std::uint64_t{512 * 1024}, 512 * 1024};

ChunkInbox inbox_lacking(const std::vector<ByteRange>& ranges) {
  ChunkInbox inbox(std::make_shared<BufferPool>());
  inbox.on_partial(peer::Partial{{{1, ranges}}}, kTwoChunks);
  inbox.on_requested(1);
  return inbox;
}

// Sends the ranges from an outbox to an inbox, checks them, and returns the bytes on the wire.
std::size_t send_ranges(const Bytes& chunk, const std::vector<ByteRange>& ranges,
                        ByteView prefix = {}) {
  const std::vector<ByteRange> all =
      ranges.empty() ? std::vector<ByteRange>{{0, kTwoChunks.chunk_bytes}} : ranges;
  init_crypto();
  const Secret key = Secret::random();
  Sealer sealer(Cipher::kChaCha20Poly1305, key);
  Opener opener(Cipher::kChaCha20Poly1305, key);
  ChunkInbox inbox = inbox_lacking(ranges);
  Outbox outbox;
  outbox.push_chunk(1, ranges);
  while (const auto block = outbox.next_read(kTwoChunks)) {
    const auto buffer = std::make_shared<ChunkBuffer>(Outbox::kMinBlockBytes);
    std::uint8_t* to = buffer->payload();
    for (const ByteRange& range : block->ranges)
      to = std::copy_n(&chunk[range.offset], range.bytes, to);
    const MutableBytes bytes(buffer->payload(), block->bytes);
    const PrefixUse use{prefix, 0, block->offset, std::uint32_t(bytes_of_ranges(all))};
    outbox.on_read(
        *block, buffer,
        compress(bytes, Effort::kFast, prefix.empty() ? std::nullopt : std::optional(use)));
  }
  Bytes out, plain(kPartBytes);
  std::size_t sent = 0, received = 0;
  BufferRef whole;
  while (!whole) {
    const Outbox::Filled filled = outbox.fill(out, &sealer, kTwoChunks, 5000);
    sent += filled.frame.size();
    const ByteView body = opener.open(filled.frame).value();
    const std::uint32_t field = get_u32(body.data() + 4), offset = field & (kPrefixBit - 1);
    const ByteView payload = body.subspan(kDataHeaderBytes);
    const auto progress = [&] {
      if (field == offset) return inbox.on_data(1, offset, payload, kTwoChunks);
      if ((field & kPrefixBit) != 0)
        return inbox.on_prefixed(1, offset, PrefixedFrame::parse(payload).value(), kTwoChunks);
      const std::size_t size = decompress(payload, plain).value();
      return inbox.on_decompressed(1, offset, ByteView(plain).first(size), kTwoChunks);
    }();
    REQUIRE(progress.has_value());
    received += progress->bytes;
    whole = progress->whole;
    for (const PrefixedFrame& frame : progress->prefixed)
      REQUIRE(frame.decode(prefix, {whole->payload(), kTwoChunks.chunk_bytes}));
    REQUIRE(filled.ends.has_value() == (whole != nullptr));
  }
  CHECK(received == bytes_of_ranges(all));
  for (const ByteRange& range : all)
    REQUIRE(std::memcmp(&chunk[range.offset], whole->payload() + range.offset, range.bytes) == 0);
  return sent;
}

}  // namespace

TEST_CASE("what becomes smaller is compressed in parts and comes out as it was") {
  for (const std::size_t size :
       {std::size_t{1000}, std::size_t{kPartBytes}, std::size_t{300'000}}) {
    const Bytes plain = random_bytes(size, size, 5);
    Bytes block = plain;
    const auto parts = compress(block);
    CHECK(parts.size() == (size + kPartBytes - 1) / kPartBytes);
    CHECK(decompressed(block, parts) == plain);
    CHECK(compressed_size(plain) < size / 2);
  }
}

TEST_CASE("what does not become smaller is sent as it is") {
  Bytes block = random_bytes(2 * kPartBytes, 2);
  CHECK(compress(block).empty());
  CHECK(block == random_bytes(2 * kPartBytes, 2));
  std::fill_n(block.begin(), kPartBytes, 0);
  const auto parts = compress(block);
  CHECK(parts.at(0).compressed_bytes > 0);
  CHECK(parts.at(1).compressed_bytes == 0);
}

TEST_CASE("runs of zeros are left out at any alignment, with any effort") {
  for (std::uint64_t seed = 0; seed < 100; ++seed) {
    Random random(seed);
    Bytes plain(kPartBytes + random.below(kPartBytes));
    std::size_t data_bytes = 0;
    for (std::size_t at = random.below(2) * 5000; at < plain.size();) {
      const std::size_t extent = std::min<std::size_t>(1 + random.below(30'000), plain.size() - at);
      std::ranges::copy(random_bytes(extent, at), &plain[at]);
      data_bytes += extent;
      at += extent + 4096 + random.below(seed % 2 == 0 ? 100 : 200'000);
    }
    for (const Effort effort : {Effort::kZerosOnly, Effort::kFastest, Effort::kHigh}) {
      Bytes block = plain;
      const auto parts = compress(block, effort);
      std::size_t sent = 0;
      for (const CompressedPart& part : parts)
        sent += part.compressed_bytes > 0 ? part.compressed_bytes : part.plain_bytes;
      REQUIRE_FALSE(parts.empty());
      // A run that the end of a part cuts off may be too short to be found.
      CHECK(sent <= data_bytes + 5000);
      REQUIRE(decompressed(block, parts) == plain);
    }
  }
}

TEST_CASE("on a fast link data with few zeros is sent as it is") {
  Bytes block = random_bytes(2 * kPartBytes, 2, 5);
  std::fill_n(block.begin(), 3000, 0);
  CHECK(compress(block, Effort::kZerosOnly).empty());
}

TEST_CASE("the frames of a run of zeros are written together, in order with messages") {
  init_crypto();
  const Secret key = Secret::random();
  Sealer sealer(Cipher::kChaCha20Poly1305, key);
  Opener opener(Cipher::kChaCha20Poly1305, key);
  Outbox outbox;
  outbox.push_chunk(1);
  while (const auto block = outbox.next_read(kTwoChunks)) {
    const auto buffer = std::make_shared<ChunkBuffer>(Outbox::kMinBlockBytes);
    const MutableBytes bytes(buffer->payload(), block->bytes);
    std::ranges::fill(bytes, 0);
    outbox.on_read(*block, buffer, compress(bytes, Effort::kZerosOnly));
  }
  for (int i = 0; i < 3; ++i) REQUIRE(outbox.gather(sealer, kTwoChunks));
  CHECK_FALSE(outbox.gather(sealer, kTwoChunks));  // the last frame of the chunk
  outbox.push_message(peer::Message(peer::Have{}));
  Bytes out;
  const Outbox::Filled filled = outbox.fill(out, &sealer, kTwoChunks, kPartBytes);
  CHECK(filled.ends == 1);
  MutableBytes rest = out;
  for (std::uint32_t i = 0; i < 3; ++i, rest = rest.subspan(filled.frame.size()))
    CHECK(get_u32(opener.open(rest.first(filled.frame.size())).value().data() + 4) ==
          (i * kPartBytes | kCompressedBit));
  CHECK(opener.open(rest).has_value());
  CHECK(opener.open(filled.frame).has_value());
}

TEST_CASE("compressed bytes that lie are refused, and take no more memory than there is") {
  const Bytes frame = frame_of_zeros(kPartBytes);
  const ByteView compressed = frame;
  Bytes to(kPartBytes - 1);
  CHECK_FALSE(decompress(compressed, to).has_value());  // it holds a byte more
  to.resize(kPartBytes);
  CHECK(decompress(compressed, to).value() == kPartBytes);
  CHECK_FALSE(decompress(compressed.first(compressed.size() - 1), to).has_value());
  CHECK_FALSE(decompress({}, to).has_value());
  for (std::uint64_t seed = 0; seed < 500; ++seed) {
    Bytes changed(compressed.begin(), compressed.end());
    Random random(seed);
    changed[random.below(changed.size())] ^= static_cast<std::uint8_t>(1 + random.below(255));
    if (const auto bytes = decompress(changed, to)) CHECK(*bytes <= to.size());
    CHECK_FALSE(decompress(random_bytes(1 + random.below(100), seed), to).has_value());
  }
}

TEST_CASE("whole chunks and random ranges arrive compressed, between incompressible parts") {
  for (std::uint64_t seed = 0; seed < 20; ++seed) {
    CAPTURE(seed);
    Random random(seed);
    Bytes chunk = random_bytes(kTwoChunks.chunk_bytes, seed, 7);
    std::ranges::copy(random_bytes(150'000, seed), &chunk[seed % 3 * kPartBytes]);
    const auto length = [&] {
      return static_cast<std::uint32_t>(1 + random.below(random.below(3) == 0 ? 40 : 9000));
    };
    std::vector<ByteRange> ranges;
    for (std::uint32_t at = length(); at < 500'000; at += ranges.back().bytes + length() / 8 + 1)
      ranges.push_back({at, length()});
    CHECK(send_ranges(chunk, {}) < chunk.size() * 3 / 4);
    CHECK(send_ranges(chunk, ranges) < bytes_of_ranges(ranges) * 4 / 5);

    Bytes prefix = chunk;
    for (std::size_t at = 0; at < prefix.size(); at += 1 + random.below(400)) prefix[at] ^= 1;
    CHECK(send_ranges(chunk, {}, prefix) < chunk.size() / 10);
    CHECK(send_ranges(chunk, ranges, prefix) < bytes_of_ranges(ranges) / 8);
    std::fill_n(&prefix[seed % 3 * kPartBytes], kPartBytes, 0);
    CHECK(send_ranges(chunk, {}, prefix) > kPartBytes);
  }
}

TEST_CASE("ranges that are compressed together cost less than their whole chunk") {
  const Bytes phrase = random_bytes(2000, 1);
  Bytes chunk = random_bytes(kTwoChunks.chunk_bytes, 2, 7);
  std::vector<ByteRange> ranges;
  for (std::uint32_t at = 0; at < chunk.size(); at += 4096) {
    std::ranges::copy(phrase, &chunk[at]);
    ranges.push_back({at, 3800});
  }
  CHECK(send_ranges(chunk, ranges) < send_ranges(chunk, {}));
}

TEST_CASE("a compressed frame must start at the next missing byte and end within the ranges") {
  for (std::uint32_t offset = 0; offset < 30; ++offset) {
    for (std::size_t size = 1; size < 30; ++size) {
      CAPTURE(offset, size);
      const auto progress = inbox_lacking({{2, 3}, {10, 1}, {20, 5}})
                                .on_decompressed(1, offset, Bytes(size), kTwoChunks);
      REQUIRE(progress.has_value() == (offset == 2 && size <= 9));
      if (progress) CHECK((progress->whole != nullptr) == (size == 9));
    }
  }
}

TEST_CASE("a frame with a prefix that lies is refused, or stays within its ranges") {
  const Bytes prefix = random_bytes(20'000, 1);
  Bytes payload = prefix;
  payload.resize(compress(payload, Effort::kFast, {{prefix, 7, 0, 20'000}}).at(0).compressed_bytes);
  for (std::uint64_t seed = 0; seed < 2000; ++seed) {
    Random random(seed);
    Bytes changed = payload;
    changed[random.below(changed.size())] ^= static_cast<std::uint8_t>(1 + random.below(255));
    if (random.chance(0.1)) changed.resize(random.below(changed.size()));
    auto frame = PrefixedFrame::parse(changed);
    if (!frame) continue;

    REQUIRE(frame->plain_bytes <= kPartBytes);
    Bytes chunk(frame->plain_bytes + 2, 0xee);
    frame->ranges = {{1, frame->plain_bytes}};
    (void)frame->decode(prefix, chunk);
    REQUIRE((chunk.front() == 0xee && chunk.back() == 0xee));
    // No later frame of this thread gets the prefix.
    REQUIRE_FALSE(decompress(ByteView(payload).subspan(PrefixedFrame::kHeaderBytes), chunk));
  }
}

TEST_CASE("the frames with a prefix that wait for their chunk are few") {
  ChunkInbox inbox(std::make_shared<BufferPool>());
  inbox.on_requested(1);
  std::uint32_t frames = 0;
  while (inbox.on_prefixed(1, frames * 100, {.plain_bytes = 100}, kTwoChunks)) ++frames;
  CHECK(frames == kMaxChunkBytes / kPartBytes);
}

TEST_CASE("a compressed payload is exactly one standard zstd frame") {
  const Bytes frame = frame_of_zeros(1000);
  const Bytes skippable = {0x50, 0x2a, 0x4d, 0x18, 0, 0, 0, 0};
  // Format 0.7: the header, a raw block of one byte, and the end block.
  const Bytes legacy = {0x27, 0xb5, 0x2f, 0xfd, 0, 0, 0x40, 0, 1, 'x', 0xc0, 0, 0};
  const auto accepts = [](Bytes first, const Bytes& second) {
    first.insert(first.end(), second.begin(), second.end());
    Bytes out(kPartBytes);
    return decompress(first, out).has_value();
  };
  CHECK(accepts(frame, {}));
  CHECK_FALSE(accepts(frame, frame));
  CHECK_FALSE(accepts(frame, skippable));
  CHECK_FALSE(accepts(skippable, frame));
  CHECK_FALSE(accepts(legacy, {}));
  CHECK_FALSE(accepts(frame, legacy));
}

TEST_CASE("a receiver is overloaded while its thread is hardly ever idle") {
  ReceiverLoad load;
  Time now{};
  Duration idle{0};
  for (const auto& [percent, is_overloaded] :
       {std::pair(0, false), {30, false}, {5, true}, {30, true}, {60, false}}) {
    const bool was_overloaded = load.is_overloaded();
    CHECK(load.update(idle += ReceiverLoad::kSampleTime * percent / 100,
                      now += ReceiverLoad::kSampleTime) == (is_overloaded != was_overloaded));
    CHECK(load.is_overloaded() == is_overloaded);
  }
}
