// Uploader: answers the requests of a swarm's neighbours. UploadQueue orders them within the swarm,
// and the host's Budget says when the swarm may send.
//
// Everybody waits for the chunks that have not left their source yet. So while other contents have
// such first copies to send, a source rejects requests for further copies as busy, and the
// neighbours get those from each other. A neighbour that gets nothing from others is served.
#pragma once

#include "peer/budget.h"
#include "peer/swarm_state.h"
#include "peer/uplink_probe.h"
#include "peer/upload_queue.h"

namespace p2p::peer {

// A request that has waited this long for other contents or faster neighbours is rejected as busy,
// since its sender would take a longer silence for a stall.
inline constexpr Duration kMaxQueueWait = std::chrono::seconds(10);

// A neighbour is sent to other peers at most this often, since those may be slow, or only pass on
// our chunks within a site.
inline constexpr std::uint32_t kMaxYields = 6;

class Uploader {
 public:
  enum class Outcome { kSent, kStopped, kUnreadable };

  Uploader(SwarmState& state, Budget& budget, SwarmTag tag, Random random);

  // Chunk numbers must be in range.
  Violation on_request(Neighbour& neighbour, ChunkIndex chunk, Time now);
  Violation on_partial(Neighbour& neighbour, const Partial& partial) const;
  void on_hold(Neighbour& neighbour, const Hold& hold) const;
  void on_cancel(Neighbour& neighbour, ChunkIndex chunk, Time now);
  void on_send_progress(Neighbour& neighbour, ChunkIndex chunk, std::uint32_t bytes, Time now);
  void on_send_ended(Neighbour& neighbour, ChunkIndex chunk, Outcome outcome, Time now);
  // Before the neighbour is removed.
  void forget(Neighbour& neighbour);

  void on_verified(ChunkIndex chunk) { queue_.on_verified(chunk); }
  // The chunks of a Have.
  void on_have(Neighbour& neighbour, const std::vector<ChunkIndex>& chunks, Time now);
  // A neighbour has got the chunk, from anywhere.
  void on_spread(ChunkIndex chunk) {
    if (state_.neighbours.fetchers() > 1) queue_.on_spread(chunk);
  }
  void on_lost(ChunkIndex chunk, Time now);
  // See Swarm::set_filling().
  void set_filling(bool filling) {
    if (filling) queue_.raise_slots(state_.tuning.seeder_slots);
    queue_.set_filling(filling);
  }

  void on_timeout(Time now);
  // After each input: starts sends.
  void update(Time now);

  // Requests of this swarm that wait or are being served.
  std::uint32_t load() const { return queue_.load(); }
  // The load as Have and Give state it. report_load() also records that the neighbour was told.
  std::uint32_t load_for(const Neighbour& neighbour) const;
  std::uint32_t report_load(Neighbour& neighbour, Time now) const;
  // See Swarm::is_busy_with().
  bool is_sending_to(const Neighbour& neighbour, Time now) const;

  // See SupplyRole.
  std::optional<Duration> source_silence(Time now) const;

  // See the methods of Swarm with these names.
  std::size_t places() const;
  bool has_room() const;
  void set_fast(Neighbour& neighbour) {
    queue_.paces().set(neighbour.uploads.pace, Pace::Kind::kFast);
  }

  bool has_rival() const { return claim_.has_rival(); }

 private:
  bool is_source() const { return state_.have.all() || queue_.is_filling(); }
  bool outruns_neighbours() const;
  void count_sent(std::uint32_t bytes, Time now);
  std::uint32_t trial_slots() const;
  bool start_next(Time now);
  void update_rank();
  void reject_further_copies(Time now);
  bool has_other_sources(UploadClient& client, Time now) const;
  void reject_as_busy(Neighbour& neighbour, ChunkIndex chunk, Time now);

  SwarmState& state_;
  Budget::Claim claim_;
  Budget::Rank rank_;
  UploadQueue queue_;
  UplinkProbe probe_;
  bool has_latecomer_ = false;  // its first request came after a chunk had left this source
  std::uint64_t confirmed_bytes_ = 0;
  // Since when sends have begun and less than kSourceProgressBytes have left, and how many have.
  Time owes_since_ = kNever;
  std::uint64_t paid_bytes_ = 0;
};

}  // namespace p2p::peer
