// Trading an invite for its cluster key: a handshake with the invite's key, and one frame in
// return.
#pragma once

#include "base/endpoint.h"
#include "base/time.h"
#include "crypto/handshake.h"

namespace p2p::net {

// The frame for a session with `invited_to`: that key, or zeros after the invite's expiry.
Bytes respond_to_invite(Session& session, const IpAddress& remote);

// Blocks for at most `timeout` at each step. Errors: kRefused, kUnreachable.
Result<Secret> trade_invite(const HostPort& tracker, const Secret& invite, Duration timeout);

}  // namespace p2p::net
