// TCP sockets for HTTP and the agent's grant port, which do not use the peer transport. Small
// writes leave at once, and keep-alive probes end a connection whose other side has vanished.
#pragma once

#include "base/endpoint.h"
#include "base/time.h"
#include "os/rooted.h"

namespace p2p::net {

struct TcpListener {
  Fd socket;       // non-blocking; or none, with errno set
  Endpoint local;  // with the real port
};
TcpListener listen_tcp(const Endpoint& where);

// A blocking socket; or none, with errno set.
Fd connect_tcp(const Endpoint& where, Duration timeout);

}  // namespace p2p::net
