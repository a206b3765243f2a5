#include "content/object_list.h"

#include <utility>

#include "base/fields.h"
#include "crypto/digest.h"

namespace p2p {
namespace {

Digest file_key(std::uint8_t kind, std::string_view text) {
  Digest key = Hasher::derive("p2p 1 file key").update(bytes_of(text)).finish();
  key.bytes[0] = kind;
  return key;
}

// [manifest, [[key, kind, checksum, parts, modified]...], [pattern...]]
void object_list_fields(auto& fields, auto& manifest, auto& ids, auto& list) {
  fields.bytes(manifest, kMaxManifestBytes, "manifest");
  fields.list(ids, kMaxEntries, "ids", [&](auto& id) {
    fields.tuple("id", [&] {
      fields.id(id.key, "key");
      fields.number(id.checksum.kind, Checksum::Kind::kCrc64Nvme, "kind");
      fields.bytes(id.checksum.value, Sha256::kSize, "checksum");
      fields.check(id.checksum.has_valid_length(), "checksum", "wrong length");
      fields.number(id.checksum.parts, UINT16_MAX, "parts");
      fields.numbers("modified", id.modified);
    });
  });
  fields.list(list.unmatched, kMaxEntries, "patterns",
              [&](auto& pattern) { fields.bytes(pattern, SIZE_MAX, "pattern"); });
}

}  // namespace

FileId FileId::of_digest(Checksum digest) {
  return {file_key('d', digest.value), std::move(digest)};
}

Digest FileId::key_of_version(std::string_view version) { return file_key('v', version); }

Bytes encode_object_list(const ObjectList& list) {
  const Bytes manifest = encode_manifest(*list.manifest);
  return FieldWriter::encode([&](FieldWriter& fields) {
    fields.tuple("", [&] { object_list_fields(fields, manifest, *list.ids, list); });
  });
}

Result<ObjectList> decode_object_list(ByteView bytes) {
  ByteView encoded;
  const auto ids = std::make_shared<std::vector<FileId>>();
  ObjectList list{nullptr, ids};
  P2P_TRY(FieldReader::decode(bytes, "object list", [&](FieldReader& fields) {
    fields.tuple("list", [&] { object_list_fields(fields, encoded, *ids, list); });
  }));
  P2P_ASSIGN(Manifest manifest, decode_manifest(encoded));
  if (ids->size() != manifest.entries.size())
    return malformed_error("object list: the ids do not match the entries");
  list.manifest = std::make_shared<const Manifest>(std::move(manifest));
  return list;
}

}  // namespace p2p
