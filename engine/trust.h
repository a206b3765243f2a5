// The rule for accepting data from peers.
//
// Data that is checked against a digest from the user or the origin may come from any peer. So may
// the length of such data, since a wrong length fails the same check. The bytes of a URL without a
// digest and the digest of an image tag are only claims. They are accepted under a cluster key or
// with --trust-peers.
#pragma once

#include <string>

#include "engine/cache/holding.h"
#include "engine/network_config.h"
#include "engine/request.h"

namespace p2p::engine {

bool accepts_claims(const NetworkConfig& network);

// Whether a stored entry may hold claims of peers that are not accepted now.
bool is_tainted(const Holding& holding, const NetworkConfig& network);

// For the log; empty if the blob is shared with peers.
std::string why_not_shared(const BlobSource& blob, const NetworkConfig& network);

// Keeps peers away from the blob. A URL also gets another id, so that it uses no store entry or
// partial download that peers have filled.
void isolate(BlobSource& blob);

}  // namespace p2p::engine
