// KeptRanges: the bytes of a content that lie in files which have not changed since a HashRecord.
//
// A file that changes its size moves all later files to other chunks, so no recorded hash fits
// them. But if the source and a target have kept the same bytes of the same earlier version, these
// are still equal, and the target need not read them.
#pragma once

#include <cstdint>
#include <vector>

#include "base/id.h"
#include "content/bitfield.h"
#include "content/layout.h"

namespace p2p {

struct FileStamp;
struct HashRecord;

// Only the longest are kept, since each host gets the list.
inline constexpr std::size_t kMaxKeptRanges = 1000;

struct KeptRange {
  std::uint64_t offset = 0, earlier_offset = 0, bytes = 0;

  bool operator==(const KeptRange&) const = default;
};

struct KeptRanges {
  ContentId earlier;              // a hash of the record's chunk hashes
  std::vector<KeptRange> ranges;  // ascending
};

// `stamps` has one for each file of the content, with inode 0 if nothing is known about it.
KeptRanges kept_since(const HashRecord& record, const std::vector<FileStamp>& stamps);

// The chunks that both have kept whole, from the same places. `source` need not be valid.
Bitfield chunks_kept_by_both(const KeptRanges& source, const KeptRanges& own, const Layout& layout);

}  // namespace p2p
