// Observer: a look at a cluster from outside, step by step, for commands that print something and
// end.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "net/stepped_loop.h"
#include "node/gossip_service.h"

namespace p2p::node {

// `keys` is empty for an open cluster. `join` and `known` are as in GossipConfig.
GossipConfig observer_config(const Keyring& keys, std::vector<HostPort> join,
                             std::vector<Endpoint> known);

class Observer {
 public:
  // The loop must outlive it.
  Observer(net::SteppedLoop& loop, GossipConfig config, Duration patience);

  // Until its view is that of the member that answered last; a view that still grows is waited for.
  // kUnreachable, with what to do, where nobody answers; kInterrupted.
  Status join(std::vector<std::string>& warnings);
  // Then also who is suspected, dead or gone is in the table. kUnreachable where none of those
  // asked answered.
  Status learn_absent();
  // Who owns a swarm, in the order to ask them, and answers; that is waited for.
  Result<std::vector<gossip::ClaimPtr>> owners_of(const SwarmId& swarm);
  // Pings these members, up to kReachTries times; who did not answer.
  Result<std::set<PeerId>> find_silent(std::set<PeerId> members);

  const gossip::MemberTable& table() const { return gossip_.membership().table(); }

 private:
  std::string asked() const;
  Error nobody_answers();
  Result<bool> ping_all(const std::set<PeerId>& members);

  net::SteppedLoop& loop_;
  GossipConfig config_;
  Duration patience_;
  std::optional<std::size_t> absent_answers_;
  std::set<PeerId> reached_;
  GossipService gossip_;
};

// So many pings go out a second, and a member is pinged so often, this far apart.
inline constexpr double kReachPerSecond = 1000;
inline constexpr int kReachTries = 3;
inline constexpr Duration kReachInterval = std::chrono::seconds(1);

}  // namespace p2p::node
