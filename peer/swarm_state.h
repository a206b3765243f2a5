// SwarmState: the data that the parts of a Swarm share, and their output.
#pragma once

#include <algorithm>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "peer/connection_probe.h"
#include "peer/neighbourhood.h"
#include "peer/swarm_types.h"
#include "peer/tuning.h"

namespace p2p::peer {

// How a neighbour's message broke the protocol, if it did.
using Violation = std::optional<std::string>;

// Deadlines this close together share a wake-up.
inline constexpr Duration kWakeStep = std::chrono::milliseconds(20);

// A chunk that moves this slowly no longer protects its neighbour from being replaced. The limit
// is a rate, since a large chunk may take an hour on a link that many share.
inline bool is_trickle(std::uint32_t bytes, Duration taken) {
  constexpr std::uint32_t kLeastBytes = 256 * 1024;
  constexpr Duration kPer = std::chrono::minutes(10);
  return taken >= kPer * (1 + bytes / kLeastBytes);
}

inline constexpr std::uint64_t kSlowStartBytes = std::uint64_t{1024} * 1024;

// A SourceProgress takes this much data, so a trickle is no evidence; and this much time, so a
// short transfer causes none.
inline constexpr std::uint64_t kSourceProgressBytes = std::uint64_t{16} * 1024;
inline constexpr Duration kSourceProgressInterval = std::chrono::seconds(1);

// Among few neighbours, each extra connection adds this many requests to the window, and slots at
// the sender.
inline constexpr std::uint32_t kChunksPerExtra = 2;

struct SwarmState {
  // `wanted` has size 0 if all chunks are.
  SwarmState(const Tuning& numbers, const SwarmConfig& settings, Layout chunks, Bitfield verified,
             const Bitfield& wanted)
      : have(std::move(verified)),
        left_out(wanted.size()),
        neighbours(chunks.chunk_count()),
        layout(chunks),
        tuning(numbers),
        config(settings) {
    P2P_CHECK(have.size() == layout.chunk_count());
    P2P_CHECK(wanted.size() == 0 || wanted.size() == have.size());
    for (ChunkIndex chunk = wanted.next_clear(0); chunk < wanted.size();
         chunk = wanted.next_clear(chunk + 1))
      if (!have.test(chunk)) left_out.set(chunk);
    completed = is_done();
  }

  std::uint32_t settled() const { return have.count() + left_out.count(); }
  bool is_done() const { return settled() == have.size(); }
  bool is_left_out(ChunkIndex chunk) const { return left_out.size() > 0 && left_out.test(chunk); }

  std::uint32_t chunks_for_extras(ConnectionUse use) const {
    return neighbours.peers() > kMaxProbedPeers ? 0 : kChunksPerExtra * neighbours.count(use);
  }

  // A transfer between two hosts that is still in TCP's slow start. On a long path it takes many of
  // these to fill the link, and without relays their order saves no bytes.
  bool is_warming_up() const {
    if (neighbours.all().size() != 1) return false;
    const std::uint64_t sent =
        std::uint64_t{neighbours.all().front()->uploads.got} * layout.usual_length();
    return (completed ? sent : stats.received_bytes) < kSlowStartBytes;
  }

  void send(Neighbour& neighbour, Message&& message, Time now) {
    neighbour.last_said = now;
    actions.emplace_back(SendMessage{neighbour.connection, std::move(message)});
  }
  void on_source_data(ConnectionId from, std::uint32_t bytes, Time now) {
    if (source_progress_at == kNever) source_progress_at = now + kSourceProgressInterval;
    source_bytes += bytes;
    if (source_bytes < kSourceProgressBytes || now < source_progress_at) return;
    source_bytes = 0;
    source_progress_at = now + kSourceProgressInterval;
    actions.emplace_back(SourceProgress{from});
  }
  void wake_by(Time at) { wake_at = std::min(wake_at, at); }

  Bitfield have;
  Bitfield left_out;       // missing and not wanted; size 0 if all chunks are wanted
  Bitfield lost;           // verified once, then unreadable or dropped; size 0 until the first
  bool completed = false;  // was done once, and fetches no more
  Neighbourhood neighbours;
  std::vector<SwarmAction> actions;
  Time wake_at = kNever;
  std::uint64_t source_bytes = 0;    // since the last SourceProgress
  Time source_progress_at = kNever;  // the earliest time for the next
  SwarmStats stats;
  const Layout layout;
  const Tuning& tuning;
  const SwarmConfig config;
};

}  // namespace p2p::peer
