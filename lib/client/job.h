// Job: a command's request with the choice of its engine, and the fallbacks that the command
// permits.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "client/client.h"
#include "engine/attempts/driver.h"
#include "engine/request.h"

namespace p2p::client {

// If this process has a proxy and the agent has none, a text that says so. Otherwise empty.
std::string proxy_difference(const Client& client);
inline constexpr char kAgentProxyAdvice[] =
    "set the same proxy variables and no_proxy for the agent, and restart it; for the service, "
    "add Environment= lines by `systemctl edit p2p-agent`";

struct Job {
  engine::Request request;
  std::optional<Client> agent;  // nothing: this process
  // For a command that must not fail because of the agent: see AgentUse::kIfCompatible. One
  // that reads a URL is among them.
  engine::Bypass bypass = engine::Bypass::kNever;
  bool has_cluster_key = false;   // of its own
  bool is_blob = false;           // its bytes are checked only when all are there
  bool waits_for_origin = false;  // an unreachable web server is retried until the timeout

  bool needs_agent() const { return bypass == engine::Bypass::kNever; }
  std::vector<HostPort> members() const;
  // Before the first attempt: leaves the work to this process, and logs the reason.
  void bypass_agent(const std::string& reason);

  // The routes that the job and its agent permit. They do not refer to the job.
  engine::Routes routes(net::Loop& loop, engine::FindEngine own) const;
  std::unique_ptr<engine::AttemptDriver> open(net::Loop& loop, engine::Routes routes,
                                              engine::Events events) const;
};

}  // namespace p2p::client
