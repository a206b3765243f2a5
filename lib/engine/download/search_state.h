// Collects the state of a download's search for peers from its swarm and announcers.
#pragma once

#include "engine/download/peer_search.h"

namespace p2p::node {
class HostedSwarm;
}

namespace p2p::engine {

class Network;
struct EntryRecord;

PeerSearch search_state(const node::HostedSwarm& swarm, const EntryRecord& record,
                        const Network& network);

}  // namespace p2p::engine
