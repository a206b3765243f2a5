// p2p lookup, members and reachability: the queries of agent/queries.h.
#include <sys/ioctl.h>
#include <unistd.h>

#include <nlohmann/json.hpp>
#include <optional>
#include <set>

#include "absl/strings/str_cat.h"
#include "base/exit_code.h"
#include "base/local_time.h"
#include "base/units.h"
#include "client/query_client.h"
#include "engine/report.h"
#include "net/log.h"
#include "os/key_file.h"
#include "tools/p2p/diagnostics/lookup_view.h"
#include "tools/p2p/joined_cluster.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/names.h"
#include "tools/p2p/parser/variables.h"
#include "tools/p2p/replicas/replica_call.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/table_text.h"
#include "tracker/announcer.h"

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
  if (!is_meant_as_name_link(text)) return link_or_content(text, options);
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

// A query with all that the options add, which runs in the agent or in this process.
struct PreparedQuery {
  QueryOptions options;
  std::optional<client::Client> agent;
  agent::ClusterQuery request;

  Result<agent::QueryResult> run() const {
    return agent ? query_through(*agent, options, request) : query_directly(options, request);
  }
};

Result<PreparedQuery> prepare_query(const QueryOptions& options, agent::ClusterQuery request) {
  P2P_ASSIGN(const auto agent, choose_agent(options, AgentUse::kIfCompatible));
  const bool is_lookup = request.kind == QueryKind::kLookup;
  P2P_ASSIGN(request.link, link_of_query(options, is_lookup, agent));
  P2P_ASSIGN(request.join, parse_join(options.gossip.join, request.link.members));
  QueryOptions own = options;
  if (!agent && is_lookup) use_joined_cluster(own, request.link);
  if (!agent && !is_lookup) use_joined_cluster(own, request.join);
  P2P_ASSIGN(request.trackers, parse_trackers(is_lookup ? own.trackers : options.trackers));
  request.timeout_seconds = options.timeout_seconds;
  return PreparedQuery{own, agent, std::move(request)};
}

// Prints the warnings, and with --json the rows.
Result<agent::QueryResult> query(const QueryOptions& options, const agent::ClusterQuery& request) {
  P2P_ASSIGN(const PreparedQuery prepared, prepare_query(options, request));
  P2P_ASSIGN(auto result, prepared.run());
  for (const std::string& warning : result.warnings) net::log_warn(warning);
  if (options.json)
    for (nlohmann::json row : result.rows) {
      if (request.kind == QueryKind::kReachability) row["cause"] = json_cause(kUnreachable);
      print_json(row);
    }
  return result;
}

Status pause_until(Time time) {
  P2P_TRY(net::SteppedLoop().run_until(time, [] { return false; }));
  return {};
}

// The lookups of one command. The first makes the peers report, and their rates follow with the
// second report.
class SwarmWatch {
 public:
  explicit SwarmWatch(PreparedQuery query) : query_(std::move(query)) {}

  Result<LookupView> first_view() {
    P2P_ASSIGN(LookupView view, look());
    const Time asked = net::Loop::now();
    if (!view.peers.empty()) P2P_TRY(read_names());
    if (view.is_fetching() && net::Loop::now() - asked > tracker::kMinReportGap)
      P2P_SET(view, look());

    for (Time next = asked + kRatesTime; view.awaits_rates() && next <= asked + 2 * kRatesTime;
         next += kRatesTime / 2) {
      P2P_TRY(pause_until(next));
      P2P_SET(view, look());
    }
    return LookupView(last_, names_);
  }

  Result<LookupView> next_view() {
    P2P_TRY(pause_until(looked_ + tracker::kReportInterval));
    if (net::Loop::now() >= names_read_ + kMaxNamesAge) P2P_TRY(read_names());
    return look();
  }

  // Fails unless an owner has responded to the last lookup.
  Status check_response() const {
    if (last_.responded) return {};
    return unreachable_error(last_.rows.empty()
                                 ? "no member of the cluster accepts announces; start `p2p node` "
                                   "or an agent with --gossip"
                                 : "no tracker, member or seeder responded to the lookup; its "
                                   "output has the reason for each");
  }

 private:
  static constexpr Duration kRatesTime = tracker::kReportInterval + std::chrono::milliseconds(200);
  static constexpr Duration kMaxNamesAge = std::chrono::seconds(30);

  Result<LookupView> look() {
    looked_ = net::Loop::now();
    P2P_SET(last_, query_.run());
    for (const std::string& warning : last_.warnings)
      if (warned_.insert(warning).second) net::log_warn(warning);
    return LookupView(last_, names_);
  }

  // Only a cluster with a key lists its hosts. Without the list, the peers keep their addresses.
  Status read_names() {
    QueryOptions options = query_.options;
    const Link& link = query_.request.link;
    if (!query_.agent) {
      for (const HostPort& each : link.trackers) options.trackers.push_back(each.to_string());
      for (const HostPort& each : link.members) options.gossip.join.push_back(each.to_string());
    }

    const auto listing = read_hosts({.timeout = tracker::kReportInterval}, options, query_.agent);
    names_read_ = net::Loop::now();
    if (!listing && listing.error().code == ErrorCode::kInterrupted) return listing.error();
    if (listing)
      names_ = HostNames(listing->hosts);
    else
      net::log_debug("the peers have no host names: ", listing.error().message);
    return {};
  }

  const PreparedQuery query_;
  agent::QueryResult last_;
  HostNames names_;
  Time looked_, names_read_;
  std::set<std::string> warned_;
};

struct LookupOptions : QueryOptions {
  bool watches = false;
};

void print_lookup_json(const LookupView& view, std::optional<std::size_t> round) {
  for (const auto* rows : {&view.owners, &view.peers})
    for (nlohmann::json row : *rows) {
      if (round) row["round"] = *round;
      print_json(row);
    }
}

// On a terminal, each table replaces the last one, and has only the rows that fit.
Status print_round(const LookupView& view, std::size_t round, bool as_json) {
  constexpr int kOtherLines = 4;
  winsize size{};
  const bool is_terminal = ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 &&
                           size.ws_row > kOtherLines && variable("TERM") != "dumb";
  if (as_json) {
    print_lookup_json(view, round);
    return flush_answer();
  }

  if (is_terminal) P2P_TRY(write_to_stdout("\x1b[H\x1b[J"));
  print(round > 1 && !is_terminal ? "\n" : "", local_time_text(engine::wall_clock_seconds()), "  ",
        std::ranges::count_if(view.peers, &agent::LookupRow::is_fetching), " fetching, ",
        std::ranges::count(view.peers, true, &agent::LookupRow::complete), " complete\n",
        view.peers_text(is_terminal ? static_cast<std::size_t>(size.ws_row - kOtherLines)
                                    : SIZE_MAX));
  return flush_answer();
}

// Ends once no peer fetches. After an outage, the peers first get the time to announce again.
Status follow_transfer(SwarmWatch& watch, LookupView view, bool as_json) {
  constexpr Duration kReturnTime = tracker::kLastRetry + tracker::kReportInterval;
  Time responded = net::Loop::now(), trusted_from = Time::min();
  for (std::size_t round = 1;;) {
    const Time now = net::Loop::now();
    if (const Status response = watch.check_response(); response) {
      responded = now;
      P2P_TRY(print_round(view, round++, as_json));
      if (!view.is_fetching() && now >= trusted_from) return {};
    } else if (now - responded > kReturnTime) {
      return unreachable_error("no tracker, member or seeder responds any more");
    } else if (std::exchange(trusted_from, now + kReturnTime) < now) {
      net::log_warn("no tracker, member or seeder has responded; trying again");
    }
    P2P_SET(view, watch.next_view());
  }
}

// p2p lookup: who owns a content's list of peers, and what the owners say who has it.
Result<int> lookup(const LookupOptions& options) {
  P2P_ASSIGN(PreparedQuery prepared,
             prepare_query(options, {.kind = QueryKind::kLookup, .watches = true}));
  SwarmWatch watch(std::move(prepared));
  P2P_ASSIGN(const LookupView view, watch.first_view());
  if (view.is_fetching() && !view.unlisted)
    net::log_warn(
        "the figures may be minutes old, since the tracker or this host's agent runs an "
        "older version");

  if (options.watches && watch.check_response()) {
    P2P_TRY(follow_transfer(watch, view, options.json));
    return kOk;
  }
  if (options.json)
    print_lookup_json(view, std::nullopt);
  else
    print(view.owners_text(), view.peers.empty() ? "" : "\n", view.peers_text());
  P2P_TRY(watch.check_response());
  return kOk;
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
      app, run, "lookup", lookup, "Show which hosts have a content, and how fast they fetch it");
  add_option(*command, "LINK", options->link,
             "The link of a content or a name, a name or id from `p2p list`, or - to read a "
             "link from stdin")
      ->required()
      ->envname("P2P_LINK");
  add_option(*command, "--watch", options->watches,
             "Show the peers again every 2 s, until none is fetching");
  add_query_options(*command, *options);
  add_list_option(*command, "--tracker HOST[:PORT]", options->trackers,
                  "A tracker to query besides those in the link")
      ->group(FlagGroup::kNetwork);
  add_json_flag(*command, options->json, kJsonLinesHelp)->envname("P2P_JSON");
  command->footer(
      "Example:\n"
      "  p2p lookup 'p2p://...#...'\n"
      "  p2p lookup build --watch\n"
      "  p2p lookup 'p2p://...#...' --join first.example:7946\n\n"
      "The owners of a content are the trackers, or the three gossip members, that keep its peer "
      "list. They are listed in the order of preference, and two of them are queried; the link's "
      "seeders are the fallback. Each returns up to 200 peers, those that fetch first. The host "
      "that will finish last is at the top. A figure is at most 5 s old, or else marked as "
      "stale.\n\n"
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
