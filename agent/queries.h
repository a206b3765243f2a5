// The ops "members", "reachability" and "lookup" (node/queries.h). The command says whom to ask,
// and the agent adds its cluster key, which never leaves it.
//
//   op             takes                     result
//   all three      join, known, timeout      rows (as --json prints them), warnings
//   members        statuses
//   reachability                             pinged
//   lookup         link, trackers,           swarm, responded
//                  host_trackers, members
//
// A large cluster has more rows than the socket buffers. So the agent sends them in "rows" events
// of at most "page_rows" each, and waits for a message after each. "done" has the rest of the
// result.
#pragma once

#include <cstddef>
#include <functional>
#include <nlohmann/json_fwd.hpp>

#include "agent/client.h"
#include "agent/service.h"
#include "content/link.h"
#include "crypto/keyring.h"
#include "net/stepped_loop.h"

namespace p2p::agent {

inline constexpr const char* kQueryOps[] = {"members", "reachability", "lookup"};
// Each running query has its own threads and sockets.
inline constexpr std::size_t kMaxQueries = 8;
inline constexpr std::size_t kMaxQueryAddresses = 128;  // in each list of a request
inline constexpr std::size_t kMaxPageRows = 1000;

struct ClusterQuery {
  enum class Kind { kMembers, kReachability, kLookup };  // in the order of kQueryOps
  Kind kind;
  std::vector<std::string> statuses = {};  // of the members to list; empty: all
  Link link = {};                          // to look up
  std::vector<HostPort> join = {}, trackers = {};
  double timeout_seconds = 0;
};

// Both block. Without any address, the members that this host has known are queried.
Result<nlohmann::json> run_query(const ClusterQuery& query, const Keyring& keys);
// Adds the agent's trackers and members. Cause::kUnsupported if the agent is too old.
Result<nlohmann::json> run_query(const Client& agent, const ClusterQuery& query);

// Runs on a thread of its own, and must return soon after `stop`. Its result has the key "rows".
using Query = std::function<Result<nlohmann::json>(net::SteppedLoop&, const std::stop_token& stop)>;
// As a Service, but with the query to run. Each of these runs up to kMaxQueries at once.
using QueryThreads = std::function<Started(const nlohmann::json& request, Query query, Tell tell)>;
QueryThreads query_threads(net::Loop& loop);

// Serves all of kQueryOps. `keys` returns the current cluster keys.
Service query_service(net::Loop& loop, std::function<Keyring()> keys);

}  // namespace p2p::agent
