// p2p node: a member of the cluster that holds its part of the hash table, and no content.
#include <optional>

#include "base/exit_code.h"
#include "net/log.h"
#include "net/state/key_file_watch.h"
#include "node/member_state.h"
#include "node/node.h"
#include "os/startup_pages.h"
#include "os/state_folder.h"
#include "replica/planner_service.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/network_options.h"
#include "tools/p2p/operator_keys.h"

namespace p2p::cli {
namespace {

// It has joined by then.
constexpr Duration kSettled = std::chrono::seconds(10);

struct NodeOptions {
  GossipOptions gossip;
  std::string listen, advertised, cluster_key;
  std::vector<std::string> operators;
  bool json = false;
};

Result<int> run_node(const NodeOptions& options) {
  net::Loop loop;
  net::KeyFileWatch keys(loop, options.cluster_key);
  std::optional<IpAddress> advertised;
  if (!options.advertised.empty()) {
    const auto address = IpAddress::parse(options.advertised);
    if (!address) return usage_error("--advertise: " + address.error().message);
    advertised = *address;
  }
  GossipOptions gossip = options.gossip;
  if (gossip.gossip.empty()) gossip.gossip = node::default_listen_endpoint().to_string();
  P2P_ASSIGN(auto membership, membership_of(gossip, {}, options.cluster_key, advertised));
  const auto& [config, identity] = membership;
  Endpoint listen{config.listen.address, 0};
  if (!options.listen.empty()) P2P_SET(listen, parse_listen(options.listen));
  const bool open = !config.is_closed;
  P2P_ASSIGN(const replica::Operators operators, operators_of(options.operators, !open));
  const std::uint16_t port = config.listen.port;

  net::TransportConfig transport = node::short_messages();
  transport.keys = identity;
  transport.accepted_psks = config.keys.secrets();
  transport.max_connections = node::kMaxTrackerConnections;
  transport.connections_per_address = node::kMaxConnectionsOfAddress;
  node::Node member(loop, std::move(transport));
  P2P_TRY(member.transport().listen(listen));
  member.answer_announces({.trust_advertised = !open});
  P2P_TRY(member.join_cluster(config, member.transport().local().port));
  keys.set_on_change([&](const Keyring& ring) { member.set_cluster_keys(ring); });
  if (const auto state = state_folder(); port != 0)
    member.owner_service()->keep_state(
        state ? Result<std::filesystem::path>(*state / "members" / node::member_name(port))
              : state);
  std::optional<replica::PlannerService> planner;
  if (!open) planner.emplace(member, operators);

  // The other members are told of the departure before the loop stops.
  net::Timer exit_timer(loop, [&] { loop.stop(); });
  loop.on_termination([&](int) {
    member.stop();
    exit_timer.arm(net::Loop::now() +
                   (member.gossip()->left() ? Duration() : 2 * gossip::kLeaving));
  });
  const Endpoint local = member.gossip()->membership().self().endpoint;
  print_listening(local, options.json);
  net::log_info("gossip member listening on " + local.to_string() +
                (open ? ", open to all" : ", cluster key required") + "; stop with Ctrl-C");
  net::Timer settled(loop, forget_startup_pages);
  settled.arm(net::Loop::now() + kSettled);
  loop.run();
  return kOk;
}

}  // namespace

void add_node(CommandSpec& app, Run& run) {
  const auto [command, options] = add_command(
      app, run, "node", run_node, "Run a member of a gossip cluster, and print its address");
  add_gossip_options(*command, options->gossip);
  add_flag_option(*command, "--listen ADDR:PORT", options->listen,
                  "TCP address to listen on for announces; any free port by default");
  add_flag_option(*command, "--advertise ADDR", options->advertised,
                  "IP address at which other members reach this host");
  add_file_option(
      *command, "--cluster-key", options->cluster_key,
      "Cluster key file, made by `p2p keygen`, which members must have; reloaded when it changes");
  add_operators_option(*command, options->operators);
  add_json_flag(*command, options->json, "Print the address as JSON");
  command->footer(
      "Example:\n  p2p node --gossip :7946\n"
      "  p2p node --gossip :7946 --join first.example:7946");
}

}  // namespace p2p::cli
