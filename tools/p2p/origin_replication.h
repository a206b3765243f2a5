// Reads a URL or an image into the agent's store or a temporary one, and requests copies of the
// result.
#pragma once

#include <functional>
#include <memory>

#include "tools/p2p/replica_call.h"
#include "tools/p2p/time_limit.h"

namespace p2p::cli {

// Holds the data in the store until it is destroyed.
class OriginRead {
 public:
  virtual ~OriginRead() = default;
  // Makes a read that is not complete fail.
  virtual void interrupt() = 0;
};

struct ReadContext {
  net::Loop& loop;
  engine::Engine& engine;
  engine::LocalEngine* local;  // the same engine; null if it is the agent's
  // Gets the keys that describe the data in the op "replicate", or an error. An error may also come
  // later, and destroys the read. It must not be called while the read is being started.
  std::function<void(const Result<nlohmann::json>&)> on_read;
};
using StartRead = std::function<std::unique_ptr<OriginRead>(const ReadContext&)>;

// Blocks until the op is done, or until Ctrl-C.
Result<nlohmann::json> replicate_origin(const NetworkOptions& options,
                                        const std::optional<agent::Client>& agent,
                                        nlohmann::json request, const TimeLimit& limit,
                                        const OnReplicaEvent& on_event,
                                        const StartRead& start_read);

}  // namespace p2p::cli
