// OlderSize: describes an older version that a command offers to its agent.
#pragma once

#include <cstdint>

#include "content/manifest.h"

namespace p2p::agent {

struct OlderSize {
  std::uint64_t bytes = 0;
  std::uint32_t chunk_bytes = 0;  // of the longest read
  std::uint64_t listing_bytes = 0;
  bool is_unfinished = false;  // see OldSource

  bool is_valid() const {
    return is_valid_chunk_size(chunk_bytes) && bytes <= kMaxContentBytes &&
           listing_bytes <= kMaxManifestBytes;
  }
};

}  // namespace p2p::agent
