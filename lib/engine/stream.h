// Copies one file of a content to a sink, in order and while it is fetched.
#pragma once

#include <functional>

#include "engine/engine.h"

namespace p2p::engine {

// The handle is open, with Request::reads. kUsage unless it selects exactly one file. The copying
// ends with the handle. The bytes of a blob are checked only when the handle completes.
//
// `sink` and `done` run on a thread that nobody waits for, so they must own all that they use.
Status start_stream(Handle& handle, std::function<Status(ByteView)> sink, OnDone done);

}  // namespace p2p::engine
