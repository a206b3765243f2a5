// ObjectList: the files that a URL names, each with an id by which a copy of it is recognised.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "content/manifest.h"
#include "crypto/checksum.h"

namespace p2p {

struct FileId {
  // Files with equal keys have equal bytes. All zeros: nothing identifies the file.
  Digest key;
  // A file with this hash has the right bytes. It may be an ETag, so a mismatch proves nothing. A
  // CRC or Azure's Content-MD5 is weaker; docs/shortcuts.md says when it counts.
  Checksum checksum = {};
  std::int64_t modified = 0;  // Unix time; the checksum does not count for an older file

  static FileId of_digest(Checksum digest);
  static FileId of_digest(const Sha256& digest) {
    return of_digest({Checksum::Kind::kSha256, std::string(text_of(digest.view()))});
  }
  // `version` names an object's location, and all that the origin changes with its bytes.
  static Digest key_of_version(std::string_view version);
  // Such a key rests on the origin's word, or a peer's. Others were verified.
  static bool is_of_version(const Digest& key) { return key.bytes[0] == 'v'; }

  bool operator==(const FileId&) const = default;
};
// One for each entry of a manifest.
using FileIds = std::shared_ptr<const std::vector<FileId>>;

struct ObjectList {
  std::shared_ptr<const Manifest> manifest;  // without chunk hashes
  FileIds ids;
  std::vector<std::string> unmatched = {};  // the patterns of --except that match no object
};

inline constexpr std::size_t kMaxObjectListBytes = kMaxManifestBytes + 128 * kMaxEntries;

// For the agent's socket.
Bytes encode_object_list(const ObjectList& list);
Result<ObjectList> decode_object_list(ByteView bytes);

}  // namespace p2p
