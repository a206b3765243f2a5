#include "tools/p2p/joined_cluster.h"

#include <algorithm>
#include <filesystem>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_split.h"
#include "agent/socket_path.h"
#include "net/log.h"
#include "node/link_owners.h"
#include "os/key_file.h"
#include "tools/p2p/host_setup.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/parser/variables.h"

namespace p2p::cli {
namespace {

struct JoinedCluster {
  std::string key_file;
  Keyring keys;
  std::vector<HostPort> trackers, members;
};

std::vector<std::string> listed_values(const ServiceConfig& config, const std::string& name) {
  std::vector<std::string> values;
  for (const std::string& text : config.get(name))
    for (const auto value : absl::StrSplit(text, ',', absl::SkipWhitespace()))
      values.emplace_back(value);
  return values;
}

Result<JoinedCluster> read_joined_cluster(const std::filesystem::path& folder) {
  P2P_ASSIGN(const ServiceConfig config, read_service_config(folder, "agent"));

  JoinedCluster cluster;
  cluster.key_file = config.first("cluster-key");
  if (cluster.key_file.empty()) cluster.key_file = folder / kClusterKeyName;
  if (const std::string why = expand_home(cluster.key_file); !why.empty()) return usage_error(why);
  P2P_ASSIGN(cluster.keys, read_cluster_keys(cluster.key_file));
  P2P_ASSIGN(cluster.trackers, parse_trackers(listed_values(config, "tracker")));
  P2P_ASSIGN(cluster.members, parse_join(listed_values(config, "join"), {}));
  return cluster;
}

std::optional<JoinedCluster> readable_cluster() {
  const auto folder = joined_folder();
  if (!folder) return std::nullopt;

  auto cluster = read_joined_cluster(*folder);
  if (cluster) return *std::move(cluster);
  net::log_debug("not using this host's cluster: " + cluster.error().message);
  return std::nullopt;
}

// A key in a pipe can be read only once, so it counts as another.
bool has_other_key(const NetworkOptions& options, const JoinedCluster& cluster) {
  if (options.cluster_key.empty()) return false;
  std::error_code ignored;
  if (!std::filesystem::is_regular_file(options.cluster_key, ignored)) return true;

  const std::vector<Secret> own = read_cluster_keys(options.cluster_key).value_or({}).secrets();
  const std::vector<Secret> known = cluster.keys.secrets();
  return std::ranges::find_first_of(own, known) == own.end();
}

void adopt_cluster(NetworkOptions& options, const JoinedCluster& cluster) {
  const auto named = parse_trackers(options.trackers);
  if (!named || has_other_key(options, cluster)) return;

  if (options.cluster_key.empty()) options.cluster_key = cluster.key_file;
  for (const HostPort& tracker : node::new_trackers(*named, cluster.trackers))
    if (options.trackers.size() < kMaxLinkAddresses)
      options.trackers.push_back(tracker.to_string());
}

// The trackers and members of the flags and of a link. Invalid flags are reported elsewhere.
std::vector<HostPort> named_owners(const NetworkOptions& options, std::vector<HostPort> trackers,
                                   const std::vector<HostPort>& members) {
  for (const auto& more : {parse_trackers(options.trackers), parse_join(options.gossip.join, {})})
    if (more) trackers.insert(trackers.end(), more->begin(), more->end());
  trackers.insert(trackers.end(), members.begin(), members.end());
  return trackers;
}

void adopt_if_named(NetworkOptions& options, const std::vector<HostPort>& owners) {
  const auto cluster = readable_cluster();
  if (!cluster) return;

  const auto has_one_of = [&](const std::vector<HostPort>& known) {
    return std::ranges::find_first_of(owners, known) != owners.end();
  };
  if (has_one_of(cluster->trackers) || has_one_of(cluster->members))
    adopt_cluster(options, *cluster);
}

// Why this host has a cluster key, or may have one. Returns nothing only if it has none.
std::optional<std::string> cluster_key_evidence(const AgentOptions& options) {
  if (!variable("P2P_CLUSTER_KEY").empty()) return "P2P_CLUSTER_KEY is set, but names no file";
  if (const auto folder = joined_folder()) {
    const auto cluster = read_joined_cluster(*folder);
    return cluster ? "the key is " + cluster->key_file : cluster.error().message;
  }
  if (agent_listens(options)) {
    const auto agent = require_agent(options);
    if (!agent) return agent.error().message;
    if (agent->status().key_hints.empty()) return std::nullopt;
    return "only the agent at " + agent->socket().string() + " has it";
  }
  if (const auto socket = agent::forbidden_socket(options.socket))
    return "this user may not ask the agent at " + socket->string();
  if (const auto unit = unit_with_cluster_key()) return "see " + unit->string();
  return std::nullopt;
}

}  // namespace

void use_joined_cluster(NetworkOptions& options) {
  // A command that names its agent has not taken this variable.
  const std::string named = variable("P2P_CLUSTER_KEY");
  if (std::error_code ignored;
      options.cluster_key.empty() && std::filesystem::is_regular_file(named, ignored))
    options.cluster_key = named;
  if (const auto cluster = readable_cluster()) adopt_cluster(options, *cluster);
}

void use_joined_cluster(NetworkOptions& options, const Link& link) {
  if (!link.secret) return use_joined_cluster(options);
  adopt_if_named(options, named_owners(options, link.trackers, link.members));
}

void use_joined_cluster(NetworkOptions& options, const NameLink& link) {
  adopt_if_named(options, named_owners(options, link.trackers, link.members));
}

void use_joined_cluster(NetworkOptions& options, const engine::Request& request) {
  if (const Link* const link = request.link()) return use_joined_cluster(options, *link);
  use_joined_cluster(options, named_owners(options, {}, {}));
}

void use_joined_cluster(NetworkOptions& options, const std::vector<HostPort>& owners) {
  owners.empty() ? use_joined_cluster(options) : adopt_if_named(options, owners);
}

Status require_joined_cluster(NetworkOptions& options) {
  use_joined_cluster(options);
  const auto why = options.cluster_key.empty() ? cluster_key_evidence(options.agent) : std::nullopt;
  if (!why) return {};
  return usage_error(
      "this host may have a cluster key, but this command runs without the agent and cannot read "
      "the key. Run it as a member of the group p2p, pass --cluster-key FILE, or pass --no-agent "
      "for a link that works without the key. The reason: ",
      *why);
}

bool has_own_limits(const NetworkOptions& options) {
  const auto is_own = [](const std::string& flag) { return !origins().host_wide.contains(flag); };
  return std::ranges::any_of(options.limits.given_flags(), is_own);
}

Result<std::optional<client::Client>> choose_seeding_agent(const NetworkOptions& options,
                                                           AgentUse use) {
  const bool passes_limits = has_own_limits(options) && cluster_key_evidence(options.agent);
  const auto scope = passes_limits ? LimitScope::kRequest : LimitScope::kProcess;
  P2P_ASSIGN(auto agent, choose_agent(options, use, scope));
  if (!agent || !agent->status().key_hints.empty() || !joined_folder()) return agent;

  if (demands_agent(options.agent))
    return usage_error("this host is in a cluster, but the agent at ", agent->socket().string(),
                       " has no cluster key; omit --agent, or pass --no-agent for a link that "
                       "works without the key");
  net::log_info("running without the agent: it lacks the key of this host's cluster");
  return std::optional<client::Client>();
}

}  // namespace p2p::cli
