// AgentEngine: the engine of the host's agent, as a command sees it.
#pragma once

#include "agent/client.h"
#include "engine/engine.h"

namespace p2p::agent {

class AgentEngine : public engine::Engine {
 public:
  AgentEngine(net::Loop& loop, Client client) : loop_(loop), client_(std::move(client)) {}

  // False if the agent is of an older version that cannot do this. May block.
  static bool supports(const Client& client, const engine::Request& request);

  std::unique_ptr<engine::Handle> open(engine::Request request, engine::Events events) override;
  // The agent goes on serving.
  void stop(Duration, std::function<void()> done) override { loop_.post(std::move(done)); }

 private:
  net::Loop& loop_;
  const Client client_;
};

}  // namespace p2p::agent
