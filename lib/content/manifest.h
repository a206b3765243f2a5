// Manifest: what a content is. Names, sizes, kinds, chunk hashes. Whoever holds the content id can
// check the manifest, and with it everything else, whoever sent it.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/id.h"
#include "base/result.h"
#include "content/archive.h"
#include "content/layout.h"

namespace p2p {

// The newest version of the format that this program reads and writes.
inline constexpr std::uint32_t kManifestVersion = 6;
inline constexpr std::size_t kMaxEntries = 10'000'000;
// Up to this, a manifest is taken to fit into memory.
inline constexpr std::size_t kMaxSmallEntries = 1'000'000;
inline constexpr std::uint64_t kMaxContentBytes = std::uint64_t{kMaxChunks} * kMaxChunkBytes;

// The users who can read a path, ordered from widest to narrowest; see content/private_entries.h.
enum class Audience : std::uint8_t { kEverybody, kGroup, kOwner };

struct Entry {
  // The numbers stand in the encoding.
  enum class Kind : std::uint8_t { kFile = 0, kExecutable = 1, kEmptyFolder = 2, kSymlink = 3 };
  Kind kind = Kind::kFile;
  std::string path;              // check_path; empty for the one entry of a single file
  std::uint64_t size_bytes = 0;  // files only
  std::string target;            // symlinks only
  Audience audience = Audience::kEverybody;

  bool is_private() const { return audience != Audience::kEverybody; }
  bool is_file() const { return kind == Kind::kFile || kind == Kind::kExecutable; }
  bool operator==(const Entry&) const = default;
};

struct Manifest {
  // A single file, or a folder of entries.
  enum class Root : std::uint8_t { kFile = 0, kFolder = 1 };
  Root root = Root::kFile;
  std::string name;  // of the file or folder; check_name
  std::uint32_t chunk_bytes = kMinChunkBytes;
  // Sorted by path, bytewise, no path twice, none below another entry. The content is the bytes of
  // the files in this order. Folders that hold something are not listed.
  std::vector<Entry> entries;
  std::vector<Digest> chunk_hashes;
  std::optional<Archive> archive = std::nullopt;
  // With them, paths and symlink targets may have any bytes that Linux allows.
  std::optional<ChunkCuts> cuts = std::nullopt;
  // By their positions in parent_folders(). None is for everybody.
  std::map<std::uint32_t, Audience> private_folders = {};
  // The patterns that the source has applied to a folder. No route deletes what they match.
  std::vector<std::string> excludes = {};

  Layout layout() const;
  bool operator==(const Manifest&) const = default;
};

// A manifest has the first version that can say what it holds, so that there is one encoding, and
// one id, for each content: 6 with marks for a group that do not fit into version 5; 5 with private
// marks or excludes; 4 with cuts; 3 with an archive; 2 where a name has a backslash, which version
// 1 refuses; else 1.
std::uint32_t version_of(const Manifest& manifest);

// Everything the format demands; decode_manifest has called it, and encode_manifest relies on it.
Status validate_manifest(const Manifest& manifest);

// Canonical msgpack, specified in docs/protocol.md: a manifest has exactly one encoding.
Bytes encode_manifest(const Manifest& manifest);
// How many bytes that takes, counted without encoding; at most kMaxManifestBytes, which
// validate_manifest sees to.
std::uint64_t encoded_manifest_bytes(const Manifest& manifest);
// Refuses whatever is not the canonical encoding of a valid manifest.
Result<Manifest> decode_manifest(ByteView bytes);
// Looks only at the first fields.
bool may_have_private_entries(ByteView encoded);

// Beside the decoded entry, a transfer keeps each file's offset and stamps.
inline constexpr std::uint64_t kMemoryPerEntry = 300;
// Refuses a large manifest that a transfer could not keep in `memory_bytes`, as kLimit with
// Cause::kOutOfResources. A size that is not known yet is 0.
Status check_manifest_memory(std::size_t entries, std::uint64_t encoded_bytes,
                             std::uint64_t memory_bytes,
                             std::uint64_t bytes_per_entry = kMemoryPerEntry);

// The first pair of paths that some file systems cannot hold side by side (case, Unicode
// normalisation), or two empty strings. Not an error in itself: real trees have such names; the
// store refuses them where the target's file system cannot tell them apart.
std::pair<std::string, std::string> first_colliding_paths(const Manifest& manifest);

}  // namespace p2p
