// p2p hosts: the agents of a cluster.
#include <algorithm>
#include <set>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/units.h"
#include "net/log.h"
#include "replica/planner.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/replicas/replica_call.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/table_text.h"

namespace p2p::cli {
namespace {

struct HostsOptions : NetworkOptions {
  std::string only_zone;
  bool names = false, json = false;
};

std::string rate_limits_text(const std::optional<agent::ListedAgent::Rates>& rates) {
  if (!rates) return "unknown";

  std::vector<std::string> limits;
  for (const auto& [name, rate] :
       {std::pair("up", rates->up), std::pair("down", rates->down),
        std::pair("peer up", rates->peer_up), std::pair("peer down", rates->peer_down)})
    if (rate > 0) limits.push_back(absl::StrCat(name, " ", format_rate(static_cast<double>(rate))));
  return limits.empty() ? "-" : absl::StrJoin(limits, ", ");
}

std::vector<std::string> host_row(const agent::ListedAgent& host) {
  const auto text = [](const std::string& value) { return value.empty() ? "-" : value; };
  return {text(host.name),
          text(host.address),
          text(host.zone),
          text(host.version),
          text(host.state),
          ago_text(static_cast<std::int64_t>(host.last_seen_seconds)),
          host.free_bytes ? format_bytes(*host.free_bytes) : "-",
          host.space_bytes == 0 && host.replicas == 0
              ? "-"
              : absl::StrCat(host.replicas, " (", format_bytes(host.used_bytes), " of ",
                             format_bytes(host.space_bytes), ")"),
          rate_limits_text(host.rate_limits),
          text(host.problem)};
}

// Any agent chooses its own name, and the list goes to ssh or a shell.
bool is_plain_host_name(const std::string& name) {
  const auto is_plain = [](char c) {
    return absl::ascii_isalnum(static_cast<unsigned char>(c)) || c == '-' || c == '.' || c == '_';
  };
  return !name.empty() && name.front() != '-' && std::ranges::all_of(name, is_plain);
}

void print_names(const std::vector<agent::ListedAgent>& hosts) {
  std::set<std::string> names;
  std::size_t down = 0;
  for (const agent::ListedAgent& host : hosts) {
    down += host.state == "down";
    if (host.state != "up") continue;
    if (is_plain_host_name(host.name))
      names.insert(host.name);
    else
      net::log_warn("skipping the agent at ", host.address, ": '", host.name, "' is no host name");
  }

  if (down > 0)
    net::log_warn("skipping ", counted(down, "host that is", "hosts that are"), " down");
  for (const std::string& name : names) print(name, "\n");
}

// A script would take a partial list for the whole cluster.
Result<agent::ClusterListing> read_settled_hosts(const HostsOptions& options,
                                                 const std::optional<client::Client>& agent) {
  const Time deadline = net::Loop::now() + 2 * replica::kAgentReturnTime;
  for (bool is_first = true; net::Loop::now() < deadline; is_first = false) {
    P2P_ASSIGN(agent::ClusterListing listing, read_hosts({}, options, agent));
    if (listing.cluster.settled) return listing;
    if (is_first)
      net::log_info("the tracker or member has just started; waiting for the agents to report");
  }
  return unreachable_error(Cause::kTimeout,
                           "the agents have not reported to the tracker or member yet");
}

Result<int> show_hosts(const HostsOptions& options) {
  if (options.names && origin_of("--json") == "--json")
    return usage_error("--names and --json cannot be combined");
  // In a configuration file, `zone` is that of this host.
  const bool has_zone = origin_of("--zone") == "--zone";
  P2P_ASSIGN(const std::string zone, parse_zone(has_zone ? options.only_zone : ""));
  if (has_zone && zone.empty()) return usage_error("--zone needs the name of a zone");
  P2P_ASSIGN(const auto agent, choose_agent(options));
  P2P_ASSIGN(agent::ClusterListing listing,
             options.names ? read_settled_hosts(options, agent) : read_hosts({}, options, agent));

  if (has_zone) {
    std::erase_if(listing.hosts, [&](const agent::ListedAgent& host) { return host.zone != zone; });
    if (listing.hosts.empty()) net::log_warn("no agent is in the zone ", zone);
  }
  if (options.names) {
    print_names(listing.hosts);
    return kOk;
  }

  if (!listing.cluster.settled && listing.cluster.hosts != 0)
    net::log_warn(
        "the tracker or member has just started, and some agents may not have reported yet");
  for (const auto& planner : listing.cluster.planners)
    if (!listing.cluster.operators.empty() && !planner.enforces_operators)
      net::log_warn("the tracker or member " + planner.address +
                    " does not enforce operators' signatures; give it --operators");
  std::ranges::sort(listing.hosts, {}, [](const agent::ListedAgent& host) {
    return std::pair(host.name, host.address);
  });
  std::vector<std::vector<std::string>> rows = {{"NAME", "ADDRESS", "ZONE", "VERSION", "STATE",
                                                 "LAST SEEN", "FREE", "REPLICAS", "LIMITS",
                                                 "PROBLEMS"}};
  for (const agent::ListedAgent& host : listing.hosts)
    options.json ? print_json(host) : rows.push_back(host_row(host));
  if (!options.json) print(table_text(rows));
  return kOk;
}

}  // namespace

void add_hosts(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "hosts", show_hosts, "List the agents of the cluster");
  add_option(*command, "--names", options->names,
             "Print only the names of the hosts that are up, one per line");
  add_option(*command, "--zone ZONE", options->only_zone, "List only the hosts of this zone");
  add_planner_options(*command, *options);
  add_json_flag(*command, options->json, kJsonLinesHelp)->envname("P2P_JSON");
  command->footer("Example:\n  p2p hosts\n  p2p hosts --names --zone rack-1");
}

}  // namespace p2p::cli
