// Call: one op of the agent's protocol in progress, in the agent or on this process's own engine.
#pragma once

#include <functional>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>

#include "agent/service.h"
#include "client/client.h"
#include "net/lifetime.h"

namespace p2p::engine {
class LocalEngine;
}

namespace p2p::client {

struct Callee {
  net::Loop& loop;
  std::optional<Client> agent;
  engine::LocalEngine* local = nullptr;  // used if there is no agent
};

// Both run on the loop, never within a call of a Call, and may destroy it.
struct CallHandlers {
  std::function<void(const nlohmann::json&)> on_event;  // may be null
  // Gets the event "done" or an error, which may be a JSON exception of `on_event`.
  std::function<void(const Result<nlohmann::json>&)> on_end;
};

// Destroying it cancels the op.
class Call {
 public:
  // kForward: the op takes the line {"interrupt": true}, and ends when it has cleaned up.
  enum class OnInterrupt { kFail, kForward };

  // `own_service` is used if there is no agent. An agent gets `file` with the request.
  Call(const Callee& callee, const nlohmann::json& request, CallHandlers handlers,
       const std::function<agent::Service(engine::LocalEngine&)>& own_service = nullptr,
       OnInterrupt on_interrupt = OnInterrupt::kFail, const Fd& file = {});

  // `on_end` follows.
  void interrupt();

 private:
  void deliver(const Result<nlohmann::json>& event);

  net::Lifetime lifetime_;
  CallHandlers handlers_;
  const OnInterrupt on_interrupt_;
  bool was_interrupted_ = false;
  const agent::Tell tell_;
  agent::Service service_;
  std::unique_ptr<agent::Session> session_;
  std::unique_ptr<Connection> connection_;
};

using StartCall = std::function<std::unique_ptr<Call>(const Callee&, CallHandlers)>;
// Runs the callee's loop until the op has ended. Ctrl-C interrupts the op.
Result<nlohmann::json> run_call(const Callee& callee, const StartCall& start,
                                const std::function<void(const nlohmann::json&)>& on_event);

// Calls `handler` at the first SIGINT or SIGTERM. The second ends the process at once, whatever
// hangs: the stores are sound after any death.
void on_interrupt(net::Loop& loop, std::function<void()> handler);

}  // namespace p2p::client
