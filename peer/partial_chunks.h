// PartialChunks: chunks of which an older version or identical files have parts, and what each
// neighbour was told of them. A sender leaves the known parts out.
//
// A neighbour hears of all such chunks before a request for any chunk, and of a single one before a
// request for it. The ranges never change while it may be sending the chunk, so both sides mean the
// same bytes. After a misfit the chunk is requested by name and whole; if a neighbour chooses it
// with the old ranges meanwhile, it is cancelled.
#pragma once

#include <vector>

#include "peer/swarm_state.h"

namespace p2p::peer {

class PartialChunks {
 public:
  // `chunks` are in ascending order.
  PartialChunks(SwarmState& state, std::vector<PartialChunk> chunks);

  // More of them, in ascending order. None may have been partial before.
  void add(const std::vector<PartialChunk>& chunks);
  // Whether the neighbour's requests for any chunk must end, so that it can be told of added ones.
  bool awaits_pause(const Neighbour& neighbour) const {
    return neighbour.partial_told_at < added_at_ && neighbour.unanswered_anys > 0;
  }

  // The mean number of bytes to fetch for a missing chunk.
  std::uint32_t mean_length() const;
  // The number of bytes that the neighbour would send of the chunk.
  std::uint32_t length_from(const Neighbour& neighbour, ChunkIndex chunk) const;
  // Whether the neighbour would leave out parts that did not fit.
  bool is_stale(const Neighbour& neighbour, ChunkIndex chunk) const;

  void before_request(Neighbour& neighbour, ChunkIndex chunk, Time now);
  void on_misfit(ChunkIndex chunk);

 private:
  void tell_all(Neighbour& neighbour, Time now);

  SwarmState& state_;
  std::vector<PartialChunk> chunks_;  // with the misfits
  Bitfield is_partial_;               // without them; size 0 if chunks_ is empty
  std::uint64_t changes_ = 1, added_at_ = 0;
};

}  // namespace p2p::peer
