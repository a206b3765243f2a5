// Every limit on what comes from outside that more than one room needs. Limits of one room stand in
// its headers. Checked before memory is taken; docs/protocol.md lists them for other
// implementations.
#pragma once

#include <cstddef>
#include <cstdint>

namespace p2p {

// Chunks.
inline constexpr std::uint32_t kMinChunkBytes = 64 * 1024;
inline constexpr std::uint32_t kMaxChunkBytes = 4 * 1024 * 1024;
// Their hashes take 64 MiB of a manifest.
inline constexpr std::uint32_t kMaxChunks = 1u << 21;

// Encoded sizes.
inline constexpr std::size_t kMaxManifestBytes = std::size_t{2048} * 1024 * 1024;
// Up to this, a manifest is taken to fit into memory; see check_manifest_memory().
inline constexpr std::size_t kMaxSmallManifestBytes = 64 * 1024 * 1024;
inline constexpr std::size_t kMaxMessageBytes = 1024 * 1024;
inline constexpr std::size_t kMaxNesting = 32;

// Frames: a sealed unit on the wire (crypto/channel.h).
inline constexpr std::size_t kMaxDataPayloadBytes = 128 * 1024;

// Peers in one handout or peer exchange.
inline constexpr std::size_t kMaxPeersInMessage = 50;

}  // namespace p2p
