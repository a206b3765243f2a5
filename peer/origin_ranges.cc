#include "peer/origin_ranges.h"

#include <algorithm>
#include <numeric>

namespace p2p::peer {

OriginRanges::OriginRanges(Layout layout, const std::vector<std::uint64_t>& object_bytes)
    : layout_(layout), ends_(object_bytes.size()), wanted_(layout.chunk_count()) {
  std::partial_sum(object_bytes.begin(), object_bytes.end(), ends_.begin());
  give_back(0, layout.total_bytes);
}

void OriginRanges::set_partial(const PartialChunk& partial) {
  const std::uint64_t first = layout_.offset_of(partial.chunk);
  Range whole{ends_.size() - 1, first, first};
  extend(whole, first + 1);
  for (const ByteRange& range : partial.missing)
    give_back(first + range.offset, first + range.offset + range.bytes);
  known_[partial.chunk] = whole.end - first - bytes_of_ranges(partial.missing);
}

ChunkIndex OriginRanges::chunk_at(std::uint64_t offset) const { return layout_.chunk_at(offset); }

std::uint64_t OriginRanges::round_up(std::uint64_t offset) const {
  return layout_.offset_of(chunk_at(offset + layout_.chunk_bytes - 1));
}

ChunkIndex OriginRanges::next_wanted(ChunkIndex from) const {
  if (from >= wanted_.size()) return wanted_.size();
  const auto begun = begun_.lower_bound(from);
  return std::min(wanted_.next_set(from), begun == begun_.end() ? wanted_.size() : begun->first);
}

std::optional<std::uint64_t> OriginRanges::next_free(std::uint64_t from) const {
  const auto interval = free_.upper_bound(from);
  if (interval == free_.end()) return std::nullopt;
  return std::max(interval->second, from);
}

std::optional<std::uint64_t> OriginRanges::free_in(ChunkIndex chunk) const {
  const auto first = next_free(layout_.offset_of(chunk));
  return first && chunk_at(*first) == chunk ? first : std::nullopt;
}

std::optional<std::uint64_t> OriginRanges::urgent_start() const {
  if (is_in_order_) return std::nullopt;
  for (const ChunkIndex chunk : urgent_)
    if (const auto first = free_in(chunk); first && wanted_.test(chunk)) return first;
  return std::nullopt;
}

std::optional<std::uint64_t> OriginRanges::next_start() const {
  if (const auto first = urgent_start()) return first;
  // Each begun chunk holds a buffer.
  for (const auto& [chunk, delivered] : begun_)
    if (const auto first = free_in(chunk)) return first;
  for (ChunkIndex chunk = next_wanted(0); chunk < wanted_.size();) {
    const auto first = next_free(layout_.offset_of(chunk));
    if (!first || chunk_at(*first) == chunk) return first;
    chunk = next_wanted(chunk_at(*first));
  }
  return std::nullopt;
}

std::optional<OriginRanges::Range> OriginRanges::take(std::uint64_t bytes) {
  const auto first = next_start();
  if (!first) return std::nullopt;
  const auto object =
      static_cast<std::size_t>(std::ranges::upper_bound(ends_, *first) - ends_.begin());
  const std::uint64_t limit =
      is_in_order_ ? ends_[object] : std::min(ends_[object], *first + bytes);
  std::uint64_t end = round_up(*first + 1);
  while (end < limit && is_worth_reading(end, limit))
    end = layout_.offset_of(next_wanted(chunk_at(end)) + 1);
  Range range{object, *first, *first};
  extend(range, end);
  return range;
}

void OriginRanges::extend(Range& range, std::uint64_t end) {
  const auto interval = free_.upper_bound(range.end);
  if (interval == free_.end() || interval->second > range.end) return;
  end = std::min({round_up(end), ends_[range.object], interval->first});
  if (end <= range.end) return;
  if (interval->second < range.end) free_.emplace(range.end, interval->second);
  interval->second = end;
  if (end == interval->first) free_.erase(interval);
  free_bytes_ -= end - range.end;
  range.end = end;
}

void OriginRanges::give_back(std::uint64_t first, std::uint64_t end) {
  if (first == end) return;
  free_bytes_ += end - first;
  if (const auto before = free_.extract(first)) first = before.mapped();
  if (const auto after = free_.upper_bound(end); after != free_.end() && after->second == end)
    after->second = first;
  else
    free_.emplace(end, first);
}

bool OriginRanges::is_worth_reading(std::uint64_t position, std::uint64_t end) const {
  const std::uint64_t next = std::max(position, layout_.offset_of(next_wanted(chunk_at(position))));
  return next < end && (is_in_order_ || next - position <= kMaxOriginGap);
}

bool OriginRanges::begin_slice(ChunkIndex chunk) {
  if (wanted_.test(chunk)) begun_.try_emplace(chunk, known_.contains(chunk) ? known_[chunk] : 0);
  return begun_.contains(chunk);
}

bool OriginRanges::deliver(ChunkIndex chunk, std::uint64_t bytes) {
  const auto begun = begun_.find(chunk);
  if ((begun->second += bytes) < layout_.length_of(chunk)) return false;
  begun_.erase(begun);
  return true;
}

std::uint64_t OriginRanges::unleased_bytes() const {
  return std::min(free_bytes_, (wanted_.count() + begun_.size()) * layout_.chunk_bytes);
}

}  // namespace p2p::peer
