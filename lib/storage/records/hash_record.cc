#include "storage/records/hash_record.h"

#include <algorithm>

#include "content/checked_record.h"

namespace p2p {
namespace {

constexpr RecordKind kHashRecord{"hash record", {'p', '2', 'p', 'h'}, 1, "another content"};
constexpr RecordKind kCutHashRecord{kHashRecord.name, kHashRecord.magic, 2, kHashRecord.of_another};

// Within the body.
constexpr std::size_t kChunkBytesAt = 0;
constexpr std::size_t kFilesAt = kChunkBytesAt + 4;
constexpr std::size_t kChunksAt = kFilesAt + 4;
constexpr std::size_t kStampsAt = kChunksAt + 4;
constexpr std::size_t kStampBytes = 4 * 8;

Error malformed(const char* problem) { return malformed_record(kHashRecord, problem); }

// Finds the recorded file that has a stamp. Most files follow the previous one, and need no search.
class RecordedFiles {
 public:
  RecordedFiles(const std::vector<FileEvidence>& files, FileEvidence::Purpose purpose)
      : files_(files), purpose_(purpose) {
    offsets_.reserve(files.size());
    for (std::uint64_t end = 0; const FileEvidence& file : files)
      offsets_.push_back(std::exchange(end, end + file.size_bytes()));
  }

  std::optional<std::uint64_t> offset_of(const FileEvidence& look) {
    const FileStamp& now = look.stamp();
    // A file that has changed in place needs no search either.
    const bool is_next = next_ < files_.size() && files_[next_].stamp().inode == now.inode;
    const std::size_t file = is_next || look.is_none() ? next_ : search(now);
    const bool is_same =
        !look.is_none() && file < files_.size() && files_[file].holds(now, purpose_);
    next_ = (is_same ? file : next_) + 1;
    return is_same ? std::optional(offsets_[file]) : std::nullopt;
  }

 private:
  std::size_t search(const FileStamp& stamp) {
    if (by_inode_.empty()) {
      for (std::size_t i = 0; i < files_.size(); ++i)
        by_inode_.emplace_back(files_[i].stamp().inode, i);
      std::ranges::sort(by_inode_);
    }
    const auto found = std::ranges::lower_bound(by_inode_, std::pair(stamp.inode, std::size_t{0}));
    return found == by_inode_.end() ? files_.size() : found->second;
  }

  const std::vector<FileEvidence>& files_;
  const FileEvidence::Purpose purpose_;
  std::vector<std::uint64_t> offsets_;
  std::vector<std::pair<std::uint64_t, std::size_t>> by_inode_;
  std::size_t next_ = 0;
};

}  // namespace

Layout HashRecord::layout() const {
  Layout layout{0, chunk_bytes, cuts};
  for (const FileEvidence& file : files) layout.total_bytes += file.size_bytes();
  return layout;
}

std::vector<MovedRange> unchanged_files(const HashRecord& record, const Looks& looks) {
  std::vector<MovedRange> ranges;
  RecordedFiles recorded(record.files, looks.purpose);
  for (std::uint64_t end = 0; const FileEvidence& look : looks.files) {
    const std::uint64_t offset = std::exchange(end, end + look.size_bytes());
    const auto earlier = recorded.offset_of(look);
    if (earlier && !looks.lower_inodes.contains(look.stamp().inode))
      append_moved(ranges, {offset, *earlier, look.size_bytes()});
  }
  return ranges;
}

std::vector<Digest> recorded_hashes(const HashRecord& record, const Layout& layout,
                                    const Looks& looks) {
  return carried_hashes(layout, unchanged_files(record, looks), record.layout(),
                        record.chunk_hashes);
}

FilesWithoutXattrs::FilesWithoutXattrs(const HashRecord* record) {
  if (record == nullptr || record->no_xattrs_before_ns == 0) return;
  files_.reserve(record->files.size());
  for (const FileEvidence& file : record->files)
    if (!file.is_none() && file.stamp().ctime_ns < record->no_xattrs_before_ns)
      files_.emplace(file.stamp().inode, file.stamp().ctime_ns);
}

Bytes encode_hash_record(const HashRecord& record, const Digest& key) {
  const auto lengths = record.cuts ? record.cuts->lengths() : std::vector<std::uint32_t>();
  const std::size_t bytes = kStampsAt + record.files.size() * kStampBytes +
                            record.chunk_hashes.size() * Digest::kSize +
                            (record.cuts ? lengths.size() * 4 + 8 : 0);
  const RecordKind& kind = record.cuts ? kCutHashRecord : kHashRecord;
  return wrap_record(kind, key.view(), bytes, [&](MutableBytes body) {
    put_u32(body.data() + kChunkBytesAt, record.chunk_bytes);
    put_u32(body.data() + kFilesAt, static_cast<std::uint32_t>(record.files.size()));
    put_u32(body.data() + kChunksAt, static_cast<std::uint32_t>(record.chunk_hashes.size()));
    std::uint8_t* at = body.data() + kStampsAt;
    for (const FileEvidence& file : record.files) {
      const FileStamp stamp = file.encode();
      put_u64(at, stamp.size_bytes);
      put_u64(at + 8, static_cast<std::uint64_t>(stamp.mtime_ns));
      put_u64(at + 16, static_cast<std::uint64_t>(stamp.ctime_ns));
      put_u64(at + 24, stamp.inode);
      at += kStampBytes;
    }
    for (const Digest& digest : record.chunk_hashes)
      at = std::copy(digest.bytes.begin(), digest.bytes.end(), at);
    for (const std::uint32_t length : lengths) put_u32(std::exchange(at, at + 4), length);
    if (record.cuts) put_u64(at, static_cast<std::uint64_t>(record.no_xattrs_before_ns));
  });
}

Result<HashRecord> decode_hash_record(ByteView bytes, const Digest& key) {
  const bool has_cuts = record_version(bytes) == kCutHashRecord.version;
  P2P_ASSIGN(const ByteView body,
             unwrap_record(has_cuts ? kCutHashRecord : kHashRecord, key.view(), bytes));
  if (body.size() < kStampsAt) return malformed("too short");
  const std::uint64_t files = get_u32(body.data() + kFilesAt);
  const std::uint64_t chunks = get_u32(body.data() + kChunksAt);
  if (files > kMaxEntries || chunks > kMaxChunks ||
      body.size() != kStampsAt + files * kStampBytes + chunks * Digest::kSize +
                         (has_cuts ? chunks * 4 + 8 : 0))
    return malformed("wrong length");
  HashRecord record;
  record.chunk_bytes = get_u32(body.data() + kChunkBytesAt);
  record.files.reserve(files);
  record.chunk_hashes.reserve(chunks);
  const std::uint8_t* at = body.data() + kStampsAt;
  std::uint64_t total = 0;
  for (std::uint64_t i = 0; i < files; ++i, at += kStampBytes) {
    const FileStamp stamp{.size_bytes = get_u64(at),
                          .mtime_ns = static_cast<std::int64_t>(get_u64(at + 8)),
                          .inode = get_u64(at + 24),
                          .ctime_ns = static_cast<std::int64_t>(get_u64(at + 16))};
    if (stamp.size_bytes > kMaxContentBytes - total)
      return malformed("exceeds the maximum content size");
    total += stamp.size_bytes;
    record.files.push_back(FileEvidence::decode(stamp));
  }
  for (std::uint64_t i = 0; i < chunks; ++i, at += Digest::kSize)
    record.chunk_hashes.push_back(*Digest::from_bytes(ByteView(at, Digest::kSize)));
  if (has_cuts) {
    std::vector<std::uint32_t> lengths(chunks);
    for (std::uint32_t& length : lengths) length = get_u32(std::exchange(at, at + 4));
    record.cuts.emplace(lengths);
    record.no_xattrs_before_ns = static_cast<std::int64_t>(get_u64(at));
  }
  const Layout layout = record.layout();
  if (!is_valid_chunk_size(layout.chunk_bytes) || !layout.has_valid_cuts() ||
      layout.chunk_count() != chunks)
    return malformed("inconsistent sizes");
  return record;
}

}  // namespace p2p
