#include <catch2/catch.hpp>

#include "base/random.h"
#include "engine/url/sync/listed_objects.h"

using namespace p2p;
using namespace p2p::engine;

TEST_CASE("a saved listing keeps the versions of its objects, and has one encoding") {
  Random random(1);
  for (int round = 0; round < 500; ++round) {
    origin::Object object{std::string(random.below(20), '\xff'),
                          {random.below(UINT32_MAX), "\"tag\""}};
    object.modified = static_cast<std::int64_t>(random.below(UINT32_MAX));
    object.is_archived = random.chance(0.5);
    if (random.chance(0.5)) object.checksum = {Checksum::Kind::kCrc64Nvme, "12345678"};
    Bytes bytes = encode_listed_objects({object, object});

    const origin::Object read = decode_listed_objects(bytes).value().at(1);
    CHECK(std::tie(read.path, read.state.bytes, read.state.etag, read.modified, read.is_archived,
                   read.checksum) == std::tie(object.path, object.state.bytes, object.state.etag,
                                              object.modified, object.is_archived,
                                              object.checksum));
    CHECK_FALSE(decode_listed_objects(ByteView(bytes).first(random.below(bytes.size()))));

    bytes[random.below(bytes.size())] = static_cast<std::uint8_t>(random.below(256));
    if (const auto other = decode_listed_objects(bytes))
      CHECK(encode_listed_objects(*other) == bytes);
  }
}
