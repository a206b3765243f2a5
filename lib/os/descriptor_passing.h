// Sends a descriptor along with bytes on a Unix socket; see unix(7).
#pragma once

#include "base/bytes.h"
#include "os/rooted.h"

namespace p2p {

// Both return whether all of `data` was transferred, and take the flags of send() and recv().
// `file` may be empty.
bool send_with_descriptor(const Fd& socket, ByteView data, const Fd& file, int flags);
// The kernel closes any further descriptors of the message.
bool receive_with_descriptor(const Fd& socket, MutableBytes data, Fd& file, int flags);

}  // namespace p2p
