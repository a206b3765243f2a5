// p2p hosts: the agents of a cluster.
#include <algorithm>

#include "absl/strings/str_cat.h"
#include "base/units.h"
#include "net/log.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/replicas/replica_call.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/table_text.h"

namespace p2p::cli {
namespace {

struct HostsOptions : NetworkOptions {
  bool json = false;
};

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
          text(host.problem)};
}

Result<int> show_hosts(const HostsOptions& options) {
  P2P_ASSIGN(const auto agent, choose_agent(options));
  P2P_ASSIGN(agent::ClusterListing listing, read_hosts({}, options, agent));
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
  std::vector<std::vector<std::string>> rows = {
      {"NAME", "ADDRESS", "ZONE", "VERSION", "STATE", "LAST SEEN", "FREE", "REPLICAS", "PROBLEMS"}};
  for (const agent::ListedAgent& host : listing.hosts)
    options.json ? print_json(host) : rows.push_back(host_row(host));
  if (!options.json) print(table_text(rows));
  return kOk;
}

}  // namespace

void add_hosts(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "hosts", show_hosts, "List the agents of the cluster");
  add_planner_options(*command, *options);
  add_json_flag(*command, options->json, kJsonLinesHelp)->envname("P2P_JSON");
  command->footer("Example:\n  p2p hosts");
}

}  // namespace p2p::cli
