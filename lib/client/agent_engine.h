// AgentEngine: the engine of the host's agent, as a command sees it.
#pragma once

#include <list>

#include "client/call.h"
#include "engine/engine.h"

namespace p2p::client {

class AgentEngine : public engine::Engine {
 public:
  AgentEngine(net::Loop& loop, Client client) : loop_(loop), client_(std::move(client)) {}

  std::unique_ptr<engine::Handle> attempt(engine::Request request, engine::AttemptNotes notes,
                                          engine::Events events) override;
  // These are defined in store_client.cc.
  std::unique_ptr<engine::SeedHandle> seed(engine::SeedRequest request,
                                           engine::SeedEvents events) override;
  // Lists at least the pinned contents and these.
  void list(std::vector<ContentId> ids, engine::OnListed done);
  void set_pinned(const std::string& content, const engine::PinChange& change,
                  engine::OnChanged done);
  // The agent goes on serving.
  void stop(Duration, std::function<void()> done) override { loop_.post(std::move(done)); }

 private:
  template <typename T>
  void call(const nlohmann::json& request, std::function<void(const Result<T>&)> done,
            const char* key = nullptr);

  net::Loop& loop_;
  const Client client_;
  std::list<std::unique_ptr<Call>> calls_;
};

}  // namespace p2p::client
