// Checks the length that a registry, hub, web server or peer states for a blob, before the engine
// allocates anything for it.
#pragma once

#include <cstdint>

#include "engine/contents.h"
#include "engine/request.h"

namespace p2p::engine {

// Just under 8 TiB: the chunk hashes must leave room for the rest of the manifest.
inline constexpr std::uint64_t kMaxBlobBytes =
    kMaxContentBytes - std::uint64_t{256} * kMaxChunkBytes;

// kLimit, kDiskFull, or kCorrupt if the length contradicts the digest.
Status check_blob_size(const BlobSource& blob, const Context& context, const Contents& contents);

}  // namespace p2p::engine
