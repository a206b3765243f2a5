// FileIndex: remembers which files on this disk are which objects of an origin. A store has one for
// each entry, and the state folder one for each copy of a URL.
//
// A checked record "p2pf". Its body has, for each file: u64 stamp (0: none), u64 bytes, and the
// 32-byte key.
#pragma once

#include <stop_token>
#include <vector>

#include "content/object_list.h"
#include "storage/files/file_set.h"

namespace p2p {

struct IndexedFile {
  std::optional<std::uint64_t> stamp = std::nullopt;  // see stamp_hash(); none without a file
  std::uint64_t bytes = 0;                            // without holes
  Digest key = {};                                    // see FileId
  bool operator==(const IndexedFile&) const = default;
};
using FileIndex = std::vector<IndexedFile>;

// Of a user's file, so it covers the ctime too.
std::uint64_t stamp_hash(const FileStamp& stamp);
// Of a file in a store, where each new hard link changes the ctime.
inline std::uint64_t stored_stamp_hash(const FileStamp& stamp) {
  return stamp_hash({stamp.size_bytes, stamp.mtime_ns, stamp.inode});
}

// Flips a bit of the stamps of files from Google and Azure, so that no entry of version 0.4.0
// matches them. That version took a CRC or a client's MD5 as evidence.
inline constexpr std::uint64_t kProvenStampBit = 2;

Bytes encode_file_index(const FileIndex& index, ByteView subject);
// Errors: kMalformed.
Result<FileIndex> decode_file_index(ByteView bytes, ByteView subject);

// Thread-safe.
using ReadAt = std::function<bool(std::uint64_t offset, MutableBytes out)>;

// Gives a range of a file to the hasher, whose slices are hashed in parallel. False if it cannot be
// read, or after a stop. Blocks.
bool hash_range(ChecksumHasher& hasher, ChecksumHasher::Range range, const ReadAt& read,
                const std::stop_token& stop);
// The same for a whole file. Returns Checksum::value.
std::optional<std::string> checksum_of(const Opened& file, ChecksumHasher hasher,
                                       const std::stop_token& stop);

// Whether the file has the id's hash; a CRC never counts. For a multipart ETag, it tries the part
// sizes of common tools. Blocks.
bool has_checksum(const Opened& file, const FileId& id, const std::stop_token& stop);
// The same for a checksum of any kind but kNone.
bool has_checksum(std::uint64_t bytes, const ReadAt& read, const Checksum& checksum,
                  const std::stop_token& stop);

}  // namespace p2p
