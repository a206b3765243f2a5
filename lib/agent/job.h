// Job: a command's request with the choice of its engine, and what to try after a failure.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "agent/client.h"
#include "engine/request.h"
#include "engine/sync/relisting_handle.h"

namespace p2p::agent {

// False if the agent is too old for Request::limits, and ignores them.
bool takes_limits(const Client& client);

// If this process has a proxy and the agent has none, a text that says so. Otherwise empty.
std::string proxy_difference(const Client& client);
inline constexpr char kAgentProxyAdvice[] =
    "set the same proxy variables and no_proxy for the agent, and restart it; for the service, "
    "add Environment= lines by `systemctl edit p2p-agent`";

struct Job {
  engine::Request request;
  std::optional<Client> agent;  // nothing: this process
  // The command must not fail because of the agent: earlier releases ran it without one, or it
  // reads a URL.
  bool may_bypass_agent = false;
  bool has_cluster_key = false;   // of its own
  bool is_blob = false;           // its bytes are checked only when all are there
  bool waits_for_origin = false;  // an unreachable web server is retried until the timeout
  Time planned = net::Loop::now();
  // While a URL is retried: the job as it was at its first failure.
  std::shared_ptr<const Job> first_attempt = nullptr;
  unsigned retries = 0;

  std::vector<HostPort> members() const;
  // Leaves the work to this process, and logs the reason.
  void bypass_agent(const std::string& reason);
  // After a failure before any output: bypasses the agent, if this process may do better.
  bool retry_without_agent(const Error& failure);
  // After a failure before any output: prepares another attempt, without the agent or after a
  // pause, or returns the error to report. Blocks.
  Status retry(const Error& failure);
  // Returns the kind of retry that the job's engine supports.
  engine::Relisting relisting() const;
  // Adds what only the command knows to an engine's error.
  Error explain(Error failure) const;
};

}  // namespace p2p::agent
