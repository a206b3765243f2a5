// The network flags that commands share, and the choice between the agent and the own process.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "client/client.h"
#include "engine/network_config.h"
#include "storage/download/store.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/limit_options.h"

namespace p2p::cli {

struct AgentOptions {
  std::string socket;
  bool never = false;
};

struct GossipOptions {
  std::string gossip;
  std::vector<std::string> join;

  bool given() const { return !gossip.empty() || !join.empty(); }
};

struct NetworkOptions {
  std::string listen, cluster_key, zone;
  std::vector<std::string> trackers, advertised;
  unsigned threads = default_threads();
  GossipOptions gossip;
  LimitOptions limits;
  AgentOptions agent;
  bool trusts_peers = false;
  unsigned origin_connections = engine::kDefaultOriginConnections;
  // For replica requests; see tools/p2p/operator_keys.h.
  std::string operator_key = {};
  std::optional<Secret> signer = std::nullopt, own_signer = std::nullopt;
};

// --agent and, for commands that can do without one, --no-agent.
void add_agent_options(CommandSpec& command, AgentOptions& options, bool can_do_without);
// --gossip and --join.
void add_gossip_options(CommandSpec& command, GossipOptions& options);
// One flag each, for commands that do not take all of add_network_options().
void add_advertise_option(CommandSpec& command, NetworkOptions& options);
FlagSpec* add_cluster_key_option(CommandSpec& command, NetworkOptions& options);
void add_zone_option(CommandSpec& command, NetworkOptions& options);
void add_threads_option(CommandSpec& command, NetworkOptions& options);
// A flag for every field but `advertised` and those of add_origin_options().
enum class WithZone { kNo, kYes };
void add_network_options(CommandSpec& command, NetworkOptions& options,
                         WithZone with_zone = WithZone::kYes);
// --trust-peers and --origin-connections, for commands that read URLs or images.
void add_origin_options(CommandSpec& command, NetworkOptions& options);
void add_copy_option(CommandSpec& command, CopyMode& mode, bool allows_none = false);

// Whether --agent was typed. P2P_AGENT and the configuration file only say where the socket is.
bool demands_agent(const AgentOptions& options);
// Sends no request, so that a hung agent does not block a command that bypasses it.
bool agent_listens(const AgentOptions& options);
// For a command that goes on without an agent, and so without its key and store. If that is because
// this user is not in the agent's group, it says so once, and returns true.
bool warn_of_forbidden_agent(const AgentOptions& options);
bool shares_key(const client::Client& agent, const Keyring& keys);

enum class AgentUse {
  kIfRunning,
  kRequired,  // the result is an agent or an error
  // The command must not fail because of the agent. A dead socket is an error only if --agent was
  // typed.
  kIfCompatible,
};
// A command that seeds has no request that would last as long as its limits must.
enum class LimitScope { kProcess, kRequest };

// Applies the rule in docs/reference.md. Returns nothing if the command is to work in its own
// process, and logs the reason if an agent runs. The caller passes `trackers` on in its request,
// and with LimitScope::kRequest also request_limits().
Result<std::optional<client::Client>> choose_agent(const NetworkOptions& options,
                                                   AgentUse use = AgentUse::kIfRunning,
                                                   LimitScope scope = LimitScope::kProcess);
Result<net::BandwidthLimits> request_limits(const NetworkOptions& options);
// For commands without network flags.
Result<client::Client> require_agent(const AgentOptions& options);

// A member's configuration and identity. `cluster_key` is the path of the key file, empty for an
// open cluster. `advertised`: the address that others reach this host at, where it is given.
Result<std::pair<node::GossipConfig, KeyPair>> membership_of(
    const GossipOptions& options, const std::vector<HostPort>& of_link,
    const std::string& cluster_key, const std::optional<IpAddress>& advertised);
// For the own process. Locks the host's gossip identity for the port of --gossip, so call it once.
Result<engine::NetworkConfig> network_config(const NetworkOptions& options,
                                             const std::vector<HostPort>& members_of_link);

// Reads a link, or asks the agent for the link of a name or id that `p2p list` shows.
Result<Link> link_or_stored(const std::string& text, const AgentOptions& options);

}  // namespace p2p::cli
