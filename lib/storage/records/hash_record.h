// HashRecord: the chunk hashes that a scan found, with what the files looked like, so that the next
// scan hashes only what has changed since.
//
// A checked record (content/checked_record.h) "p2ph" of a key. Its body, big-endian: u32 chunk
// size, u32 files, u32 chunks; for each file u64 size, i64 mtime, i64 ctime, u64 inode; the chunk
// hashes. Version 2 is for a content with cuts, and then adds the u32 length of each chunk, and
// no_xattrs_before_ns as an i64.
#pragma once

#include <chrono>
#include <cstdint>
#include <unordered_set>
#include <vector>

#include "absl/container/flat_hash_set.h"
#include "base/bytes.h"
#include "base/id.h"
#include "base/result.h"
#include "content/bitfield.h"
#include "storage/files/file_set.h"
#include "storage/records/moved_ranges.h"

namespace p2p {

// Scans and updates end with a second look at each file, to notice changes during their work. With
// this many files, they look only at those that they have read or written, unless the work has
// taken longer than both kSettleTime and the first look.
inline constexpr std::size_t kMinEntriesForOneLook = 10'000;
inline bool is_look_recent(std::size_t entries, std::int64_t began_ns, std::int64_t ended_ns) {
  const std::int64_t now_ns = file_clock_ns();
  return entries >= kMinEntriesForOneLook &&
         (now_ns - ended_ns < ended_ns - began_ns || ended_ns > settled_before_ns(now_ns));
}

struct HashRecord {
  std::uint32_t chunk_bytes = 0;
  std::vector<FileEvidence> files;  // in the content's order
  std::vector<Digest> chunk_hashes;
  std::optional<ChunkCuts> cuts = std::nullopt;
  // Only with cuts: none of the files with an earlier ctime has extended attributes.
  std::int64_t no_xattrs_before_ns = 0;

  Layout layout() const;
  bool operator==(const HashRecord&) const = default;
};

// The files of a content as they are now. The hash of one whose look is none is never reused.
struct Looks {
  std::vector<FileEvidence> files;
  FileEvidence::Purpose purpose = FileEvidence::Purpose::kSkipHash;
  // Files in a lower layer of an overlay, whose hashes are never reused either.
  std::unordered_set<std::uint64_t> lower_inodes = {};
};

// The bytes of such a content that lie in files which are as the record has them.
std::vector<MovedRange> unchanged_files(const HashRecord& record, const Looks& looks);
// The hashes that the record knows of its chunks; see carried_hashes().
std::vector<Digest> recorded_hashes(const HashRecord& record, const Layout& layout,
                                    const Looks& looks);

// The files that need no listxattr(2), which costs as much as their stat(2). Setting an attribute
// changes the ctime.
class FilesWithoutXattrs {
 public:
  // `record` may be null.
  explicit FilesWithoutXattrs(const HashRecord* record);
  bool contains(const FileStamp& file) const {
    return files_.contains({file.inode, file.ctime_ns});
  }

 private:
  absl::flat_hash_set<std::pair<std::uint64_t, std::int64_t>> files_;
};

// `key` says what the record is of.
Bytes encode_hash_record(const HashRecord& record, const Digest& key);
// kMalformed for anything that is not a whole, unharmed record with that key.
Result<HashRecord> decode_hash_record(ByteView bytes, const Digest& key);

}  // namespace p2p
