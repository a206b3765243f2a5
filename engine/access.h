// Decides which secret admits a peer to a content's swarm.
#pragma once

#include "engine/cache/holding.h"
#include "engine/request.h"

namespace p2p::engine {

class Network;

void set_access(Holding& holding, const Link& link, const Network& network);
// A blob that must not be shared gets a secret that only this engine knows.
void set_access(Holding& holding, const BlobSource& blob, const Network& network);
// Whether the link leads to the swarm that the holding is in.
bool is_same_swarm(const Holding& holding, const Link& link, const Network& network);
bool is_same_swarm(const Holding& one, const Holding& other);

}  // namespace p2p::engine
