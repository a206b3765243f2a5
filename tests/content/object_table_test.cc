#include "content/object_table.h"

#include <catch2/catch.hpp>

#include "base/random.h"

using namespace p2p;

TEST_CASE("object tables decode to what was encoded, and damage is refused or has its own bytes") {
  for (std::uint64_t seed = 0; seed < 500; ++seed) {
    Random random(seed);
    std::vector<ObjectTable> tables(1 + random.below(kMaxNoteTables));
    for (ObjectTable& table : tables) {
      table = {{},
               random.chance(0.5) ? BlobKind::kUrl : BlobKind::kListing,
               random.next(),
               random.next(),
               static_cast<std::int64_t>(random.below(1U << 31)),
               random.chance(0.5)};
      table.offsets.resize(random.below(5));
      for (auto& [key, offset] : table.offsets) put_u64(key.bytes.data(), offset = random.next());
    }
    Bytes bytes = encode_object_tables(tables);
    CAPTURE(seed);
    REQUIRE(decode_object_tables(bytes));
    CHECK(*decode_object_tables(bytes) == tables);
    CHECK_FALSE(decode_object_tables(ByteView(bytes).first(random.below(bytes.size()))));
    bytes[random.below(bytes.size())] ^= 1U << random.below(8);
    if (const auto damaged = decode_object_tables(bytes))
      CHECK(encode_object_tables(*damaged) == bytes);
  }
}

TEST_CASE("a note has a limited number of tables and objects, and only of folders") {
  const auto is_valid = [](const std::vector<ObjectTable>& tables) {
    return decode_object_tables(encode_object_tables(tables)).has_value();
  };
  CHECK_FALSE(is_valid(std::vector<ObjectTable>(kMaxNoteTables + 1)));
  CHECK_FALSE(is_valid({{.kind = BlobKind::kOpen}}));
  ObjectTable table;
  table.offsets.resize(kMaxNoteObjects);
  CHECK(is_valid({table}));
  table.offsets.emplace_back();
  CHECK_FALSE(is_valid({table}));
}
