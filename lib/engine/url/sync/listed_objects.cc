#include "engine/url/sync/listed_objects.h"

#include "base/fields.h"
#include "content/manifest.h"

namespace p2p::engine {
namespace {

void listed_checksum_fields(auto& fields, auto& checksum) {
  fields.number(checksum.kind, Checksum::Kind::kCrc64Nvme, "kind");
  fields.bytes(checksum.value, Sha256::kSize, "checksum");
  fields.check(checksum.has_valid_length(), "checksum", "wrong length");
  fields.number(checksum.parts, UINT16_MAX, "parts");
}

void listed_objects_fields(auto& fields, auto& objects) {
  fields.list(objects, kMaxEntries, "objects", [&](auto& object) {
    if constexpr (requires { object.state.bytes.emplace(); }) object.state.bytes.emplace();
    fields.tuple("object", [&] {
      fields.bytes(object.path, SIZE_MAX, "path");
      fields.bytes(object.state.etag, SIZE_MAX, "etag");
      fields.numbers("size or time", *object.state.bytes, object.modified, object.updated);
      fields.flag(object.is_archived, "archived");
      listed_checksum_fields(fields, object.checksum);
      listed_checksum_fields(fields, object.md5);
    });
  });
}

}  // namespace

Bytes encode_listed_objects(const std::vector<origin::Object>& objects) {
  return FieldWriter::encode([&](FieldWriter& fields) { listed_objects_fields(fields, objects); });
}

Result<std::vector<origin::Object>> decode_listed_objects(ByteView bytes) {
  std::vector<origin::Object> objects;
  P2P_TRY(FieldReader::decode(bytes, "listing of a mount", [&](FieldReader& fields) {
    listed_objects_fields(fields, objects);
    fields.check(!objects.empty(), "objects", "there are none");
  }));
  return objects;
}

}  // namespace p2p::engine
