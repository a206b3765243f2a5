// Splits a manifest or a segment index into the parts that messages carry.
#pragma once

#include <algorithm>
#include <cstdint>

#include "base/bytes.h"

namespace p2p::net {

// Up to `most` bytes from `offset` on; an empty part past the end.
template <typename Part>
Part part_of(const Bytes& encoded, std::uint32_t offset, std::size_t most) {
  Part part;
  if (offset >= encoded.size()) return part;
  part.total_bytes = static_cast<std::uint32_t>(encoded.size());
  part.offset = offset;
  const ByteView data = ByteView(encoded).subspan(offset, std::min(most, encoded.size() - offset));
  part.data.assign(data.begin(), data.end());
  return part;
}

}  // namespace p2p::net
