// Runs of zeros, which are neither sent nor stored.
#pragma once

#include <cstddef>
#include <cstdint>

#include "base/bytes.h"
#include "base/id.h"
#include "content/bitfield.h"
#include "content/manifest.h"

namespace p2p {

// The smallest hole of common file systems.
inline constexpr std::size_t kHoleBytes = 4096;

bool is_all_zeros(ByteView bytes);

// The hash of a chunk of `length` zeros. Thread-safe, and computed once for each chunk size.
Digest zero_chunk_digest(std::uint32_t length);

// The chunks whose hash is that of zeros. Every peer has them as soon as it has the manifest.
Bitfield zero_chunks(const Manifest& manifest);

}  // namespace p2p
