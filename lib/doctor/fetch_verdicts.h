// Names the bottleneck of a running fetch, from counters that were read twice. No I/O.
#pragma once

#include <cstdint>
#include <string>

#include "doctor/finding.h"
#include "engine/fetch_sample.h"
#include "net/transport/bandwidth.h"

namespace p2p::doctor {

// Traffic from this share of a rate limit on is held back by it.
inline constexpr double kAtLimit = 0.7;
// The disk is the bottleneck if a write is in progress for this share of the time. A connection to
// an origin does not read while it writes, so there the larger half counts.
inline constexpr double kDiskBusy = 0.75, kDiskBusyWithOrigin = 0.5;
// A fetch that receives nothing from its sources for this long is stalled.
inline constexpr double kStalledSeconds = 8;

// The traffic of all the host's transfers during a measurement.
struct HostTraffic {
  double seconds = 1;
  net::BandwidthLimits limits = {};
  std::uint64_t down_bytes = 0, up_bytes = 0;  // on the wire; counted only under a limit
  std::uint64_t sent_chunk_bytes = 0;
  bool is_needed_by_peers = false;
};

struct FetchFacts {
  std::string name = {};
  engine::FetchSample first = {}, last = {};
  double write_share = 0;  // of the time in between, with a write in progress
};

// Whether it has waited for a source all the time, and received nothing.
bool is_starved(const FetchFacts& facts);
Finding judge_fetch(const FetchFacts& facts, const HostTraffic& traffic);
// Empty if this host has nothing to send.
Findings judge_uploads(const HostTraffic& traffic);

}  // namespace p2p::doctor
