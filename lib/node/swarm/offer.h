// Offer: a content that this host has all of, as one of a node's swarms.
#pragma once

#include "node/link_owners.h"
#include "node/node.h"

namespace p2p::node {

// Hosts it while its files are still being opened: peers are let in, and wait. start_offer() or
// Node::drop() follows. Of the handlers, only on_source_failed and on_fetcher_gone are used.
HostedSwarm& host_offer(Node& node, SessionConfig config, SessionHandlers handlers = {});
// Serves it, and announces it at the owners and, where the node is a member of a cluster, at the
// hash table.
void start_offer(Node& node, HostedSwarm& swarm, net::ContentIo io, const LinkOwners& owners);

}  // namespace p2p::node
