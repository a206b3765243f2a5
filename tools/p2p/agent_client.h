// The agent of this host, as the other commands speak to it (agent/control.h).
#pragma once

#include <filesystem>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/result.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/gossip_options.h"
#include "tools/p2p/limit_options.h"
#include "tools/p2p/network_options.h"

namespace p2p::cli {

// Those that are given of the flags about a process's own network, which an agent does not take
// from a command.
std::vector<std::string> own_network_flags(const std::string& listen, const GossipOptions& gossip,
                                           const std::string& cluster_key,
                                           const LimitOptions& limits);

// The first of these flags for which a command must do its work without the agent of this host;
// empty: none. A variable of the whole host, like P2P_LISTEN, is no reason where the agent has a
// value for the same flag. Where it is one, the log says so: the person may not know.
std::string flag_without_agent(const std::vector<std::string>& flags, const AgentOptions& options);

class AgentClient {
 public:
  // Nothing where there is none at the usual places, or it is not for this user. kUnreachable where
  // the one that --agent names does not answer.
  static Result<std::optional<AgentClient>> connect(const AgentOptions& options);
  // The same, and kUnreachable with what to do where there is none.
  static Result<AgentClient> require(const AgentOptions& options);
  AgentClient(AgentClient&& other) noexcept;
  AgentClient& operator=(AgentClient&&) = delete;
  ~AgentClient();

  // An error too where the agent is of an earlier version, which would do something else. `wishes`
  // are keys of the request that it may pass over.
  Status send(nlohmann::json request, const nlohmann::json& wishes = nlohmann::json::object());
  // The next answer, which is no error: those are returned as one. kInterrupted after SIGINT or
  // SIGTERM.
  Result<nlohmann::json> next();
  // One request and its answer, for those that are answered at once.
  Result<nlohmann::json> ask(const nlohmann::json& request);

 private:
  AgentClient(int fd, std::filesystem::path place) : fd_(fd), place_(std::move(place)) {}
  Status write(const nlohmann::json& request);
  // On a connection of its own: each carries one request.
  Result<nlohmann::json> ask_status() const;

  int fd_;
  std::filesystem::path place_;
  std::string unread_;
};

// Has the person asked this process to end? From the first AgentClient on.
bool is_interrupted();

}  // namespace p2p::cli
