// Both sides' state of the prefixes of one connection (content/prefix.h). An offer is made once and
// used once. Used on the connection's lane, except where a comment says otherwise.
#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

#include "net/connection/compression.h"
#include "peer/messages.h"
#include "storage/reuse/prefix_plan.h"

namespace p2p::net {

// The offers that a receiver of chunks has sent.
class SentOffers {
 public:
  // After so many chunks that did not fit their prefixes, the other side may send only plain
  // frames.
  static constexpr unsigned kMaxMisfits = 3;

  // Returns the messages that must precede a request for the chunk, which may be kAnyChunk.
  std::vector<peer::Prefixes> before_request(ChunkIndex chunk, const PrefixPlan& plan,
                                             const PrefixKey& key);
  // An error unless the chunk has an unused offer, and the tag proves that the sender has it.
  Status check_frame(ChunkIndex chunk, std::uint64_t tag, const PrefixPlan* plan,
                     const PrefixKey& key) const;
  // A chunk with a prefix has arrived. Returns whether it is to be decoded.
  bool on_chunk(ChunkIndex chunk);
  // Returns whether the offers are to be withdrawn now. The open requests may have used them.
  bool on_misfit(std::size_t open_requests);

 private:
  bool is_withdrawn() const { return misfits_ >= kMaxMisfits; }

  std::map<ChunkIndex, bool> is_used_;  // of each offered chunk
  bool has_offered_all_ = false;
  unsigned misfits_ = 0;
  std::size_t tolerated_ = 0;  // chunks with a prefix after the withdrawal
};

// The prefix of one chunk that is being sent. Its first block looks it up, on a reader's thread.
class SendingPrefix {
 public:
  SendingPrefix(PrefixOffer offer, std::shared_ptr<const OlderFiles> older, const PrefixKey& key,
                std::uint32_t sent_bytes)
      : offer_(std::move(offer)), older_(std::move(older)), key_(key), sent_bytes_(sent_bytes) {}

  // `offset` is the block's, within what is sent of the chunk. Nothing if this host lacks the
  // prefix. Blocks.
  std::optional<PrefixUse> for_block(std::uint32_t offset);

 private:
  const PrefixOffer offer_;
  const std::shared_ptr<const OlderFiles> older_;
  const PrefixKey key_;
  const std::uint32_t sent_bytes_;
  std::once_flag lookup_;
  std::optional<ProvenPrefix> proven_;
};

// The offers that a sender of chunks has received.
class ReceivedOffers {
 public:
  // Each offer that does not match costs reads, and tests a guess. So further offers are ignored
  // once there are more such than these, and kMismatchesPerMatch for each one that has matched.
  static constexpr std::size_t kMaxMismatches = 32, kMismatchesPerMatch = 4;

  // kLimit above kMaxPrefixSpans in all.
  Status on_prefixes(peer::Prefixes prefixes);
  std::optional<PrefixOffer> take(ChunkIndex chunk);
  void on_looked_up(bool has_matched) { ++(has_matched ? matches_ : mismatches_); }

 private:
  std::map<ChunkIndex, PrefixOffer> offers_;
  std::size_t spans_ = 0, matches_ = 0, mismatches_ = 0;
};

}  // namespace p2p::net
