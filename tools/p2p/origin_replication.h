// Reads a URL or an image into the agent's store or a temporary one, and requests copies of the
// result.
#pragma once

#include <algorithm>
#include <functional>
#include <string>

#include "base/result.h"
#include "base/units.h"
#include "engine/engine.h"
#include "net/loop.h"
#include "tools/p2p/replica_call.h"

namespace p2p::cli {

// TimeLimit: a command's --timeout, which its steps share.
class TimeLimit {
 public:
  // Counts from now. 0: no limit.
  explicit TimeLimit(double seconds = 0)
      : total_(from_seconds(seconds)),
        deadline_(seconds > 0 ? net::Loop::now() + total_ : kNever) {}

  Time deadline() const { return deadline_; }
  bool has_passed() const { return net::Loop::now() >= deadline_; }
  // Zero only if there is no limit.
  Duration left() const {
    if (deadline_ == kNever) return Duration::zero();
    return std::max<Duration>(deadline_ - net::Loop::now(), std::chrono::milliseconds(1));
  }
  Error timed_out(const std::string& state) const {
    return {ErrorCode::kUnreachable, "timed out after " + format_duration(total_) + ": " + state,
            Cause::kTimeout};
  }

 private:
  Duration total_;
  Time deadline_;
};

struct ReadContext {
  agent::Callee callee;
  engine::Engine& engine;
  // A read completes the order with its data, and then calls this; never while it is being started.
  // An error may also come later, and destroys the read.
  replica::ReplicateOrder& order;
  std::function<void(const Status&)> on_read;
};
// Returns a function that makes the read fail unless it is complete. The data stays in the store as
// long as that function exists.
using StartRead = std::function<std::function<void()>(const ReadContext&)>;

// Blocks until the op is done, or until Ctrl-C.
Result<nlohmann::json> replicate_origin(const NetworkOptions& options,
                                        const std::optional<agent::Client>& agent,
                                        replica::ReplicateOrder order, const TimeLimit& limit,
                                        const OnReplicaEvent& on_event,
                                        const StartRead& start_read);

}  // namespace p2p::cli
