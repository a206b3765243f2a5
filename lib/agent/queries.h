// The ops "members", "reachability" and "lookup" (node/queries.h). The command says whom to ask,
// and the agent adds its cluster key, which never leaves it.
//
// A large cluster has more rows than the socket buffers. So the agent sends them in "rows" events
// of at most "page_rows" each, and waits for a message after each. "done" has the rest of the
// result.
#pragma once

#include <cstddef>
#include <functional>

#include "agent/responses.h"
#include "agent/service.h"
#include "content/link.h"
#include "crypto/keyring.h"
#include "net/stepped_loop.h"

namespace p2p::agent {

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
  bool watches = false;  // see node::QueryConfig
};

// The rows, as --json prints them. Those of "reachability" have only the first three keys.
struct MemberRow {
  std::string id, address, status;
  std::uint16_t service_port = 0;
  std::uint64_t epoch = 0, incarnation = 0;
  std::optional<double> seconds = {};
  friend void json_fields(auto& f, MemberRow& r) {
    P2P_KEYS(kRequired, id, address, status);
    P2P_KEYS(kSparse, seconds);
    if (r.seconds) P2P_KEYS(kRequired, service_port, epoch, incarnation);
  }
};

// About an owner, or else about a peer.
struct LookupRow {
  std::string owner = {}, address = {}, status = {}, swarm = {}, said = {};
  bool asked = false, answered = false;
  std::string peer = {};
  bool complete = false;
  std::optional<int> have_percent = {};
  std::vector<std::string> told_by = {};
  std::optional<std::string> host = {};  // the command adds it
  bool fresh = false;                    // `have_percent` is from a report of the last seconds
  std::optional<std::uint64_t> down_bytes_per_second = {}, up_bytes_per_second = {};

  // A peer with a finished part has no share.
  bool is_fetching() const { return !peer.empty() && !complete && have_percent; }
  friend void json_fields(auto& f, LookupRow& r) {
    P2P_KEYS(kSparse, peer);
    if (r.peer.empty()) P2P_KEYS(kRequired, owner, address, status, swarm, said, asked, answered);
    if (r.peer.empty()) return;
    P2P_KEYS(kRequired, complete, have_percent, told_by);
    P2P_KEYS(kOptional, host, fresh, down_bytes_per_second, up_bytes_per_second);
  }
};

struct QueryResult {
  nlohmann::json rows = nlohmann::json::array();
  std::vector<std::string> warnings = {};
  std::size_t pinged = 0;  // of "reachability"
  std::string swarm = {};  // of "lookup", as are the next
  bool responded = true;
  std::optional<std::uint32_t> unlisted = {};  // see node::LookupResult
  friend void json_fields(auto& f, QueryResult& r) {
    P2P_KEYS(kRequired, rows, warnings);
    P2P_KEYS(kOptional, pinged, swarm, responded);
    P2P_KEYS(kSparse, unlisted);
  }
};

// Without any address, the members that this host has known are queried.
QueryRequest query_request(const ClusterQuery& query);
// Runs it in this process. Blocks.
Result<QueryResult> run_query(const ClusterQuery& query, const Keyring& keys);

// Runs on a thread of its own, and must return soon after `stop`. Its result has the key "rows".
using Query = std::function<Result<nlohmann::json>(net::SteppedLoop&, const std::stop_token& stop)>;
// As a Service, but with the query to run; 0 rows stand for the most. Each of these runs up to
// kMaxQueries at once.
using QueryThreads = std::function<Started(std::size_t page_rows, Query query, Tell tell)>;
QueryThreads query_threads(net::Loop& loop);

// Serves all of kQueryOps. `keys` returns the current cluster keys.
Service query_service(net::Loop& loop, std::function<Keyring()> keys);

}  // namespace p2p::agent
