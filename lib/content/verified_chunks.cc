#include "content/verified_chunks.h"

#include <algorithm>
#include <bit>
#include <cstdlib>
#include <utility>
#include <vector>

#include "absl/hash/hash.h"
#include "crypto/digest.h"

namespace p2p {
namespace {

constexpr std::size_t kHashStepBytes = kMaxChecksumBlockBytes;

std::atomic<std::uint64_t> next_block_number = 0;

// Direct-mapped by block number. With calloc, a page takes memory only once it is written.
std::atomic_ref<std::uint64_t> slot_of(std::uint64_t block) {
  static auto* const slots =
      static_cast<std::uint64_t*>(std::calloc(kMaxBlockChecksums, sizeof(std::uint64_t)));
  static std::uint64_t spare = 0;  // without memory, every read hashes its chunk
  return std::atomic_ref(slots != nullptr ? slots[block % kMaxBlockChecksums] : spare);
}

// A checksum covers the block's number, so blocks that share a slot cannot pass for each other.
class Checksums {
 public:
  Checksums(std::uint64_t first_block, std::size_t block_bytes)
      : first_(first_block), block_bytes_(block_bytes) {}

  Checksums& add(ByteView bytes) {
    using Block = std::pair<std::uint64_t, absl::string_view>;
    const absl::string_view all(reinterpret_cast<const char*>(bytes.data()), bytes.size());
    for (std::size_t at = 0; at < all.size(); at += block_bytes_)
      sums_.push_back(absl::Hash<Block>()({first_ + sums_.size(), all.substr(at, block_bytes_)}));
    return *this;
  }
  bool are_known() const {
    for (std::size_t i = 0; i < sums_.size(); ++i)
      if (slot_of(first_ + i).load(std::memory_order_relaxed) != sums_[i]) return false;
    return true;
  }
  void remember() const {
    for (std::size_t i = 0; i < sums_.size(); ++i)
      slot_of(first_ + i).store(sums_[i], std::memory_order_relaxed);
  }

 private:
  const std::uint64_t first_;
  const std::size_t block_bytes_;
  std::vector<std::uint64_t> sums_;
};

std::uint32_t checksum_block_bytes(const Layout& layout) {
  const std::uint64_t needed = std::bit_ceil(layout.total_bytes / (kMaxBlockChecksums / 2));
  return static_cast<std::uint32_t>(std::max<std::uint64_t>(
      kChecksumBlockBytes,
      std::min<std::uint64_t>({needed, kMaxChecksumBlockBytes, layout.chunk_bytes})));
}

}  // namespace

VerifiedChunks::VerifiedChunks(Config config)
    : config_(std::move(config)),
      block_bytes_(checksum_block_bytes(config_.layout)),
      first_block_(next_block_number.fetch_add(blocks_before(config_.layout.chunk_count()) + 1)) {}

// Blocks begin at the start of their chunk, so each cut may add one.
std::uint64_t VerifiedChunks::blocks_before(ChunkIndex chunk) const {
  const Layout& layout = config_.layout;
  return std::min(layout.offset_of(chunk), layout.total_bytes) / block_bytes_ +
         (layout.cuts ? chunk : 0);
}

std::uint64_t VerifiedChunks::block_at(ChunkIndex chunk, std::uint32_t offset) const {
  return first_block_ + blocks_before(chunk) + offset / block_bytes_;
}

Status VerifiedChunks::read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const {
  const std::uint32_t lead = offset % block_bytes_, first = offset - lead;
  const std::size_t blocks = (lead + out.size() + block_bytes_ - 1) / block_bytes_;
  const auto bytes =
      std::min<std::size_t>(blocks * block_bytes_, config_.layout.length_of(chunk) - first);
  Status outcome;
  if (bytes == out.size()) {
    outcome = read_blocks(chunk, first, out);
  } else {
    thread_local Bytes aligned;
    if (aligned.size() < bytes) aligned.resize(bytes);
    outcome = read_blocks(chunk, first, MutableBytes(aligned).first(bytes));
    if (outcome) std::copy_n(aligned.begin() + lead, out.size(), out.begin());
  }
  if (!outcome) report_damage(outcome.error());
  return outcome;
}

Status VerifiedChunks::read_blocks(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const {
  P2P_TRY(config_.reader->read(chunk, offset, out));
  Checksums sums(block_at(chunk, offset), block_bytes_);
  if (sums.add(out).are_known()) return {};
  const std::lock_guard lock(hashing_[chunk % hashing_.size()]);
  return sums.are_known() ? Status() : hash_chunk(chunk, offset, out);
}

// The hash covers the caller's own bytes, since a second read of them could return others.
Status VerifiedChunks::hash_chunk(ChunkIndex chunk, std::uint32_t offset,
                                  ByteView already_read) const {
  Hasher hasher;
  Checksums sums(block_at(chunk, 0), block_bytes_);
  const auto add = [&](ByteView bytes) {
    hasher.update(bytes);
    sums.add(bytes);
  };
  const auto add_stored = [&](std::size_t at, std::size_t end) -> Status {
    for (; at < end; at += kHashStepBytes) {
      thread_local Bytes buffer(kHashStepBytes);
      const MutableBytes step = MutableBytes(buffer).first(std::min(kHashStepBytes, end - at));
      P2P_TRY(config_.reader->read(chunk, static_cast<std::uint32_t>(at), step));
      add(step);
    }
    return {};
  };
  P2P_TRY(add_stored(0, offset));
  add(already_read);
  P2P_TRY(add_stored(offset + already_read.size(), config_.layout.length_of(chunk)));
  if (hasher.finish() != config_.hash_of(chunk)) {
    if (config_.on_mismatch) config_.on_mismatch(chunk);
    return corrupt_error("stored chunk ", chunk, " does not match its hash");
  }
  sums.remember();
  return {};
}

Status VerifiedChunks::write_chunk(ChunkIndex chunk, ByteView verified_bytes) {
  Checksums(block_at(chunk, 0), block_bytes_).add(verified_bytes).remember();
  Status written = config_.writer->write_chunk(chunk, verified_bytes);
  if (!written && written.error().code == ErrorCode::kCorrupt) report_damage(written.error());
  return written;
}

void VerifiedChunks::report_damage(const Error& why) const {
  if (config_.on_damage && !is_reported_.exchange(true)) config_.on_damage(why);
}

}  // namespace p2p
