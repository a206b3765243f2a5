// The grant port: the agent's socket protocol (agent/control.h) over TCP, for clients that are not
// trusted, such as pods. It has three ops:
//
//   status     "understands", and an "instance" that changes when the agent restarts
//   fetch      needs a grant (agent/grant.h) as its "link"; responses name no path of the agent
//   read       the channel of such a fetch
#pragma once

#include <memory>

#include "agent/client.h"
#include "agent/control.h"
#include "engine/local_engine.h"

namespace p2p::agent {

// Apart from the limits of the agent's own socket. A connection outlives its first line only with a
// valid grant. Its read channel takes a thread with a buffer of one chunk.
inline constexpr net::LineLimits kGrantPortLimits{
    .clients = 128, .line_bytes = 64 * 1024, .first_line_time = std::chrono::seconds(10)};

// The engine has a cache, and outlives the result. kUsage if it has no cluster key.
Result<std::unique_ptr<Control>> open_grant_port(engine::LocalEngine& engine,
                                                 const Endpoint& where);
// The op "grant" of the agent's own socket, which turns a "link" into a "grant".
void serve_grant_requests(Control& control, engine::LocalEngine& engine);
// Its client. Blocks.
Result<Link> request_grant(const Client& agent, const Link& link);

}  // namespace p2p::agent
