// Reads a URL or an image into the agent's store or a temporary one, and requests copies of the
// result.
#pragma once

#include <functional>

#include "base/result.h"
#include "engine/engine.h"
#include "replica/time_limit.h"
#include "tools/p2p/replicas/replica_call.h"

namespace p2p::cli {

using replica::TimeLimit;

struct ReadContext {
  client::Callee callee;
  // A read completes the order with its data, and then calls this; never while it is being started.
  // An error may also come later, and destroys the read.
  replica::ReplicateOrder& order;
  std::function<void(const Status&)> on_read;
};
// Returns a function that makes the read fail unless it is complete. The data stays in the store as
// long as that function exists.
using StartRead = std::function<std::function<void()>(const ReadContext&)>;

// Gets an order that has ended, and its result. If it returns true, the changed order runs next,
// while the data is still in the store.
using NextOrder = std::function<bool(replica::ReplicateOrder&, const Result<nlohmann::json>&)>;

// Blocks until the op is done, or until Ctrl-C.
Result<nlohmann::json> replicate_origin(const NetworkOptions& options,
                                        const std::optional<client::Client>& agent,
                                        replica::ReplicateOrder order, const TimeLimit& limit,
                                        const OnReplicaEvent& on_event, const StartRead& start_read,
                                        const NextOrder& next = nullptr);

}  // namespace p2p::cli
