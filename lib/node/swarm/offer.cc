#include "node/swarm/offer.h"

#include <utility>

#include "net/log.h"

namespace p2p::node {

HostedSwarm& host_offer(Node& node, SessionConfig config, SessionHandlers handlers) {
  if (!handlers.on_source_failed)
    handlers.on_source_failed = [](const Error& why) { net::log_warn(why.message); };
  HostedSwarm& swarm = node.host(std::move(config), std::move(handlers));
  swarm.session().core().set_manifest_known();
  return swarm;
}

void start_offer(Node& node, HostedSwarm& swarm, net::ContentIo io, const LinkOwners& owners) {
  Bitfield all(io.layout.chunk_count(), true);
  swarm.session().start(std::make_shared<net::ContentIo>(std::move(io)), std::move(all));
  node.announce(swarm, owners);
}

}  // namespace p2p::node
