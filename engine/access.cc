#include "engine/access.h"

#include "engine/network.h"

namespace p2p::engine {

void set_access(Holding& holding, const Link& link, const Network& network) {
  holding.has_link_secret = link.secret.has_value();
  holding.psk = link.secret.value_or(network.public_psk());
}

void set_access(Holding& holding, const BlobSource& blob, const Network& network) {
  const bool has_key = !network.config().cluster_keys.empty();
  const bool is_alone = blob.is_alone || (blob.is_closed && !has_key);
  holding.has_link_secret = is_alone || !has_key;
  holding.psk = is_alone ? Secret::random() : network.public_psk();
}

bool is_same_swarm(const Holding& holding, const Link& link, const Network& network) {
  return holding.psk == link.secret.value_or(network.public_psk());
}

bool is_same_swarm(const Holding& one, const Holding& other) { return one.psk == other.psk; }

}  // namespace p2p::engine
