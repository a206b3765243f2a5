#include "storage/records/moved_ranges.h"

#include "crypto/digest.h"

namespace p2p {

ContentId id_of_hashes(const std::vector<Digest>& hashes) {
  Hasher hasher;
  for (const Digest& hash : hashes) hasher.update(hash.view());
  return {hasher.finish().bytes};
}

std::vector<MovedRange> common_ranges(const std::vector<MovedRange>& own,
                                      const std::vector<MovedRange>& claimed) {
  std::vector<MovedRange> common;
  for (auto a = own.begin(), b = claimed.begin(); a != own.end() && b != claimed.end();
       a->end() < b->end() ? ++a : ++b) {
    const std::uint64_t from = std::max(a->offset, b->offset), to = std::min(a->end(), b->end());
    if (from < to && a->offset - a->earlier_offset == b->offset - b->earlier_offset)
      common.push_back(a->clipped(from, to));
  }
  return common;
}

void append_moved(std::vector<MovedRange>& ranges, const MovedRange& next) {
  if (next.bytes == 0) return;
  const bool continues = !ranges.empty() && ranges.back().end() == next.offset &&
                         ranges.back().earlier_offset + ranges.back().bytes == next.earlier_offset;
  if (continues)
    ranges.back().bytes += next.bytes;
  else
    ranges.push_back(next);
}

std::optional<ChunkIndex> earlier_chunk(const Layout& layout, ChunkIndex chunk,
                                        const MovedRange& range, const Layout& earlier) {
  const std::uint64_t from = layout.offset_of(chunk) - range.offset + range.earlier_offset;
  const ChunkIndex then = earlier.chunk_at(from);
  const bool is_same =
      earlier.offset_of(then) == from && earlier.length_of(then) == layout.length_of(chunk);
  return is_same ? std::optional(then) : std::nullopt;
}

std::vector<Digest> carried_hashes(const Layout& layout, const std::vector<MovedRange>& ranges,
                                   const Layout& earlier,
                                   const std::vector<Digest>& earlier_hashes) {
  std::vector<Digest> hashes(layout.chunk_count());
  if (earlier_hashes.size() != earlier.chunk_count()) return hashes;

  for (const MovedRange& range : ranges)
    for (auto [chunk, end] = layout.chunks_within(range.offset, range.end()); chunk < end; ++chunk)
      if (const auto then = earlier_chunk(layout, chunk, range, earlier))
        hashes[chunk] = earlier_hashes[*then];
  return hashes;
}

}  // namespace p2p
