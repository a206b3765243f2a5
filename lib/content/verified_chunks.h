// VerifiedChunks: verifies every read of stored chunks, whatever the files' sizes and times say.
//
// A chunk's hash covers up to 4 MiB, and a read may want 4 KiB of it. So a chunk that was hashed or
// written leaves a fast checksum for each of its blocks in memory, and later reads check only the
// blocks that they touch. A missing or different checksum leads back to the chunk's hash.
#pragma once

#include <array>
#include <atomic>
#include <functional>
#include <memory>
#include <mutex>

#include "content/chunk_reader.h"

namespace p2p {

// Blocks grow with the content, so that one of up to 512 GiB takes at most half of the checksums.
inline constexpr std::size_t kChecksumBlockBytes = std::size_t{16} * 1024;
inline constexpr std::size_t kMaxChecksumBlockBytes = std::size_t{256} * 1024;
// For the whole process: up to 32 MiB of memory.
inline constexpr std::size_t kMaxBlockChecksums = std::size_t{4} * 1024 * 1024;

// Thread-safe.
class VerifiedChunks : public ChunkReader, public ChunkWriter {
 public:
  struct Config {
    Layout layout;
    std::function<Digest(ChunkIndex)> hash_of;  // must never change for a stored chunk
    std::shared_ptr<const ChunkReader> reader;
    std::shared_ptr<ChunkWriter> writer = nullptr;
    // Called for the first read that fails or write that finds damage, on its thread.
    std::function<void(const Error&)> on_damage = nullptr;
    // Called for each read of a chunk that the reader delivers with wrong bytes, on its thread.
    std::function<void(ChunkIndex)> on_mismatch = nullptr;
  };
  explicit VerifiedChunks(Config config);

  // kCorrupt if the stored bytes do not match.
  Status read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const override;
  Status write_chunk(ChunkIndex chunk, ByteView verified_bytes) override;
  const MountPoint& mount() const override { return config_.reader->mount(); }

 private:
  void report_damage(const Error& why) const;
  // These take whole blocks.
  Status read_blocks(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const;
  Status hash_chunk(ChunkIndex chunk, std::uint32_t offset, ByteView already_read) const;
  std::uint64_t blocks_before(ChunkIndex chunk) const;
  std::uint64_t block_at(ChunkIndex chunk, std::uint32_t offset) const;

  const Config config_;
  const std::uint32_t block_bytes_;
  const std::uint64_t first_block_;  // block numbers are unique in the process
  // By chunk number, so that parallel reads of a chunk hash it once.
  mutable std::array<std::mutex, 8> hashing_;
  mutable std::atomic<bool> is_reported_ = false;
};

}  // namespace p2p
