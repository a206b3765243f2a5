// Job: a command's request with the choice of its engine, and what to try after a failure.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "agent/client.h"
#include "engine/request.h"

namespace p2p::agent {

// False if the agent is too old for Request::limits, and ignores them.
bool takes_limits(const Client& client);

// For an agent of 0.4.0, which does not count the attempts of each object.
inline constexpr unsigned kMaxListingAttempts = 5;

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
  std::uint64_t retry_key = engine::new_retry_key();

  std::vector<HostPort> members() const;
  // Leaves the work to this process, and logs the reason.
  void bypass_agent(const std::string& reason);
  // After a failure before any output: bypasses the agent, if this process may do better.
  bool retry_without_agent(const Error& failure);
  // After a failure before any output: prepares another attempt, without the agent or after a
  // pause, or returns the error to report. Blocks.
  Status retry(const Error& failure);
  // The request of a command that goes on with next_listing().
  engine::Request first_listing() const;
  // After this many attempts: the request to send to the same engine at once, if an object of a
  // bucket has changed.
  std::optional<engine::Request> next_listing(const Error& failure, unsigned attempts) const;
  // Adds what only the command knows to an engine's error.
  Error explain(Error failure) const;
};

}  // namespace p2p::agent
