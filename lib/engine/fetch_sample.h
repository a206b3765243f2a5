// FetchSample: the counters and the state of a download at one moment. Two samples show what limits
// its speed.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "node/swarm/swarm_session.h"

namespace p2p::engine {

struct FetchSample {
  bool is_local_work = false;    // it hashes, copies or syncs data, and does not need the network
  bool is_writing = false;       // a chunk, at this moment
  bool has_source = false;       // a peer or the origin has something that is missing
  bool is_queued = false;        // other downloads of this host go first
  bool awaits_reads = false;     // an on-demand mount that nobody reads
  bool source_has_room = false;  // on its uplink, by its own word
  bool is_blob = false, reads_origin = false;
  std::string search = {};           // without a source: who was asked, and with what result
  std::string unreadable_peer = {};  // without a source: a peer that cannot read its files
  std::string origin_failure = {};
  std::uint64_t bytes_verified = 0, bytes_total = 0;
  std::uint32_t chunk_bytes = 0;
  std::uint64_t peer_bytes = 0, origin_bytes = 0;  // received so far
  net::BandwidthLimits limits = {};                // see Request::limits
  std::vector<node::PeerSample> peers = {};
};

}  // namespace p2p::engine
