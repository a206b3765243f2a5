#include "tools/p2p/diagnostics/query_options.h"

#include <nlohmann/json.hpp>
#include <optional>

#include "net/log.h"
#include "os/key_file.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/names.h"

namespace p2p::cli {
namespace {

Result<Link> link_of_query(const QueryOptions& options, bool is_lookup,
                           const std::optional<agent::Client>& agent) {
  if (!is_lookup && options.link.empty()) return Link();
  P2P_ASSIGN(const std::string text, read_link_text(options.link));
  if (!is_meant_as_name_link(text)) return link_or_content(text, options.agent);
  P2P_ASSIGN(const NameLink name, read_name_link(text));
  if (is_lookup)
    return resolve_name(name, 0, options, agent, from_seconds(options.timeout_seconds));
  return Link{.members = name.members};
}

Result<agent::QueryResult> query_directly(const QueryOptions& options,
                                          const agent::ClusterQuery& request) {
  P2P_ASSIGN(const Keyring keys, read_cluster_keys(options.cluster_key));
  return agent::run_query(request, keys);
}

bool got_response(const Result<agent::QueryResult>& result) { return result && result->responded; }

// A link may belong to an open cluster, whose owners do not accept the agent's key. The agent's own
// trackers may still respond, but know no peer.
bool may_succeed_without_key(const Result<agent::QueryResult>& result) {
  if (!result) return result.error().code == ErrorCode::kUnreachable;
  if (result->swarm.empty()) return false;
  bool owner_failed = false;
  for (const auto& row : result->rows.get<std::vector<agent::LookupRow>>()) {
    if (!row.peer.empty()) return false;
    owner_failed |= row.asked && !row.answered;
  }
  return owner_failed;
}

Result<agent::QueryResult> query_through(const agent::Client& agent, const QueryOptions& options,
                                         const agent::ClusterQuery& request) {
  auto result = agent::run_query(agent, request);
  if (!result && result.error().cause == Cause::kUnsupported) {
    net::log_info("running without the agent: it is too old for this query");
    return query_directly(options, request);
  }
  if (!may_succeed_without_key(result)) return result;
  auto direct = query_directly(options, request);
  if (!direct && direct.error().code == ErrorCode::kInterrupted) return direct;
  if (!got_response(direct)) return result;
  net::log_info("running without the agent: the query failed there");
  return direct;
}

}  // namespace

void add_query_options(CommandSpec& command, QueryOptions& options) {
  add_list_option(command, "--join HOST:PORT", options.gossip.join,
                  "A member of the cluster to query; by default the agent's cluster, or the "
                  "members that this host has known");
  add_cluster_key_option(command, options);
  add_stall_timeout_option(command, options.timeout_seconds, "How long to wait for a response",
                           0.1);
  add_agent_options(command, options.agent, true);
}

void add_cluster_options(CommandSpec& command, QueryOptions& options) {
  add_option(command, "LINK", options.link,
             "A link that names the cluster, or - to read it from stdin");
  add_query_options(command, options);
}

Result<int> query(const QueryOptions& options, agent::ClusterQuery request,
                  const std::function<Result<int>(const agent::QueryResult& result)>& show) {
  P2P_ASSIGN(const auto agent, choose_agent(options, AgentUse::kIfCompatible));
  const bool is_lookup = request.kind == agent::ClusterQuery::Kind::kLookup;
  P2P_ASSIGN(request.link, link_of_query(options, is_lookup, agent));
  P2P_ASSIGN(request.join, parse_join(options.gossip.join, request.link.members));
  P2P_ASSIGN(request.trackers, parse_trackers(options.trackers));
  request.timeout_seconds = options.timeout_seconds;
  P2P_ASSIGN(const auto result,
             agent ? query_through(*agent, options, request) : query_directly(options, request));
  for (const std::string& warning : result.warnings) net::log_warn(warning);
  if (options.json)
    for (nlohmann::json row : result.rows) {
      if (request.kind == agent::ClusterQuery::Kind::kReachability)
        row["cause"] = json_cause(kUnreachable);
      print_json(row);
    }
  return show(result);
}

std::string short_member_id(const std::string& text) {
  // Addresses have a port. The length is that of PeerId::short_hex().
  return text.find(':') == text.npos ? text.substr(0, 8) : text;
}

}  // namespace p2p::cli
