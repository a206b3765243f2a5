// The on-demand mount of a bucket. Its listing has no entry in the store and no swarm: a read opens
// a request for the listed version of one object, as a fetch of that key would.
#pragma once

#include <memory>

#include "engine/url/on_demand/open_object.h"

namespace p2p::engine {

// For each mount. Reads of further objects wait.
inline constexpr std::size_t kMaxOpenObjects = 128;

// Opens a consumer whose URL is resolved, and serves its reads until its handle is destroyed. No
// read may span two files, and those that are pending at the end get no answer. Needs a cache.
// `served` is the mount's file for ServedChunks. If it is null, the record ends with this engine.
void mount_listing(Context& context, Consumer& consumer, std::shared_ptr<const Fd> served,
                   Submit submit);

}  // namespace p2p::engine
