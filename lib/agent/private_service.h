// The op "private": the agent's end of a transfer of engine/private_transfers.h. The connection is
// its handle.
//
//   target    the command opens the channel "private_target" (agent/target_channel.h)
//   progress
//   ready     a fetch is complete, or a seed is served. Peers read through the channel from then on
//   banned    a peer claims that the seed has sent corrupt data
//   pong      for each further line {"ping": true}
//
// After the line {"interrupt": true}, a fetch ends once it has stopped writing.
#pragma once

#include "agent/control.h"
#include "agent/requests.h"
#include "engine/local_engine.h"

namespace p2p::agent {

struct PrivateTransferRequest {
  static constexpr const char* kOp = "private";
  Link link;  // these four are those of engine::PrivateRequest
  std::uint64_t owner = 0, up_limit = 0;
  std::vector<HostPort> advertised = {};
  std::uint64_t manifest_bytes = 0;  // unless 0, the command seeds
  friend void json_fields(auto& f, PrivateTransferRequest& r) {
    P2P_KEYS(kRequired, link, owner);
    P2P_KEYS(kSparse, up_limit, advertised, manifest_bytes);
  }
};
using PrivateTargetRequest = ChannelRequest<"private_target">;

// The event "ready" of a seed.
struct PrivateSeeding {
  std::vector<HostPort> seeders;  // the agent's IP addresses
  friend void json_fields(auto& f, PrivateSeeding& r) { P2P_KEYS(kRequired, seeders); }
};

// The engine is a daemon, and outlives `control`.
void serve_private_transfers(Control& control, engine::LocalEngine& engine);

}  // namespace p2p::agent
