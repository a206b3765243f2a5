// p2p hosts: the agents of a cluster.
#include "tools/p2p/hosts_command.h"

#include <algorithm>
#include <memory>

#include "absl/strings/str_cat.h"
#include "base/units.h"
#include "net/log.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/table_text.h"

namespace p2p::cli {
namespace {

struct HostsOptions : NetworkOptions {
  bool json = false;
};

std::vector<std::string> host_row(const nlohmann::json& host) {
  const auto text = [&](const char* key, const char* if_empty = "-") {
    const std::string value = host.at(key);
    return value.empty() ? if_empty : value;
  };
  const auto bytes = [&](const char* key) {
    return host.at(key).is_null() ? "-" : format_bytes(host.at(key).get<std::uint64_t>());
  };
  const std::chrono::seconds silence(host.at("last_seen_seconds").get<std::int64_t>());
  return {text("name"),
          text("address"),
          text("zone"),
          text("version", "0.2"),
          text("state"),
          silence.count() == 0 ? "now" : format_duration(silence) + " ago",
          bytes("free_bytes"),
          host.at("space_bytes") == 0 && host.at("replicas") == 0
              ? "-"
              : absl::StrCat(host.at("replicas").get<std::uint64_t>(), " (", bytes("used_bytes"),
                             " of ", bytes("space_bytes"), ")"),
          text("problem")};
}

Result<int> show_hosts(const HostsOptions& options) {
  P2P_ASSIGN(const auto agent, choose_agent(options));
  P2P_ASSIGN(HostListing listing, read_hosts({}, options, agent));
  if (!listing.cluster.at("settled") && listing.cluster.at("hosts") != 0)
    net::log_warn(
        "the tracker or member has just started, and some agents may not have reported yet");
  std::ranges::sort(listing.hosts, {}, [](const nlohmann::json& host) {
    return std::pair(host.at("name").get<std::string>(), host.at("address").get<std::string>());
  });
  std::vector<std::vector<std::string>> rows = {
      {"NAME", "ADDRESS", "ZONE", "VERSION", "STATE", "LAST SEEN", "FREE", "REPLICAS", "PROBLEMS"}};
  for (const nlohmann::json& host : listing.hosts)
    options.json ? print_json(host) : rows.push_back(host_row(host));
  if (!options.json) print(table_text(rows));
  return kOk;
}

}  // namespace

Result<HostListing> read_hosts(const replica::HostsQuery& query, const NetworkOptions& options,
                               const std::optional<agent::Client>& agent) {
  P2P_ASSIGN(HostListing listing, run_hosts_query(query, options, agent));
  if (std::ranges::none_of(listing.cluster.at("planners"),
                           [](const auto& each) { return each.at("knows_hosts") == true; }))
    return Error{
        ErrorCode::kRefused,
        "the trackers or members run a version of p2p that keeps no list of hosts; upgrade one",
        Cause::kUnsupported};
  return listing;
}

void add_hosts(CommandSpec& app, Run& run) {
  auto options = std::make_shared<HostsOptions>();
  CommandSpec* command = app.add_subcommand("hosts", "List the agents of the cluster");
  add_planner_options(*command, *options);
  add_json_flag(*command, options->json, kJsonLinesHelp)->envname("P2P_JSON");
  command->footer("Example:\n  p2p hosts");
  command->callback([options, &run] { run = body_of(options, show_hosts); });
}

}  // namespace p2p::cli
