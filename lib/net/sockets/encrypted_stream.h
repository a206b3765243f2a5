// A byte stream behind the peers' handshake and frames, for protocols that expect a plain socket.
#pragma once

#include <memory>

#include "crypto/handshake.h"
#include "os/rooted.h"

namespace p2p::net {

// Blocks on the socket, for at most `timeout`. Errors: kRefused, kMalformed, kUnreachable.
Result<Session> shake_hands(const Fd& socket, Handshake::Role role, PskList psks, Duration timeout,
                            bool trades_invite = false);

// Returns a blocking socket that carries the plain text; or none, if threads or descriptors have
// run out. Two threads relay it, and hold `socket`, until either side ends or a frame is invalid.
Fd relay_encrypted(std::shared_ptr<const Fd> socket, Session session);

}  // namespace p2p::net
