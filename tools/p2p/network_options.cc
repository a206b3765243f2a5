#include "tools/p2p/network_options.h"

#include <algorithm>
#include <mutex>
#include <utility>

#include "absl/strings/str_cat.h"
#include "agent/socket_path.h"
#include "client/job.h"
#include "client/store_client.h"
#include "net/log.h"
#include "net/sockets/address.h"
#include "node/member_state.h"
#include "node/node.h"
#include "os/key_file.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/parser/variables.h"

namespace p2p::cli {
namespace {

using MaybeAgent = std::optional<client::Client>;
using Flags = std::vector<std::string>;

bool is_host_wide(const std::string& flag) { return origins().host_wide.contains(flag); }

// The given flags that configure a process, and so cannot be part of a request to the agent.
Flags process_flags(const NetworkOptions& options, LimitScope scope) {
  Flags flags;
  if (!options.advertised.empty()) flags.emplace_back("--advertise");
  if (!options.listen.empty()) flags.emplace_back("--listen");
  if (!options.gossip.gossip.empty()) flags.emplace_back("--gossip");
  if (!options.gossip.join.empty()) flags.emplace_back("--join");
  if (!options.cluster_key.empty()) flags.emplace_back("--cluster-key");
  if (scope == LimitScope::kProcess)
    std::ranges::copy(options.limits.given_flags(), std::back_inserter(flags));
  return flags;
}

void warn_of_agents_setting(const std::string& flag) {
  net::log_warn(
      with_origin(flag + ": the agent's own setting applies; change it there, or pass --no-agent"));
}

// Why the agent is not in the cluster of P2P_CLUSTER_KEY; empty if it may be. The variable has a
// path or a key's text. It is read only for this check, so the file may be unreadable, and a pipe
// must not be drained.
std::string key_mismatch(const client::Client& agent) {
  const std::string key = variable("P2P_CLUSTER_KEY");
  std::error_code ignored;
  const auto keys =
      std::filesystem::is_regular_file(key, ignored) ? read_cluster_keys(key) : Keyring::parse(key);
  if (!keys || keys->empty() || shares_key(agent, *keys)) return "";

  const std::vector<std::string> ids = agent.status().key_hints;
  return absl::StrCat("P2P_CLUSTER_KEY has the cluster key ", hint_text(keys->hint(0)),
                      ", but the agent uses ", ids.empty() ? "none" : "its own, " + ids.front());
}

void warn_without_ipv4(const Endpoint& gossip) {
  if (!gossip.address.is_any() || !gossip.address.is_v4()) return;
  if (std::ranges::none_of(net::host_addresses(), &IpAddress::is_v4))
    net::log_warn("--gossip ", gossip.to_string(),
                  " is for IPv4, but this host has only IPv6; pass --gossip :", gossip.port);
}

Result<MaybeAgent> connect(const AgentOptions& options) {
  if (options.never) return MaybeAgent();
  if (options.socket.starts_with(client::kGrantPortScheme))
    return usage_error("--agent: this command needs the agent's own socket, not its grant port");
  if (options.socket.size() > agent::kMaxSocketPath)
    return usage_error("--agent: the path of a socket is limited to ", agent::kMaxSocketPath,
                       " bytes");
  const auto socket =
      options.socket.empty() ? agent::find_socket() : std::filesystem::path(options.socket);
  if (!socket) return MaybeAgent();
  auto client = client::Client::at(*socket);
  if (client) return MaybeAgent(*std::move(client));
  Error why = client.error();
  if (options.socket.find('/') == std::string::npos &&
      options.socket.find(':') != std::string::npos)
    absl::StrAppend(
        &why.message,
        ". --agent takes the path of a socket; for an agent's --grants port, write tcp://",
        options.socket);
  return why;
}

Result<MaybeAgent> bypass(const std::string& flag, const AgentOptions& options, AgentUse use) {
  if (use == AgentUse::kRequired || (use == AgentUse::kIfRunning && demands_agent(options)))
    return usage_error(flag, " cannot be applied to a ", origins().command,
                       " through the agent; omit it, or pass --no-agent");
  if (!agent_listens(options)) return MaybeAgent();
  const std::string origin = origin_of(flag);
  std::string text = absl::StrCat(
      "running without the agent: ", origin.starts_with("P2P_") ? origin : flag, " is set");
  if (origin.starts_with("line ")) absl::StrAppend(&text, " in ", origin);

  if (is_host_wide(flag))
    absl::StrAppend(&text, ". If it is meant only for the agent, rename it to ",
                    own_name("agent", shared_name(flag)));
  net::log_info(text);
  return MaybeAgent();
}

}  // namespace

void add_agent_options(CommandSpec& command, AgentOptions& options, bool can_do_without) {
  add_flag_option(command, "--agent SOCKET", options.socket,
                  "Path of the agent's Unix socket, as set by `p2p agent --socket`; by default "
                  "/run/p2p/agent.sock or this user's own. With a link from `p2p grant`: "
                  "tcp://HOST:PORT of the agent's --grants")
      ->group(FlagGroup::kAgent);
  if (!can_do_without) return;
  add_flag_option(command, "--no-agent", options.never,
                  "Run in this process, even if the host has an agent")
      ->group(FlagGroup::kAgent);
}

bool shares_key(const client::Client& agent, const Keyring& keys) {
  const std::vector<std::string> ids = agent.status().key_hints;
  return std::ranges::any_of(keys.secrets(), [&](const Secret& key) {
    return std::ranges::count(ids, hint_text(key_hint_of(key))) > 0;
  });
}

bool agent_listens(const AgentOptions& options) {
  if (options.never) return false;
  return options.socket.empty() ? agent::find_socket().has_value()
                                : static_cast<bool>(net::connect_unix(options.socket));
}

bool warn_of_forbidden_agent(const AgentOptions& options) {
  const auto socket = agent::forbidden_socket(options.socket);
  if (options.never || !socket) return false;

  static std::once_flag once;
  std::call_once(once, [&] {
    net::log_warn("this user may not use the agent at ", socket->string(), "; ",
                  agent::group_advice(*socket));
  });
  return true;
}

bool demands_agent(const AgentOptions& options) {
  return !options.never && !options.socket.empty() && origin_of("--agent") == "--agent";
}

void add_gossip_options(CommandSpec& command, GossipOptions& options) {
  add_flag_option(command, "--gossip ADDR:PORT", options.gossip,
                  "UDP address for gossip, by which a cluster finds peers without a tracker")
      ->group(FlagGroup::kNetwork);
  add_list_option(command, "--join HOST:PORT", options.join,
                  "Join the gossip cluster through this member")
      ->group(FlagGroup::kNetwork);
}

void add_advertise_option(CommandSpec& command, NetworkOptions& options) {
  add_list_option(command, "--advertise HOST[:PORT]", options.advertised,
                  "Address at which peers reach this host, as behind NAT")
      ->group(FlagGroup::kNetwork);
}

FlagSpec* add_cluster_key_option(CommandSpec& command, NetworkOptions& options) {
  return add_file_option(command, "--cluster-key", options.cluster_key,
                         "Cluster key file, made by `p2p keygen`");
}

void add_zone_option(CommandSpec& command, NetworkOptions& options) {
  add_flag_option(command, "--zone ZONE", options.zone,
                  "This host's zone, like rack-17; peers in the same zone are preferred")
      ->group(FlagGroup::kNetwork);
}

void add_threads_option(CommandSpec& command, NetworkOptions& options) {
  add_flag_option(command, "--threads", options.threads,
                  "Worker threads, 1 to 64; by default half of the usable cores, at most 16")
      ->formerly("--lanes")
      ->range(1, 64)
      ->group(FlagGroup::kLimits);
}

void add_network_options(CommandSpec& command, NetworkOptions& options, WithZone with_zone) {
  add_list_option(command, "--tracker HOST[:PORT]", options.trackers,
                  "A tracker to use besides those in the link")
      ->group(FlagGroup::kNetwork);
  add_gossip_options(command, options.gossip);
  add_flag_option(command, "--listen ADDR:PORT", options.listen,
                  "Address to listen on for peers; any free port by default")
      ->group(FlagGroup::kNetwork);
  add_cluster_key_option(command, options)->group(FlagGroup::kNetwork);
  if (with_zone == WithZone::kYes) add_zone_option(command, options);
  add_limit_options(command, options.limits);
  add_threads_option(command, options);
  add_agent_options(command, options.agent, true);
}

void add_origin_options(CommandSpec& command, NetworkOptions& options) {
  add_flag_option(
      command, "--trust-peers", options.trusts_peers,
      "Without a cluster key, accept image tags and URLs without --sha256 from any peer; "
      "for trusted networks only")
      ->group(FlagGroup::kOrigin);
  add_flag_option(command, "--origin-connections", options.origin_connections,
                  "Maximum parallel connections to web servers, object stores and registries; each "
                  "download gets at least one")
      ->range(1u, engine::kMaxOriginConnections)
      ->show_default()
      ->group(FlagGroup::kOrigin);
}

void add_copy_option(CommandSpec& command, CopyMode& mode, bool allows_none) {
  using enum CopyMode;
  FlagSpec* const flag = command.add_enum(
      "--copy", mode,
      absl::StrCat(
          "How to copy out of the agent's store: clone (reflinks), link (read-only hard links), "
          "copy, or auto: a clone if the file system can, else a copy",
          allows_none ? ". none: the target is the only copy, and the agent serves it" : ""),
      {{"auto", kAuto}, {"clone", kClone}, {"copy", kCopy}, {"link", kLink}});
  if (allows_none) flag->choices.push_back({"none", static_cast<int>(kNone)});
  flag->from_environment()->group(FlagGroup::kWriting);
}

Result<MaybeAgent> choose_agent(const NetworkOptions& options, AgentUse use, LimitScope scope) {
  const Flags flags = process_flags(options, scope), limits = options.limits.given_flags();
  for (const std::string& flag : flags)
    if (!is_host_wide(flag) || !agent_listens(options.agent))
      return bypass(flag, options.agent, use);
  // A command with its own limits must not fail because of the agent.
  const bool is_optional =
      use == AgentUse::kIfCompatible ||
      (use == AgentUse::kIfRunning && !std::ranges::all_of(limits, is_host_wide));
  if (is_optional && !demands_agent(options.agent) && !agent_listens(options.agent)) {
    if (warn_of_forbidden_agent(options.agent)) return MaybeAgent();
    if (!options.agent.never && !options.agent.socket.empty())
      net::log_info("running without the agent: nothing listens at " + options.agent.socket);
    return MaybeAgent();
  }

  P2P_ASSIGN(MaybeAgent agent, connect(options.agent));
  if (!agent && use == AgentUse::kRequired) return agent::no_agent_error();
  if (!agent) {
    warn_of_forbidden_agent(options.agent);
    return agent;
  }
  const agent::AgentStatus& status = agent->status();
  const auto is_own = [](const char* flag) {
    return !origin_of(flag).empty() && !is_host_wide(flag);
  };
  for (const std::string& flag : process_flags(options, scope)) {
    if (is_host_wide(flag) && status.has_setting(flag.substr(2))) continue;
    // A named or required agent is used in spite of such a variable.
    if (!is_host_wide(flag) || std::ranges::count(flags, flag) > 0 ||
        (use != AgentUse::kRequired && options.agent.socket.empty()))
      return bypass(flag, options.agent, use);
    warn_of_agents_setting(flag);
  }
  // Any other source of a key has bypassed the agent. A command that names or needs the agent
  // leaves the variable out of `options`, and so cannot use that key itself.
  if (const std::string mismatch = key_mismatch(*agent); !mismatch.empty()) {
    if (options.cluster_key.empty() || use == AgentUse::kRequired || demands_agent(options.agent))
      return usage_error(mismatch, "; unset P2P_CLUSTER_KEY to work in the agent's cluster",
                         use == AgentUse::kRequired ? "" : ", or pass --no-agent to use your key");
    net::log_info("running without the agent: ", mismatch);
    return MaybeAgent();
  }
  if (scope == LimitScope::kProcess && is_own("--origin-connections"))
    warn_of_agents_setting("--origin-connections");
  if (!options.zone.empty() && options.zone != status.zone) warn_of_agents_setting("--zone");
  if (is_own("--threads")) warn_of_agents_setting("--threads");
  if (options.trusts_peers && is_own("--trust-peers") && !status.has_setting("trust-peers") &&
      !status.has_setting("cluster-key"))
    warn_of_agents_setting("--trust-peers");
  return agent;
}

Result<net::BandwidthLimits> request_limits(const NetworkOptions& options) {
  P2P_ASSIGN(net::BandwidthLimits limits, parse_limits(options.limits));
  if (!origin_of("--origin-connections").empty())
    limits.origin_connections = options.origin_connections;
  return limits;
}

Result<client::Client> require_agent(const AgentOptions& options) {
  P2P_ASSIGN(MaybeAgent agent, connect(options));
  if (!agent) return agent::no_agent_error();
  return *std::move(agent);
}

Result<std::pair<node::GossipConfig, KeyPair>> membership_of(
    const GossipOptions& options, const std::vector<HostPort>& of_link,
    const std::string& cluster_key, const std::optional<IpAddress>& advertised) {
  P2P_ASSIGN(const Keyring keys, read_cluster_keys(cluster_key));
  node::GossipConfig config;
  P2P_ASSIGN(config.join, parse_join(options.join, of_link));
  config.is_closed = !keys.empty();
  config.keys = config.is_closed ? keys : Keyring::of({open_tracker_key()}).value();
  config.listen = node::default_listen_endpoint();
  if (!options.gossip.empty()) P2P_SET(config.listen, parse_place("--gossip", options.gossip));
  warn_without_ipv4(config.listen);
  if (advertised) config.advertised = Endpoint{*advertised, config.listen.port};
  const auto kept = node::open_member_state(config.listen.port);
  if (!kept)
    net::log_warn(kept.error().message + "; joining with a new identity that is not saved");
  const node::MemberState state = kept ? *kept : node::passing_member();
  config.epoch = state.epoch;
  config.known = state.known;
  if (!state.known_file.empty()) config.keep = std::bind_front(node::keep_known, state.known_file);
  if (!state.identity_file.empty()) {
    config.renew = [file = state.identity_file] {
      const node::MemberState renewed = node::renewed_member(file);
      return gossip::MemberKey{renewed.identity.public_key, renewed.epoch};
    };
  }
  return std::pair(std::move(config), state.identity);
}

Result<engine::NetworkConfig> network_config(const NetworkOptions& options,
                                             const std::vector<HostPort>& members_of_link) {
  engine::NetworkConfig config;
  P2P_ASSIGN(config.cluster_keys, read_cluster_keys(options.cluster_key));
  P2P_ASSIGN(config.trackers, parse_trackers(options.trackers));
  P2P_ASSIGN(config.advertised, parse_advertised(options.advertised));
  P2P_ASSIGN(config.zone, parse_zone(options.zone));
  P2P_ASSIGN(config.limits, parse_limits(options.limits));
  config.trusts_peers = options.trusts_peers;
  config.origin_connections = options.origin_connections;
  config.threads = options.threads;
  P2P_ASSIGN(config.listen, parse_listen(options.listen));
  if (!options.gossip.given() && members_of_link.empty()) return config;
  std::optional<IpAddress> address;
  for (const HostPort& each : config.advertised)
    if (auto ip = IpAddress::parse(each.host); ip && !address) address = *ip;
  P2P_ASSIGN(std::tie(config.gossip, config.identity),
             membership_of(options.gossip, members_of_link, options.cluster_key, address));
  return config;
}

Result<Link> link_or_stored(const std::string& text, const AgentOptions& options) {
  auto link = read_link(text);
  if (link || text == "-" || names_link_file(text) || text.starts_with("p2p:")) return link;
  const auto agent = require_agent(options);
  if (!agent) warn_of_forbidden_agent(options);
  if (!agent && (agent.error().code == ErrorCode::kUsage || !agent_listens(options))) return link;
  auto stored = agent ? client::link_of(*agent, text) : agent.error();
  if (stored) return stored;
  if (text.find("://") != std::string::npos) return link;
  // The agent did not respond, so it may well have this content.
  if (stored.error().code != ErrorCode::kUsage) return stored;
  return Error{link.error().code, "not a p2p:// link, and " + stored.error().message,
               stored.error().cause};
}

}  // namespace p2p::cli
