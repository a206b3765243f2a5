// StallDetector: decides when a request or a read gives up on a download, and words the reason. It
// has no I/O and no clock.
//
// Waiting is not stalling: while a source sends to other hosts, and this one is in line for its
// data, no timeout runs.
//
// Call observe() on each tick. While is_hopeful() is false, follow it with set_search(). The other
// methods then judge that observation.
#pragma once

#include <optional>
#include <string>

#include "base/result.h"
#include "base/time.h"
#include "engine/download/peer_search.h"
#include "engine/fetch_progress.h"

namespace p2p::peer {
class Session;
}

namespace p2p::engine {

// After a corrupt chunk or a changed source, a request waits only this long for an intact copy.
inline constexpr Duration kCorruptTimeout = std::chrono::seconds(5);
// After a rejected key or a failed origin, other sources get this long to respond.
inline constexpr Duration kRefusedTimeout = std::chrono::seconds(3);
// The stall timeout once the origin has failed. Hosts take turns at it, and each looks useful.
inline constexpr Duration kFailedOriginStall = std::chrono::seconds(8);
// Less than this within the stall timeout is no progress.
inline constexpr std::uint64_t kMinProgressBytes = 64 * 1024;

enum class Phase {
  kManifest,
  kOpening,  // reserves space, and finds the data that is already on disk
  kTransfer,
  kCopying,      // identical files, within the transfer
  kAccessCheck,  // before data is taken from peers; it has its own timeouts
  kFinishing,    // all chunks are verified
};

class StallDetector {
 public:
  struct Observation {
    Phase phase = Phase::kManifest;
    std::uint64_t received_bytes = 0;
    std::uint32_t verified_chunks = 0;
    std::size_t peers = 0;
    bool has_source = false;     // a peer or the origin claims to have missing data
    bool is_queued = false;      // other downloads of this host go first
    bool is_refused = false;     // a tracker, member or seeder has rejected the key
    bool awaits_origin = false;  // the origin has not been tried yet
    std::optional<Error> origin_failure = std::nullopt;
    std::string last_error = {};  // of the origin; only for the message
    bool reads_origin = false;
    bool awaits_quota = false;     // the origin has said when it will serve again
    bool has_live_source = false;  // a source sends to other hosts; see peer::SupplyWatch
    bool has_untried_source = false;
  };

  // Sources that send nothing for `stall_timeout` count as having nothing.
  StallDetector(Duration stall_timeout, Time now);

  void observe(Observation seen, Time now);
  void set_search(PeerSearch search) { search_ = std::move(search); }
  // A peer sent a corrupt chunk, or its source has changed. Forgotten once another chunk arrives.
  void on_corrupt(std::string what, std::uint32_t verified_chunks);

  // A later timeout names this as its cause, even if other peers have sent chunks since.
  void on_source_changed(std::string what) { source_change_ = std::move(what); }

  // The download makes progress, waits for its turn, or has a source that has not stalled.
  bool is_hopeful() const { return is_hopeful_; }
  Duration time_without_source() const { return now_ - last_hopeful_; }
  // Why a request that has waited `since` then gives up now. A `timeout` of 0 never expires.
  // `is_resumable`: the message says that the verified chunks are kept.
  std::optional<Error> verdict(Duration timeout, Time since, bool is_resumable) const;
  // The same for a read. `since` is advanced while its chunk `is_offered` and may still come.
  std::optional<Error> read_verdict(bool is_offered, Duration timeout, Time& since) const;
  // The status to show while no data arrives.
  std::optional<FetchWait> waiting(Duration timeout, Time since) const;

 private:
  const Duration stall_timeout_;
  const Time started_;
  Observation seen_;
  PeerSearch search_;
  Time now_, transfer_started_, last_hopeful_, last_progress_, last_data_, first_refusal_ = kNever;
  std::uint64_t bytes_at_progress_ = 0;
  bool is_hopeful_ = false;
  std::string corruption_, source_change_;
  std::uint32_t verified_at_corruption_ = 0;
};

// The part of an observation that the peers account for.
StallDetector::Observation observe_session(const peer::Session& session, Phase phase, Time now);

}  // namespace p2p::engine
