// p2p lookup, members and reachability: the queries of agent/queries.h.
#include <nlohmann/json.hpp>
#include <optional>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/exit_code.h"
#include "base/units.h"
#include "client/query_client.h"
#include "net/log.h"
#include "os/key_file.h"
#include "tools/p2p/joined_cluster.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/names.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/table_text.h"

namespace p2p::cli {
namespace {

using QueryKind = agent::ClusterQuery::Kind;

struct QueryOptions : NetworkOptions {
  std::string link;
  double timeout_seconds = 5;
  bool json = false;
};

Result<Link> link_of_query(const QueryOptions& options, bool is_lookup,
                           const std::optional<client::Client>& agent) {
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

Result<agent::QueryResult> query_through(const client::Client& agent, const QueryOptions& options,
                                         const agent::ClusterQuery& request) {
  auto result = client::run_query(agent, request);
  if (!may_succeed_without_key(result)) return result;
  auto direct = query_directly(options, request);
  if (!direct && direct.error().code == ErrorCode::kInterrupted) return direct;
  if (!direct || !direct->responded) return result;
  net::log_info("running without the agent: the query failed there");
  return direct;
}

// --join, --cluster-key, --stall-timeout, --agent and --no-agent.
void add_query_options(CommandSpec& command, QueryOptions& options) {
  add_list_option(command, "--join HOST:PORT", options.gossip.join,
                  "A member of the cluster to query; by default the agent's cluster, or the "
                  "members that this host has known");
  add_cluster_key_option(command, options);
  add_stall_timeout_option(command, options.timeout_seconds, "How long to wait for a response",
                           0.1);
  add_agent_options(command, options.agent, true);
}

// The same, and an optional LINK whose cluster is meant.
void add_cluster_options(CommandSpec& command, QueryOptions& options) {
  add_option(command, "LINK", options.link,
             "A link that names the cluster, or - to read it from stdin");
  add_query_options(command, options);
}

// Completes the request from the options, and runs it in the agent or in this process. Prints the
// warnings, and with --json the rows.
Result<agent::QueryResult> query(const QueryOptions& options, agent::ClusterQuery request) {
  P2P_ASSIGN(const auto agent, choose_agent(options, AgentUse::kIfCompatible));
  const bool is_lookup = request.kind == QueryKind::kLookup;
  P2P_ASSIGN(request.link, link_of_query(options, is_lookup, agent));
  P2P_ASSIGN(request.join, parse_join(options.gossip.join, request.link.members));
  QueryOptions own = options;
  if (!agent && is_lookup) use_joined_cluster(own, request.link);
  if (!agent && !is_lookup) use_joined_cluster(own, request.join);
  P2P_ASSIGN(request.trackers, parse_trackers(is_lookup ? own.trackers : options.trackers));
  request.timeout_seconds = options.timeout_seconds;
  P2P_ASSIGN(auto result,
             agent ? query_through(*agent, options, request) : query_directly(own, request));
  for (const std::string& warning : result.warnings) net::log_warn(warning);
  if (options.json)
    for (nlohmann::json row : result.rows) {
      if (request.kind == QueryKind::kReachability) row["cause"] = json_cause(kUnreachable);
      print_json(row);
    }
  return result;
}

// Shortens a member's id for a table. Returns other text unchanged.
std::string short_member_id(const std::string& text) {
  // Addresses have a port. The length is that of PeerId::short_hex().
  return text.find(':') == text.npos ? text.substr(0, 8) : text;
}

std::string share_of_peer(const agent::LookupRow& peer) {
  if (peer.complete) return "complete";
  return peer.have_percent ? absl::StrCat(*peer.have_percent, " %") : "partial";
}

// A tracker's page shows the swarm by its id.
void print_owners_and_peers(const agent::QueryResult& result) {
  std::vector<std::vector<std::string>> owners = {{"OWNER", "ADDRESS", "STATUS", "RESPONSE"}};
  std::vector<std::vector<std::string>> peers = {{"PEER", "HAS", "REPORTED BY"}};
  for (const auto& row : result.rows.get<std::vector<agent::LookupRow>>()) {
    if (row.peer.empty())
      owners.push_back({short_member_id(row.owner), row.address, row.status, row.said});
    else
      peers.push_back({row.peer, share_of_peer(row), absl::StrJoin(row.told_by, ", ")});
  }
  print(table_text(owners));
  print("\nswarm " + result.swarm + "\n");
  if (peers.size() > 1) print("\n" + table_text(peers));
}

// p2p lookup: who owns a content's list of peers, and what the owners say who has it.
Result<int> lookup(const QueryOptions& options) {
  P2P_ASSIGN(const auto result, query(options, {QueryKind::kLookup}));
  if (!options.json) print_owners_and_peers(result);
  if (result.responded) return kOk;
  return unreachable_error(result.rows.empty() ? "no member of the cluster accepts announces; "
                                                 "start `p2p node` or an agent with --gossip"
                                               : "no tracker, member or seeder responded to the "
                                                 "lookup; its output has the reason for each");
}

struct MembersOptions : QueryOptions {
  std::vector<std::string> statuses;
};

// p2p members: who is in the cluster, and who is not any more.
Result<int> members(const MembersOptions& options) {
  P2P_ASSIGN(const auto result, query(options, {QueryKind::kMembers, options.statuses}));
  if (options.json) return kOk;
  std::vector<std::vector<std::string>> rows = {{"ID", "ADDRESS", "SERVICE", "STATUS", "SINCE"}};
  for (const auto& member : result.rows.get<std::vector<agent::MemberRow>>()) {
    const int port = member.service_port;
    rows.push_back({short_member_id(member.id), member.address,
                    port == 0 ? "-" : absl::StrCat(port), member.status,
                    format_duration(from_seconds(member.seconds.value_or(0))) + " ago"});
  }
  print(table_text(rows));
  return kOk;
}

void print_silent_members(const nlohmann::json& silent, std::size_t pinged) {
  const std::string members = counted(pinged, "member", "members");
  if (silent.empty()) return print(pinged, " of ", members, " reachable\n");
  std::vector<std::vector<std::string>> rows = {{"UNREACHABLE", "ADDRESS", "CLUSTER STATUS"}};
  for (const auto& member : silent.get<std::vector<agent::MemberRow>>())
    rows.push_back({short_member_id(member.id), member.address, member.status});
  print(table_text(rows));
  print(silent.size(), " of ", members, " unreachable\n");
}

// p2p reachability: which members do not answer this host, whatever the others think of them.
Result<int> reachability(const QueryOptions& options) {
  P2P_ASSIGN(const auto result, query(options, {QueryKind::kReachability}));
  if (!options.json) print_silent_members(result.rows, result.pinged);
  return result.rows.empty() ? kOk : kFailed;
}

}  // namespace

void add_lookup(CommandSpec& app, Run& run) {
  const auto [command, options] = add_command(
      app, run, "lookup", lookup, "Show which peers have a content, and how much of it");
  add_option(*command, "LINK", options->link,
             "The link of a content or a name, a name or id from `p2p list`, or - to read a "
             "link from stdin")
      ->required()
      ->envname("P2P_LINK");
  add_query_options(*command, *options);
  add_list_option(*command, "--tracker HOST[:PORT]", options->trackers,
                  "A tracker to query besides those in the link")
      ->group(FlagGroup::kNetwork);
  add_json_flag(*command, options->json, kJsonLinesHelp)->envname("P2P_JSON");
  command->footer(
      "Example:\n"
      "  p2p lookup 'p2p://...#...'\n"
      "  p2p lookup 'p2p://...#...' --join first.example:7946\n\n"
      "The owners of a content are the trackers, or the three gossip members, that keep its peer "
      "list. They are listed in the order of preference, and two of them are queried; the link's "
      "seeders are the fallback. Each returns up to 50 random peers, with their progress at their "
      "last announce, which may be minutes old.\n\n"
      "Exit codes: 0: an owner responded, even with no peers; 4: none did.");
}

void add_members(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "members", members, "List the members of a gossip cluster");
  add_cluster_options(*command, *options);
  add_list_option(*command, "--status", options->statuses, "List only the members with this status")
      ->one_of({"alive", "suspect", "dead", "left"});
  add_json_flag(*command, options->json, kJsonLinesHelp)->envname("P2P_JSON");
  command->footer(
      "Example:\n"
      "  p2p members --join first.example:7946\n"
      "  p2p members --status dead --status left\n\n"
      "SERVICE is the member's TCP port for announces. SINCE is the start time of a live member, "
      "or the time at which a member stopped being alive. The three longest-running members "
      "remember dead and departed members for 24 hours.\n\n"
      "Exit code 4: no member responded.");
}

void add_reachability(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "reachability", reachability,
                  "Ping every gossip member, and list the unreachable ones");
  add_cluster_options(*command, *options);
  add_json_flag(*command, options->json, kJsonLinesHelp)->envname("P2P_JSON");
  command->footer(
      "Example:\n"
      "  p2p reachability --join first.example:7946\n\n"
      "Each member gets up to three UDP pings, one second apart, at most 1,000 per second in "
      "total. An unreachable member with the status `alive` is reached by other members, but not "
      "by this host.\n\n"
      "Exit codes: 0: all responded; 1: some did not; 4: none did.");
}

}  // namespace p2p::cli
