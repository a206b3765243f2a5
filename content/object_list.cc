#include "content/object_list.h"

#include <utility>

#include "base/canonical_msgpack.h"
#include "crypto/digest.h"

namespace p2p {
namespace {

Digest file_key(std::uint8_t kind, std::string_view text) {
  Hasher hasher = Hasher::derive("p2p 1 file key");
  hasher.update(bytes_of(text));
  Digest key = hasher.finish();
  key.bytes[0] = kind;
  return key;
}

}  // namespace

FileId FileId::of_digest(Checksum digest) {
  return {file_key('d', digest.value), std::move(digest)};
}

Digest FileId::key_of_version(std::string_view version) { return file_key('v', version); }

// [manifest, [[key, kind, checksum, parts, modified]...], [pattern...]]
Bytes encode_object_list(const ObjectList& list) {
  Bytes bytes;
  CanonicalWriter writer(bytes, 0);
  writer.array(3);
  writer.bin(encode_manifest(*list.manifest));
  writer.array(static_cast<std::uint32_t>(list.ids->size()));
  for (const FileId& id : *list.ids) {
    writer.array(5);
    writer.bin(id.key.view());
    writer.uint(static_cast<std::uint8_t>(id.checksum.kind));
    writer.bin(bytes_of(id.checksum.value));
    writer.uint(id.checksum.parts);
    writer.uint(static_cast<std::uint64_t>(id.modified));
  }
  writer.array(static_cast<std::uint32_t>(list.unmatched.size()));
  for (const std::string& pattern : list.unmatched) writer.bin(bytes_of(pattern));
  writer.finish();
  return bytes;
}

Result<ObjectList> decode_object_list(ByteView bytes) {
  CanonicalReader reader(bytes);
  reader.tuple(3, "list");
  P2P_ASSIGN(Manifest manifest, decode_manifest(reader.bin(kMaxManifestBytes, "manifest")));
  const auto ids = std::make_shared<std::vector<FileId>>(manifest.entries.size());
  reader.tuple(static_cast<std::uint32_t>(ids->size()), "ids");
  for (FileId& id : *ids) {
    reader.tuple(5, "id");
    const auto key = Digest::from_bytes(reader.bin(Digest::kSize, "key"));
    id.key = key.value_or(Digest());
    id.checksum.kind = static_cast<Checksum::Kind>(
        reader.uint(static_cast<std::uint8_t>(Checksum::Kind::kCrc64Nvme), "kind"));
    id.checksum.value = text_of(reader.bin(Sha256::kSize, "checksum"));
    id.checksum.parts = static_cast<std::uint32_t>(reader.uint(UINT16_MAX, "parts"));
    id.modified = static_cast<std::int64_t>(reader.uint(INT64_MAX, "modified"));
    if (!key || !id.checksum.has_valid_length()) reader.fail("id", "wrong length");
  }
  ObjectList list{std::make_shared<const Manifest>(std::move(manifest)), ids};
  list.unmatched.resize(reader.array(kMaxEntries, "patterns"));
  for (std::string& pattern : list.unmatched)
    pattern = text_of(reader.bin(bytes.size(), "pattern"));
  P2P_TRY(reader.finish("object list"));
  return list;
}

}  // namespace p2p
