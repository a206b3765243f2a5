// CopyRoute: the engine of one participant of a `p2p cp`. That is the host's agent if the login may
// use it, and otherwise one in this process.
//
// A failure with Side::kAgent means that the route has left the agent for good, and has said so.
// The caller then repeats its request.
#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "client/private_engine.h"
#include "engine/local_engine.h"
#include "net/disk_thread.h"
#include "net/inbox.h"

namespace p2p::copy {

// Long enough for one lost SYN.
inline constexpr Duration kReachTimeout = std::chrono::milliseconds(1500);
// An agent that takes longer to tell its status is not used.
inline constexpr Duration kAgentSearchTimeout = std::chrono::seconds(5);

// The handshake tells the source from another process at the same address and port. Blocks.
bool reaches_seeder(const HostPort& seeder, const Secret& secret);

// Must live until the loop has stopped.
class CopyRoute : public engine::Engine {
 public:
  struct Handlers {
    std::function<void(const Error& why)> on_left_agent;
    std::function<void(const Error&)> on_failed;
    // For a source: this host reaches its seeder there, from now on.
    std::function<void(const Endpoint&)> on_seeder;
  };

  CopyRoute(net::Loop& loop, Handlers handlers) : loop_(loop), handlers_(std::move(handlers)) {}

  // Optional, before start(). An empty `socket` stands for the default ones.
  void find_agent(const std::string& socket, std::function<void()> done);
  // `network` and `port` are for the engine in this process, whenever that is needed.
  Status start(engine::NetworkConfig network, std::uint16_t port);

  // Returns the endpoint for other hosts to dial. `address` is this host's, on their network.
  Endpoint listening(const IpAddress& address) const;
  // Later fetches through the agent give this address to the source.
  void advertise(const Endpoint& address);
  // Zero without an agent.
  const net::BandwidthLimits& agent_limits() const { return agent_limits_; }
  // Null while the agent is used.
  engine::LocalEngine* own() const { return own_.get(); }

  std::unique_ptr<engine::Handle> attempt(engine::Request request, engine::AttemptNotes notes,
                                          engine::Events events) override;
  std::unique_ptr<engine::SeedHandle> seed(engine::SeedRequest request,
                                           engine::SeedEvents events) override;
  void stop(Duration, std::function<void()> done) override { loop_.post(std::move(done)); }

 private:
  class AgentSeed;
  struct FoundAgent {
    client::Client client;
    agent::StatusDetails details;
  };
  using Search = Result<std::optional<FoundAgent>>;

  static Search search(const std::string& socket);
  void on_searched(const Search& found);
  Status start_own(std::uint16_t port);
  // False if the failure is not to be passed on, since this participant has failed.
  bool leave_agent_after(const Error& why);

  net::Loop& loop_;
  const Handlers handlers_;
  std::function<void()> on_searched_;
  net::Timer search_timer_{loop_, [this] { on_searched(client::agent_hangs()); }};
  net::Inbox inbox_{loop_};
  net::DiskThread search_thread_;
  std::optional<FoundAgent> found_;
  net::BandwidthLimits agent_limits_;
  engine::NetworkConfig network_;
  std::uint16_t port_ = 0;
  std::optional<client::PrivateEngine> agent_;
  bool has_reached_agent_ = false;
  std::unique_ptr<engine::LocalEngine> own_;
};

}  // namespace p2p::copy
