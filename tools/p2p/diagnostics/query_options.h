// The flags of `lookup`, `members` and `reachability`, and how they become a query
// (agent/queries.h).
#pragma once

#include <functional>
#include <string>

#include "agent/queries.h"
#include "tools/p2p/network_options.h"

namespace p2p::cli {

struct QueryOptions : NetworkOptions {
  std::string link;
  double timeout_seconds = 5;
  bool json = false;
};

// --join, --cluster-key, --stall-timeout, --agent and --no-agent.
void add_query_options(CommandSpec& command, QueryOptions& options);
// The same, and an optional LINK whose cluster is meant.
void add_cluster_options(CommandSpec& command, QueryOptions& options);

// Completes the request from the options, and runs it in the agent or in this process. Prints the
// warnings, and with --json the rows. `show` prints the rest and returns the exit code.
Result<int> query(const QueryOptions& options, agent::ClusterQuery request,
                  const std::function<Result<int>(const agent::QueryResult& result)>& show);

// Shortens a member's id for a table. Returns other text unchanged.
std::string short_member_id(const std::string& text);

}  // namespace p2p::cli
