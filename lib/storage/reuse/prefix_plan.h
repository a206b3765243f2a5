// PrefixPlan: the prefix that a download offers for each missing chunk (content/prefix.h). It is
// made once, and then shared by threads.
//
// A prefix is the older file around the place where the chunk's missing bytes probably were. Runs
// that both versions have mark such places; between them, the place is interpolated.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <vector>

#include "storage/reuse/older_files.h"
#include "storage/reuse/reuse_plan.h"

namespace p2p {

// A prefix extends this far before and after the estimated place, and then to whole blocks.
inline constexpr std::uint32_t kPrefixMarginBytes = 56 * 1024;

class PrefixPlan {
 public:
  struct Chunk {
    ChunkIndex chunk = 0;
    std::size_t version = 0;
    std::vector<PrefixSpan> spans = {};
    Digest digest = {};
  };
  struct Job {
    std::shared_ptr<const OlderFiles> older;
    Bitfield present;                         // chunks that are stored, or not wanted
    std::span<const ReusePlan::Known> known;  // in ascending order
    std::function<std::size_t(Bytes)> compressed_size;
    HashJob hashing = {};
  };

  // Reads the prefixes, so it blocks. Data that does not compress gets none: it has no near
  // matches, and segments find the exact ones.
  explicit PrefixPlan(const Job& job);

  const std::vector<Chunk>& chunks() const { return chunks_; }  // in ascending order
  // Null if the chunk has no prefix.
  const Chunk* find(ChunkIndex chunk) const;
  static PrefixOffer offer(const Chunk& chunk, const PrefixKey& key) {
    return {chunk.chunk, key.own_tag(PrefixKey::Use::kOffer, chunk.chunk, chunk.digest),
            chunk.spans};
  }
  // Offers for evenly spaced chunks, within both limits.
  std::vector<PrefixOffer> sample(std::size_t most_chunks, std::size_t most_spans,
                                  const PrefixKey& key) const;
  // The missing bytes that have a prefix.
  const ByteRuns& covered() const { return covered_; }
  // The bytes of an older source that are in prefixes.
  ByteRuns used_of(std::uint32_t source) const;

  // Blocks. Nothing unless the older files still have exactly the offered bytes.
  std::optional<Bytes> load(ChunkIndex chunk) const;

  // A stored chunk needs no offer to later neighbours.
  void set_stored(ChunkIndex chunk) const;
  bool is_stored(const Chunk& chunk) const { return is_stored_[index_of(chunk)]; }

 private:
  std::size_t index_of(const Chunk& chunk) const {
    return static_cast<std::size_t>(&chunk - chunks_.data());
  }

  const std::shared_ptr<const OlderFiles> older_;
  std::vector<Chunk> chunks_;
  ByteRuns covered_;
  mutable std::vector<std::atomic<bool>> is_stored_;  // parallel to chunks_
};

}  // namespace p2p
