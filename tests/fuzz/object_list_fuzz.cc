// Bytes that are taken for an object list, a saved listing, object tables or the body of a file
// index are its one encoding, and any header gives a usable checksum or none.
#include <cstddef>
#include <cstdint>

#include "base/check.h"
#include "content/checked_record.h"
#include "content/object_table.h"
#include "engine/url/sync/listed_objects.h"
#include "origin/object_checksums.h"
#include "storage/records/file_index.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const p2p::Bytes bytes(data, data + size), subject(32);
  if (const auto list = p2p::decode_object_list(bytes))
    P2P_CHECK(p2p::encode_object_list(*list) == bytes);
  if (const auto objects = p2p::engine::decode_listed_objects(bytes))
    P2P_CHECK(p2p::engine::encode_listed_objects(*objects) == bytes);
  if (const auto tables = p2p::decode_object_tables(bytes))
    P2P_CHECK(p2p::encode_object_tables(*tables) == bytes);

  const p2p::Bytes record = p2p::wrap_record({"", {'p', '2', 'p', 'f'}, 1, ""}, subject, bytes);
  if (const auto index = p2p::decode_file_index(record, subject))
    P2P_CHECK(p2p::encode_file_index(*index, subject) == record);

  const std::string text(p2p::text_of(bytes));
  const p2p::Checksum stated = p2p::origin::stated_checksum(
      {200, {{"server", "MinIO"}, {"etag", text}, {"x-amz-checksum-crc32", text}}});
  P2P_CHECK(stated.has_valid_length() && stated.parts <= p2p::origin::kMaxUploadParts);
  return 0;
}
