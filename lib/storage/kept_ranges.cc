#include "storage/kept_ranges.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "crypto/digest.h"
#include "storage/hash_record.h"

namespace p2p {
namespace {

// Finds the recorded file that has a stamp. Most files follow the previous one, and need no search.
class RecordedFiles {
 public:
  explicit RecordedFiles(const std::vector<FileStamp>& stamps) : stamps_(stamps) {
    offsets_.reserve(stamps.size());
    for (std::uint64_t end = 0; const FileStamp& stamp : stamps)
      offsets_.push_back(std::exchange(end, end + stamp.size_bytes));
  }

  std::optional<std::uint64_t> offset_of(const FileStamp& stamp) {
    if (!matches(next_, stamp)) next_ = search(stamp);
    return matches(next_, stamp) ? std::optional(offsets_[next_++]) : std::nullopt;
  }

 private:
  bool matches(std::size_t file, const FileStamp& stamp) const {
    return file < stamps_.size() && is_unchanged(stamps_[file], stamp);
  }

  std::size_t search(const FileStamp& stamp) {
    if (by_inode_.empty()) {
      for (std::size_t i = 0; i < stamps_.size(); ++i) by_inode_.emplace_back(stamps_[i].inode, i);
      std::ranges::sort(by_inode_);
    }
    const auto found = std::ranges::lower_bound(by_inode_, std::pair(stamp.inode, std::size_t{0}));
    return found == by_inode_.end() ? stamps_.size() : found->second;
  }

  const std::vector<FileStamp>& stamps_;
  std::vector<std::uint64_t> offsets_;
  std::vector<std::pair<std::uint64_t, std::size_t>> by_inode_;
  std::size_t next_ = 0;
};

std::uint64_t end_of(const KeptRange& range) { return range.offset + range.bytes; }

// Wraps around if the bytes have moved towards the start.
std::uint64_t shift_of(const KeptRange& range) { return range.offset - range.earlier_offset; }

}  // namespace

KeptRanges kept_since(const HashRecord& record, const std::vector<FileStamp>& stamps) {
  Hasher hasher;
  for (const Digest& hash : record.chunk_hashes) {
    if (hash == Digest()) return {};  // the record does not know these bytes
    hasher.update(hash.view());
  }

  std::vector<KeptRange> ranges;
  RecordedFiles recorded(record.stamps);
  for (std::uint64_t end = 0; const FileStamp& stamp : stamps) {
    const std::uint64_t offset = std::exchange(end, end + stamp.size_bytes);
    const auto earlier = recorded.offset_of(stamp);
    if (!earlier || stamp.size_bytes == 0) continue;

    const KeptRange file{offset, *earlier, stamp.size_bytes};
    const bool extends = !ranges.empty() && end_of(ranges.back()) == offset &&
                         shift_of(ranges.back()) == shift_of(file);
    if (extends)
      ranges.back().bytes += file.bytes;
    else
      ranges.push_back(file);
  }

  std::ranges::stable_sort(ranges, std::greater(), &KeptRange::bytes);
  ranges.resize(std::min(ranges.size(), kMaxKeptRanges));
  std::ranges::sort(ranges, {}, &KeptRange::offset);
  return {ContentId{hasher.finish().bytes}, std::move(ranges)};
}

Bitfield chunks_kept_by_both(const KeptRanges& source, const KeptRanges& own,
                             const Layout& layout) {
  Bitfield chunks(layout.chunk_count());
  if (source.earlier != own.earlier) return chunks;

  auto theirs = source.ranges.begin(), ours = own.ranges.begin();
  for (ChunkIndex chunk = 0; chunk < chunks.size(); ++chunk) {
    const std::uint64_t first = layout.offset_of(chunk), end = first + layout.length_of(chunk);
    while (theirs != source.ranges.end() && end_of(*theirs) < end) ++theirs;
    while (ours != own.ranges.end() && end_of(*ours) < end) ++ours;
    if (theirs == source.ranges.end() || ours == own.ranges.end()) break;

    if (std::max(theirs->offset, ours->offset) <= first && shift_of(*theirs) == shift_of(*ours))
      chunks.set(chunk);
  }
  return chunks;
}

}  // namespace p2p
