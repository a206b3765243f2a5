// Decides which secret admits a peer to a content's swarm.
#pragma once

#include <string_view>

#include "engine/cache/holding.h"
#include "engine/request.h"

namespace p2p::engine {

class Network;

// The hosts that may fetch a content from this one.
enum class Access {
  kKey,     // hosts with a current cluster key
  kLink,    // anyone with its link
  kPublic,  // anyone who knows the blob's digest
  kNone,
};
Access access_of(const Holding& holding, const Network& network);
// As in `p2p list --json`.
std::string_view access_name(Access access);

// Brings a holding in line with the current cluster keys. A public blob is closed by them, or is no
// longer shared if no SHA-256 proves it. A closed content on a host without keys is served to
// nobody. Returns whether the record should be saved.
bool follow_keys(Holding& holding, const Network& network);

// kMalformed for a link without a secret on an agent without a cluster key.
Status check_link(const Link& link, const Network& network);
void set_access(Holding& holding, const Link& link, const Network& network);
// A blob that must not be shared gets a secret that only this engine knows.
void set_access(Holding& holding, const BlobSource& blob, const Network& network);
// Whether the link leads to the swarm that the holding is in.
bool is_same_swarm(const Holding& holding, const Link& link, const Network& network);
bool is_same_swarm(const Holding& one, const Holding& other);

}  // namespace p2p::engine
