#include "net/packing.h"

#include <algorithm>
#include <catch2/catch.hpp>

#include "base/random.h"
#include "net/chunk_inbox.h"
#include "net/outbox.h"

using namespace p2p;
using namespace p2p::net;

namespace {

Bytes random_bytes(std::size_t size, std::uint64_t seed, unsigned kinds = 256) {
  Random random(seed);
  Bytes bytes(size);
  for (std::uint8_t& byte : bytes) byte = static_cast<std::uint8_t>(random.below(kinds));
  return bytes;
}

Bytes unpacked(const std::vector<PackedPart>& parts) {
  Bytes plain, part(kPartBytes);
  for (const PackedPart& packed : parts) {
    const auto bytes = unpack({packed.buffer->payload(), packed.packed_bytes}, part);
    REQUIRE(bytes.has_value());
    CHECK(*bytes == packed.plain_bytes);
    plain.insert(plain.end(), part.begin(), part.begin() + static_cast<std::ptrdiff_t>(*bytes));
  }
  return plain;
}

}  // namespace

TEST_CASE("what becomes smaller is packed in parts and comes out as it was") {
  const auto pool = std::make_shared<BufferPool>();
  for (const std::size_t size :
       {std::size_t{1000}, std::size_t{kPartBytes}, std::size_t{300'000}}) {
    const Bytes plain = random_bytes(size, size, 5);
    const auto parts = pack(plain, *pool);
    CHECK(parts.size() == (size + kPartBytes - 1) / kPartBytes);
    CHECK(unpacked(parts) == plain);
    for (const PackedPart& part : parts) CHECK(part.packed_bytes < part.plain_bytes / 2);
  }
}

TEST_CASE("what does not become smaller is sent as it is") {
  const auto pool = std::make_shared<BufferPool>();
  CHECK(pack(random_bytes(kPartBytes, 1), *pool).empty());
  // Not even where half of it would.
  Bytes half = random_bytes(2 * kPartBytes, 2);
  std::fill(half.begin(), half.begin() + kPartBytes, 0);
  CHECK(pack(half, *pool).empty());
}

TEST_CASE("packed bytes that lie are refused, and take no more memory than there is") {
  const auto pool = std::make_shared<BufferPool>();
  const auto parts = pack(Bytes(kPartBytes), *pool);
  const ByteView packed(parts.front().buffer->payload(), parts.front().packed_bytes);
  Bytes to(kPartBytes - 1);
  CHECK_FALSE(unpack(packed, to).has_value());  // it holds a byte more
  to.resize(kPartBytes);
  CHECK(unpack(packed, to).value() == kPartBytes);
  CHECK_FALSE(unpack(packed.first(packed.size() - 1), to).has_value());
  CHECK_FALSE(unpack({}, to).has_value());
  for (std::uint64_t seed = 0; seed < 500; ++seed) {
    Bytes changed(packed.begin(), packed.end());
    Random random(seed);
    changed[random.below(changed.size())] ^= static_cast<std::uint8_t>(1 + random.below(255));
    if (const auto bytes = unpack(changed, to)) CHECK(*bytes <= to.size());
    CHECK_FALSE(unpack(random_bytes(1 + random.below(100), seed), to).has_value());
  }
}

TEST_CASE("after some that did not become smaller, few are tried, until one does") {
  PackChoice choice;
  for (unsigned i = 0; i < PackChoice::kMisses; ++i) {
    CHECK(choice.tries_next());
    choice.on_tried(false);
  }
  unsigned tried = 0;
  for (unsigned i = 0; i < 10 * PackChoice::kSeldom; ++i) tried += choice.tries_next();
  CHECK(tried == 10);
  choice.on_tried(true);
  CHECK(choice.tries_next());
}

TEST_CASE("an outbox sends each packed part as one frame, between others as they are") {
  init_crypto();
  const auto pool = std::make_shared<BufferPool>();
  const Layout layout{2 * std::uint64_t{512 * 1024}, 512 * 1024};
  const Secret key = Secret::random();
  Sealer sealer(Cipher::kChaCha20Poly1305, key);
  Opener opener(Cipher::kChaCha20Poly1305, key);
  const Bytes chunk = random_bytes(layout.chunk_bytes, 9, 7);
  Outbox outbox;
  outbox.push_chunk(1);
  Bytes out, got;
  std::size_t sent = 0;
  bool ended = false;
  while (!ended) {
    while (const auto block = outbox.next_read(layout)) {
      const ByteView plain = ByteView(chunk).subspan(block->offset, block->bytes);
      if (block->offset == 0) {
        outbox.on_packed(*block, pack(plain, *pool));
        continue;
      }
      const BufferRef buffer = pool->take(Outbox::kBlockBytes);
      std::copy(plain.begin(), plain.end(), buffer->payload());
      outbox.on_read(*block, buffer);
    }
    const Outbox::Filled filled = outbox.fill(out, &sealer, layout, 20'000);
    const auto body = opener.open(filled.frame);
    REQUIRE(body.has_value());
    sent += filled.frame.size();
    CHECK(get_u32(body->data()) == 1);
    const std::uint32_t offset = get_u32(body->data() + 4);
    CHECK((offset & ~kPackedBit) == got.size());
    ByteView payload = body->subspan(kDataHeaderBytes);
    Bytes plain(kPartBytes);
    if ((offset & kPackedBit) != 0) payload = ByteView(plain).first(*unpack(payload, plain));
    got.insert(got.end(), payload.begin(), payload.end());
    ended = filled.ends.has_value();
  }
  CHECK(got == chunk);
  CHECK(sent < chunk.size() * 3 / 4);
}

TEST_CASE("a compressed payload is exactly one standard zstd frame") {
  const auto pool = std::make_shared<BufferPool>();
  const PackedPart part = pack(Bytes(1000), *pool).at(0);
  const Bytes frame(part.buffer->payload(), part.buffer->payload() + part.packed_bytes);
  const Bytes skippable = {0x50, 0x2a, 0x4d, 0x18, 0, 0, 0, 0};
  // Format 0.7: the header, a raw block of one byte, and the end block.
  const Bytes legacy = {0x27, 0xb5, 0x2f, 0xfd, 0, 0, 0x40, 0, 1, 'x', 0xc0, 0, 0};
  const auto accepts = [](Bytes first, const Bytes& second) {
    first.insert(first.end(), second.begin(), second.end());
    Bytes out(kPartBytes);
    return unpack(first, out).has_value();
  };
  CHECK(accepts(frame, {}));
  CHECK_FALSE(accepts(frame, frame));
  CHECK_FALSE(accepts(frame, skippable));
  CHECK_FALSE(accepts(skippable, frame));
  CHECK_FALSE(accepts(legacy, {}));
  CHECK_FALSE(accepts(frame, legacy));
}
