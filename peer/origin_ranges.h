// OriginRanges: divides the wanted chunks of a blob among the connections to its origin. Sans-IO.
//
// The blob is the bytes of its objects in order. A range lies within one object, so several ranges
// may fill one chunk.
//
// Order of calls: take() leases a range, and extend() may lengthen it. For each chunk that the
// range touches: begin_slice(), then deliver() for the bytes that were kept. All other bytes of the
// range go to give_back().
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "content/bitfield.h"
#include "content/layout.h"
#include "content/partial_chunk.h"

namespace p2p::peer {

// Reading through this many unwanted bytes costs less than another request.
inline constexpr std::uint64_t kMaxOriginGap = 2 * 1024 * 1024;

class OriginRanges {
 public:
  struct Range {
    std::size_t object = 0;
    std::uint64_t first = 0, end = 0;  // offsets in the blob
  };

  OriginRanges(Layout layout, const std::vector<std::uint64_t>& object_bytes);

  // Only these ranges of the chunk are needed to complete it. Before the first take().
  void set_partial(const PartialChunk& partial);
  void set_wanted(Bitfield wanted) { wanted_ = std::move(wanted); }
  // Chunks that readers wait for, the most urgent first. Only wanted ones count.
  void set_urgent(std::vector<ChunkIndex> urgent) { urgent_ = std::move(urgent); }
  // The origin sends each object from its start. From now on a range has all of its object that is
  // wanted, and urgent chunks do not go first.
  void read_in_order() { is_in_order_ = true; }
  bool is_in_order() const { return is_in_order_; }

  // Urgent chunks go first, then begun ones, then all in order. `bytes` is rounded up to a chunk.
  std::optional<Range> take(std::uint64_t bytes);
  // Moves the range's end towards `end`, as far as the object goes and no other range is in the
  // way.
  void extend(Range& range, std::uint64_t end);
  void give_back(std::uint64_t first, std::uint64_t end);
  // Whether a response that is at `position` and ends at `end` still brings wanted bytes soon.
  bool is_worth_reading(std::uint64_t position, std::uint64_t end) const;

  // Whether to keep the chunk's bytes. If so, the chunk stays wanted until it is complete.
  bool begin_slice(ChunkIndex chunk);
  // True if these bytes complete the chunk.
  bool deliver(ChunkIndex chunk, std::uint64_t bytes);

  bool has_work() const { return next_start().has_value(); }
  bool has_urgent_work() const { return urgent_start().has_value(); }
  // An upper bound of the wanted bytes that are in no range.
  std::uint64_t unleased_bytes() const;
  std::uint64_t start_of(std::size_t object) const { return object == 0 ? 0 : ends_[object - 1]; }
  std::uint64_t end_of(std::size_t object) const { return ends_[object]; }

 private:
  ChunkIndex chunk_at(std::uint64_t offset) const;
  std::uint64_t round_up(std::uint64_t offset) const;
  ChunkIndex next_wanted(ChunkIndex from) const;
  std::optional<std::uint64_t> next_free(std::uint64_t from) const;
  std::optional<std::uint64_t> free_in(ChunkIndex chunk) const;
  std::optional<std::uint64_t> urgent_start() const;
  std::optional<std::uint64_t> next_start() const;

  const Layout layout_;
  std::vector<std::uint64_t> ends_;  // by object
  Bitfield wanted_;
  std::vector<ChunkIndex> urgent_;
  bool is_in_order_ = false;
  // Bytes that are neither leased nor delivered: the first byte of each interval, by its end.
  std::map<std::uint64_t, std::uint64_t> free_;
  std::uint64_t free_bytes_ = 0;
  std::map<ChunkIndex, std::uint64_t> known_;  // the bytes of partial chunks that are not needed
  std::map<ChunkIndex, std::uint64_t> begun_;  // the delivered bytes of incomplete chunks
};

}  // namespace p2p::peer
