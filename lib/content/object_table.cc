#include "content/object_table.h"

#include <algorithm>
#include <span>

#include "base/fields.h"

namespace p2p {
namespace {

void object_table_fields(auto& fields, auto& tables) {
  fields.list(tables, kMaxNoteTables, "tables", [&](auto& table) {
    fields.tuple("table", [&] {
      fields.id(table.digest, "digest");
      fields.number(table.kind, BlobKind::kListing, "kind");
      fields.check(table.kind >= BlobKind::kUrl, "kind", "not that of a folder");
      fields.numbers("sizes and times", table.bytes, table.edition, table.started);
      fields.flag(table.is_public, "public");
      fields.list(table.offsets, kMaxNoteObjects, "objects", [&](auto& object) {
        fields.tuple("object", [&] {
          fields.id(object.first, "key");
          fields.numbers("offset", object.second);
        });
      });
    });
  });
}

}  // namespace

Bytes encode_object_tables(const std::vector<ObjectTable>& tables) {
  return FieldWriter::encode([&](FieldWriter& fields) { object_table_fields(fields, tables); });
}

std::vector<Bytes> encode_note_pages(std::vector<ObjectTable> tables) {
  if (tables.empty()) return {};
  std::ranges::stable_sort(std::span(tables).subspan(1), std::greater(), &ObjectTable::bytes);
  if (tables.size() <= kFirstPageTables) return {encode_object_tables(tables)};

  tables.resize(std::min(tables.size(), kMaxNoteTables));
  const auto second = tables.begin() + kFirstPageTables;
  return {encode_object_tables({tables.begin(), second}),
          encode_object_tables({second, tables.end()})};
}

Result<std::vector<ObjectTable>> decode_object_tables(ByteView bytes) {
  std::vector<ObjectTable> tables;
  P2P_TRY(FieldReader::decode(bytes, "object tables",
                              [&](FieldReader& fields) { object_table_fields(fields, tables); }));
  return tables;
}

}  // namespace p2p
