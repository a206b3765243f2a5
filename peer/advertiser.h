// Advertiser: tells a swarm's neighbours which chunks this host has and wants, and its load. It
// batches Have messages, and sends the keep-alives.
#pragma once

#include <vector>

#include "peer/swarm_state.h"
#include "peer/uploader.h"

namespace p2p::peer {

class Advertiser {
 public:
  Advertiser(SwarmState& state, const Uploader& uploader) : state_(state), uploader_(uploader) {}

  // The neighbour has sent Chunks, and may now be told what has changed since ours.
  void on_ready(Neighbour& neighbour, Time now);
  void on_verified(ChunkIndex chunk, Time now);
  void on_lost(ChunkIndex chunk, Time now);

  // Sends the neighbour's pending chunks and the load.
  void tell(Neighbour& neighbour, Time now);
  void tell_wanted(Neighbour& neighbour, Time now);
  void keep_alive(Neighbour& neighbour, Time now);
  // Ends the current batch.
  void flush(Time now);

  // After each input.
  void update(Time now);
  Time next_timeout() const { return batch_.empty() ? kNever : flush_at_; }

 private:
  SwarmState& state_;
  const Uploader& uploader_;
  std::vector<ChunkIndex> batch_;
  Time batch_since_{}, flush_at_ = Time::min();
  Duration chunk_time_{0};  // between two verified chunks, smoothed
  Time last_verified_ = Time::min();
  std::uint32_t checked_load_ = 0;
};

}  // namespace p2p::peer
