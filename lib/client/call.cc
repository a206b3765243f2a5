#include "client/call.h"

#include <utility>

#include "base/exit_code.h"

namespace p2p::client {

Call::Call(const Callee& callee, const nlohmann::json& request, CallHandlers handlers,
           const std::function<agent::Service(engine::LocalEngine&)>& own_service,
           OnInterrupt on_interrupt, const Fd& file)
    : handlers_(std::move(handlers)),
      on_interrupt_(on_interrupt),
      tell_(lifetime_.guard([this, &loop = callee.loop](const Result<nlohmann::json>& event) {
        loop.post(lifetime_.guard([this, event] { deliver(event); }));
      })) {
  if (!callee.agent) {
    service_ = own_service(*callee.local);
    agent::Started own = service_(request, tell_);
    session_ = std::move(own.session);
    if (!own.status) tell_(own.status.error());
    return;
  }

  const auto on_event = [this](const Result<nlohmann::json>& event) {
    tell_(event || was_interrupted_ ? event : as_lost_agent(event.error()));
  };
  if (auto started = callee.agent->start(callee.loop, request, on_event, file))
    connection_ = *std::move(started);
  else
    tell_(started.error());
}

void Call::deliver(const Result<nlohmann::json>& event) {
  if (!handlers_.on_end) return;
  if (!event || agent::name_of_event(*event) == "done")
    return std::exchange(handlers_.on_end, nullptr)(event);
  // The copy outlives this call, which the handler may destroy.
  const Status read = read_answers([&, on_event = handlers_.on_event] {
    if (on_event) on_event(*event);
    return Status();
  });
  if (!read) deliver(read.error());
}

void Call::interrupt() {
  was_interrupted_ = true;
  if (on_interrupt_ == OnInterrupt::kForward) {
    const nlohmann::json message = {{"interrupt", true}};
    if (connection_) return connection_->send(message);
    if (session_ && session_->on_message(message)) return;
  }
  tell_(interrupted_error("interrupted"));
}

Result<nlohmann::json> run_call(const Callee& callee, const StartCall& start,
                                const std::function<void(const nlohmann::json&)>& on_event) {
  std::optional<Result<nlohmann::json>> result;
  const auto on_end = [&](const Result<nlohmann::json>& last) {
    result = last;
    callee.loop.stop();
  };
  const std::unique_ptr<Call> call = start(callee, {on_event, on_end});

  net::Lifetime waiting;  // the signal handler outlives this call
  on_interrupt(callee.loop, waiting.guard([&] { call->interrupt(); }));
  while (!result) callee.loop.run();
  return *std::move(result);
}

void on_interrupt(net::Loop& loop, std::function<void()> handler) {
  loop.on_termination([handler = std::move(handler), seen = std::make_shared<bool>(false)](int) {
    if (std::exchange(*seen, true)) std::_Exit(kInterrupted);
    handler();
  });
}

}  // namespace p2p::client
