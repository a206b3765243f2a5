#include "content/object_table.h"

#include <catch2/catch.hpp>

#include "base/random.h"

using namespace p2p;

TEST_CASE("object tables decode to what was encoded, and damage is refused or has its own bytes") {
  for (std::uint64_t seed = 0; seed < 500; ++seed) {
    Random random(seed);
    std::vector<ObjectTable> tables(1 + random.below(kFirstPageTables));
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

TEST_CASE("the first page of a note has the first table and the largest others") {
  CHECK(encode_note_pages({}).empty());
  CHECK(encode_note_pages(std::vector<ObjectTable>(kFirstPageTables)).size() == 1);

  std::vector<ObjectTable> tables(kMaxNoteTables + 1);
  for (std::size_t i = 0; i < tables.size(); ++i) tables[i].bytes = i;
  const std::vector<Bytes> pages = encode_note_pages(tables);
  REQUIRE(pages.size() == 2);
  const auto first = *decode_object_tables(pages[0]);
  REQUIRE(first.size() == kFirstPageTables);
  CHECK(first[0] == tables.front());
  CHECK(first[1] == tables.back());
  CHECK(decode_object_tables(pages[1])->size() == kMaxNoteTables - kFirstPageTables);
}
