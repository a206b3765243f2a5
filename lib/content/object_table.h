// ObjectTable: tells a peer with another listing where its objects lie in a blob.
#pragma once

#include <cstdint>
#include <utility>
#include <vector>

#include "content/blob.h"

namespace p2p {

// These limits apply to one note. Its tables list the largest objects, at 45 bytes each.
inline constexpr std::size_t kMaxNoteTables = 20'000, kMaxNoteObjects = 100'000;
// A note has a short first page, which a reader still takes once its budget for long ones is spent.
inline constexpr std::size_t kFirstPageTables = 8;

struct ObjectTable {
  Sha256 digest;
  BlobKind kind = BlobKind::kUrl;  // or kListing
  std::uint64_t bytes = 0, edition = 0;
  // The Unix time in milliseconds at which its download began; 0 if it is complete. A download
  // reads only from earlier ones, so that none wait for each other.
  std::int64_t started = 0;
  bool is_public = false;
  std::vector<std::pair<Digest, std::uint64_t>> offsets = {};  // by file key

  ContentId content() const { return blob_id(digest, kind); }
  bool operator==(const ObjectTable&) const = default;
};

Bytes encode_object_tables(const std::vector<ObjectTable>& tables);
// The first page has the first table, and the largest of the others. No tables give no pages.
std::vector<Bytes> encode_note_pages(std::vector<ObjectTable> tables);
// Errors: kMalformed.
Result<std::vector<ObjectTable>> decode_object_tables(ByteView bytes);

}  // namespace p2p
