#include "net/connection/told_ranges.h"

namespace p2p::net {

Status ToldRanges::on_partial(const peer::Partial& partial, const Layout& layout) {
  for (const PartialChunk& chunk : partial.chunks) {
    if (chunk.chunk >= layout.chunk_count())
      return Error{ErrorCode::kMalformed, "requested ranges of a chunk that does not exist"};
    if (const auto before = ranges_.extract(chunk.chunk)) count_ -= before.mapped().size();
    if (chunk.missing.empty()) continue;
    if (!are_partial_ranges(chunk.missing, layout.length_of(chunk.chunk)))
      return Error{ErrorCode::kMalformed, "requested invalid ranges of a chunk"};
    count_ += chunk.missing.size();
    if (count_ > peer::kMaxRangesTold)
      return Error{ErrorCode::kLimit, "requested too many chunk ranges"};
    ranges_.emplace(chunk.chunk, chunk.missing);
  }
  return {};
}

}  // namespace p2p::net
