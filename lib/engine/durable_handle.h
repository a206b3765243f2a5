// A handle that survives the loss of its engine, as when the agent restarts.
#pragma once

#include "engine/engine.h"
#include "net/loop.h"

namespace p2p::engine {

// Called for each attempt to open. The engine must live until the next call, or as long as the
// handle. Null means that there is none yet, and the call is repeated.
using FindEngine = std::function<Result<Engine*>()>;

// As Engine::open(), for a request without a target. After on_open, a lost engine is no failure:
// the request is reopened until that succeeds, and reads wait meanwhile for at most the request's
// timeout. on_open and on_complete come once. With Demand::kNow, that holds only from on_complete
// on; before it, only for an orderly stop while nothing was read. For a request that reads, an
// engine that is out of descriptors or memory counts as lost.
std::unique_ptr<Handle> open_durable(net::Loop& loop, FindEngine find, Request request,
                                     Events events);

}  // namespace p2p::engine
