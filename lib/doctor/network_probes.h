// Gathers the facts of doctor/network_verdicts.h. Each function runs the loop until it is done, and
// fails only with kInterrupted.
#pragma once

#include <optional>
#include <vector>

#include "doctor/network_verdicts.h"
#include "net/stepped_loop.h"
#include "node/queries.h"

namespace p2p::doctor {

inline constexpr std::size_t kMaxProbedMembers = 3;
inline constexpr std::size_t kMaxProbedPeers = 8;
// At most this many of a link's trackers, and as many of its seeders, are asked to connect back.
inline constexpr std::size_t kMaxLinkWitnesses = 3;

struct NetworkSetup {
  Keyring keys;
  bool is_key_unavailable = false;
  std::vector<HostPort> trackers, join;
  std::optional<HostPort> own_member;  // the agent's gossip address
  // The agent's listener, which accepts `probe_psk`. Without an agent, probe_network() listens
  // there.
  std::optional<Endpoint> listen;
  bool is_agent = false;
  bool has_just_started = false;  // the agent, which its cluster may not list yet
  Secret probe_psk = Secret::random();
  std::vector<HostPort> advertised;  // as in --advertise
  Duration timeout{0};               // for each response
};

// The trackers and seeders of `link` are also asked to connect back.
Result<NetworkFacts> probe_network(net::SteppedLoop& loop, const NetworkSetup& setup,
                                   const std::optional<Link>& link = std::nullopt);

// How much of a content this host's agent has.
enum class OwnCopy { kNone, kFetching, kComplete };

// A blob's link has no secret: its peers share the cluster key, or the public one. A grant stands
// for its content.
Result<SwarmFacts> probe_swarm(net::SteppedLoop& loop, const NetworkSetup& setup, Link link,
                               bool is_blob, OwnCopy own = OwnCopy::kNone);

}  // namespace p2p::doctor
