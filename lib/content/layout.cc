#include "content/layout.h"

namespace p2p {

ChunkCuts::ChunkCuts(const std::vector<std::uint32_t>& lengths) {
  std::vector<std::uint64_t> offsets(lengths.size() + 1);
  for (std::size_t i = 0; i < lengths.size(); ++i) offsets[i + 1] = offsets[i] + lengths[i];
  offsets_ = std::make_shared<const std::vector<std::uint64_t>>(std::move(offsets));
}

std::vector<std::uint32_t> ChunkCuts::lengths() const {
  std::vector<std::uint32_t> all(offsets().size() - 1);
  for (std::size_t i = 0; i < all.size(); ++i)
    all[i] = static_cast<std::uint32_t>(offsets()[i + 1] - offsets()[i]);
  return all;
}

ChunkIndex Layout::chunk_at(std::uint64_t offset) const {
  if (!cuts) return static_cast<ChunkIndex>(offset / chunk_bytes);
  const std::vector<std::uint64_t>& offsets = cuts->offsets();
  return static_cast<ChunkIndex>(std::ranges::upper_bound(offsets, offset) - offsets.begin() - 1);
}

std::pair<ChunkIndex, ChunkIndex> Layout::chunks_touching(std::uint64_t from,
                                                          std::uint64_t to) const {
  const ChunkIndex first = chunk_at(from);
  if (from >= to) return {first, first};
  return {first, (to <= end_of(first) ? first : chunk_at(to - 1)) + 1};
}

std::pair<ChunkIndex, ChunkIndex> Layout::chunks_within(std::uint64_t from,
                                                        std::uint64_t to) const {
  auto [first, end] = chunks_touching(from, to);
  if (first < end && offset_of(first) < from) ++first;
  if (first < end && end_of(end - 1) > to) --end;
  return {first, end};
}

std::uint32_t Layout::usual_length() const {
  if (!cuts || total_bytes == 0) return chunk_bytes;
  return static_cast<std::uint32_t>(total_bytes / chunk_count());
}

bool Layout::has_valid_cuts() const {
  if (!cuts) return true;
  return cuts->offsets().back() == total_bytes &&
         std::ranges::all_of(cuts->lengths(), [&](std::uint32_t length) {
           return length > 0 && length <= chunk_bytes;
         });
}

}  // namespace p2p
