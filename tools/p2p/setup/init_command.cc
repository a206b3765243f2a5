// p2p init and p2p join: set up a host of a closed cluster that has operators.
#include <algorithm>
#include <memory>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "base/hex_id.h"
#include "base/shell_word.h"
#include "base/units.h"
#include "content/pasted_link.h"
#include "doctor/network_probes.h"
#include "net/address.h"
#include "net/log.h"
#include "node/node.h"
#include "os/key_file.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "os/temp_folder.h"
#include "release/publisher_key.h"
#include "tools/p2p/host_setup.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/parser/service_config.h"
#include "tools/p2p/replicas/replica_call.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

// An invite is written as a link: the operator's id, the trackers, and the cluster key.
constexpr const char* kInviteScheme = "p2p-invite://";
constexpr const char* kUsualTrackerListen = ":7000";
constexpr Duration kJoinTimeout = std::chrono::seconds(5);
constexpr std::size_t kMaxInviteBytes = 2 * kMaxLinkBytes;

struct JoinOptions {
  std::string invite, advertised;
  bool with_tracker = false, json = false;
};

// The configuration and keys that this host has already.
struct HostFiles {
  HostSetup setup;
  ServiceConfig agent, tracker;
  std::filesystem::path key_file;
  Keyring keys;  // empty if there is no such file
};

Result<ServiceConfig> read_service_config(const HostSetup& setup, const std::string& service) {
  P2P_ASSIGN(const auto text, read_state_file(setup.config_of(service), kMaxConfigBytes));
  auto config = ServiceConfig::parse(text.value_or(""), service);
  if (!config) return config.error().prefixed(setup.config_of(service).string() + ": ");
  return config;
}

Error in_other_cluster(const std::filesystem::path& file) {
  return {ErrorCode::kExists,
          absl::StrCat("this host is set up for another cluster, or with a newer key, by ",
                       file.string(),
                       "; nothing was changed. To leave that cluster, stop its services, and move "
                       "that folder and the agent's store away")};
}

Result<HostFiles> read_host_files() {
  P2P_ASSIGN(HostSetup setup, HostSetup::find());
  if (const auto folder = joined_folder(); folder && *folder != setup.folder())
    return Error{
        ErrorCode::kExists,
        absl::StrCat("p2p is set up in ", folder->string(), "; run this ",
                     setup.has_services() ? "after you have moved that away" : "with sudo")};
  P2P_ASSIGN(ServiceConfig agent, read_service_config(setup, "agent"));
  P2P_ASSIGN(ServiceConfig tracker, read_service_config(setup, "tracker"));
  std::filesystem::path key_file = agent.first("cluster-key");
  if (key_file.empty()) key_file = tracker.first("cluster-key");
  if (key_file.empty()) key_file = setup.folder() / kClusterKeyName;
  P2P_ASSIGN(const bool has_key, path_exists(key_file));
  P2P_ASSIGN(Keyring keys, read_cluster_keys(has_key ? key_file.string() : ""));
  for (const char* name : {"tracker", "gossip", "join"})
    if (!has_key && !agent.get(name).empty()) return in_other_cluster(setup.config_of("agent"));
  return HostFiles{setup, agent, tracker, key_file, keys};
}

Result<HostPort> own_tracker(const JoinOptions& options, const HostFiles& host) {
  const std::string configured = host.tracker.first("listen");
  P2P_ASSIGN(const Endpoint listen,
             parse_listen(configured.empty() ? kUsualTrackerListen : configured));
  if (options.advertised.empty()) {
    const IpAddress address = listen.address.is_any() ? net::main_address() : listen.address;
    return HostPort{address.to_string(), listen.port};
  }
  P2P_ASSIGN(const auto given, parse_advertised({options.advertised}));
  if (const auto address = IpAddress::parse(given.front().host); address && address->is_any())
    return Error{ErrorCode::kUsage, "--advertise needs an address that other hosts can reach"};
  return HostPort{given.front().host, given.front().port != 0 ? given.front().port : listen.port};
}

// Half of the free disk, or of a smaller store.
std::string default_replica_space(const HostFiles& host) {
  const auto most = parse_size(host.agent.first("max-size"));
  const std::uint64_t bytes =
      std::min(host.setup.free_bytes(), most && *most > 0 ? *most : UINT64_MAX) / 2;
  return bytes >= 10 * kGiB ? absl::StrCat(bytes / kGiB, "GiB") : absl::StrCat(bytes / kMiB, "MiB");
}

// The cluster, as this host is to have it.
struct Cluster {
  Secret key;
  std::vector<std::string> operators;
  std::vector<HostPort> trackers;
};

Status complete_config(ServiceConfig& config, bool is_agent, const HostFiles& host,
                       const Cluster& cluster) {
  const ServiceConfig::Values operators = config.get("operators");
  if (operators.empty()) P2P_TRY(config.extend("operators", cluster.operators));
  if (!operators.empty() && !std::ranges::is_permutation(operators, cluster.operators))
    net::log_warn(absl::StrCat(host.setup.config_of(is_agent ? "agent" : "tracker").string(),
                               " has other `operators` than the cluster, whose list is: ",
                               absl::StrJoin(cluster.operators, ", ")));
  P2P_TRY(config.set_default("cluster-key", host.key_file));
  if (!is_agent) return config.set_default("listen", kUsualTrackerListen);
  P2P_TRY(config.set_default("replica-space", default_replica_space(host)));
  P2P_ASSIGN(const auto known, parse_trackers(config.get("tracker")));
  ServiceConfig::Values missing;
  for (const HostPort& tracker : cluster.trackers)
    if (std::ranges::count(known, tracker) == 0) missing.push_back(tracker.to_string());
  return config.extend("tracker", missing);
}

// Prints the invite, if this host has a tracker.
Status set_up_host(const JoinOptions& options, HostFiles& host, const Cluster& cluster) {
  using Readers = HostSetup::Readers;
  HostSetup& setup = host.setup;
  std::vector<std::pair<std::string, std::string>> services;  // with their new text, if any
  for (const std::string service : {"tracker", "agent"}) {
    if (service == "tracker" && !options.with_tracker) continue;
    ServiceConfig& config = service == "agent" ? host.agent : host.tracker;
    const std::string before = config.text();
    if (const Status done = complete_config(config, service == "agent", host, cluster); !done)
      return done.error().prefixed(setup.config_of(service).string() + ": ");
    services.emplace_back(service, config.text() == before ? "" : config.text());
  }
  P2P_TRY(setup.prepare());
  if (host.keys.empty())
    P2P_TRY(setup.write(host.key_file, cluster.key.reveal() + "\n", Readers::kServices));
  std::vector<std::string> commands;
  for (const auto& [service, text] : services) {
    const std::filesystem::path file = setup.config_of(service);
    if (!text.empty()) P2P_TRY(setup.write(file, text, Readers::kAll));
    if (setup.has_services())
      P2P_TRY(setup.start(service, !text.empty()));
    else
      commands.push_back(absl::StrCat("p2p ", service, " --config ", shell_word(file.string())));
  }
  const std::string socket = host.agent.first("socket");
  P2P_TRY(setup.finish(socket.empty() ? "/run/p2p/agent.sock" : socket));

  P2P_ASSIGN(const auto trackers, parse_trackers(host.agent.get("tracker")));
  const auto first_operator = id_of_hex<ContentId>(host.agent.first("operators"));
  const Link link{first_operator.value_or(ContentId()),
                  trackers,
                  {},
                  host.keys.empty() ? cluster.key : host.keys[0]};
  const std::string invite = absl::StrReplaceAll(link.to_string(), {{"p2p://", kInviteScheme}});
  if (options.json) {
    nlohmann::json json = {{"folder", setup.folder()}, {"commands", commands}};
    if (options.with_tracker) json["invite"] = invite;
    print_json(json);
    return {};
  }
  const char* const what = options.with_tracker ? "a tracker and an agent" : "an agent";
  tell(absl::StrCat("set up ", what, " in ", setup.folder().string(),
                    commands.empty() ? ", which systemd runs" : "; start or restart by:"));
  for (const std::string& command : commands) tell("  " + command);
  if (!options.with_tracker) return {};
  tell(options.invite.empty()
           ? "run this on each other host, and keep it secret, since it has the cluster key:"
           : "run this on each other host, so that it also uses this tracker:");
  print("p2p join '" + invite + "'\n");
  return {};
}

Result<int> init_cluster(const JoinOptions& given) {
  JoinOptions options = given;
  options.with_tracker = true;
  P2P_ASSIGN(HostFiles host, read_host_files());
  const std::filesystem::path operator_key = host.setup.folder() / kOperatorKeyName;
  P2P_ASSIGN(const bool has_operator_key, path_exists(operator_key));
  Cluster cluster{host.keys.empty() ? Secret::random() : host.keys[0],
                  host.tracker.get("operators")};
  // The operator's key is written first, so it tells an interrupted run from another cluster.
  if (!host.keys.empty() && !has_operator_key && cluster.operators.empty())
    return Error{ErrorCode::kExists,
                 absl::StrCat("this host is in a cluster already, by ", host.key_file.string(),
                              "; nothing was changed. `p2p init` prints the invite on a host whose "
                              "tracker.toml has `operators`")};
  if (host.agent.get("tracker").empty() || !options.advertised.empty()) {
    P2P_ASSIGN(cluster.trackers.emplace_back(), own_tracker(options, host));
  }
  if (cluster.operators.empty()) {
    if (!has_operator_key) {
      P2P_TRY(host.setup.prepare());
      P2P_TRY(release::PublisherKey::make(operator_key, ""));
      P2P_TRY(host.setup.share(operator_key, HostSetup::Readers::kCaller));
      net::log_info(
          "made the operator's key " + operator_key.string() +
          "; back it up. The .root file beside it is needed only if that key also publishes names");
    }
    P2P_ASSIGN(const auto key, release::PublisherKey::read(operator_key));
    cluster.operators = {key.operator_id().hex()};
  } else if (!has_operator_key) {
    net::log_warn("this host has no " + operator_key.string() +
                  ", so an operator's commands need --operator-key here");
  }
  P2P_TRY(set_up_host(options, host, cluster));
  return kOk;
}

Result<Link> read_invite(const std::string& argument) {
  std::string text = argument;
  if (argument == "-") {
    text.clear();
    for (bool has_more = true; has_more && text.find('#') == std::string::npos;) {
      P2P_ASSIGN(has_more, append_stdin_line(text, kMaxInviteBytes));
    }
  }
  const std::size_t start = text.find(kInviteScheme);
  const auto link =
      start == std::string::npos
          ? Error{}
          : parse_pasted_link(absl::StrReplaceAll(text.substr(start), {{kInviteScheme, "p2p://"}}));
  if (link && link->secret && !link->trackers.empty()) return link;
  return Error{ErrorCode::kMalformed,
               "this is not a whole invite; `p2p init` on the first host prints it again"};
}

Error explain_refused_join(const doctor::Contact& tracker) {
  using enum doctor::Contact::Outcome;
  const std::string port = tracker.address.substr(tracker.address.rfind(':') + 1);
  const std::string name = "the tracker " + tracker.address;
  if (tracker.outcome == kWrongKey || tracker.outcome == kOpenCluster)
    return {ErrorCode::kRefused,
            name + " does not accept the invite's key; `p2p init` there prints the current invite"};
  return {ErrorCode::kUnreachable,
          absl::StrCat("cannot reach ", name, ": ", tracker.detail,
                       ". Check that it runs, and that TCP port ", port, " is open there")};
}

// Returns the operators that the trackers have now, which may have changed since the invite.
Result<std::vector<std::string>> check_cluster(const Link& invite, const HostFiles& host) {
  doctor::NetworkSetup network{.trackers = invite.trackers, .timeout = kJoinTimeout};
  P2P_ASSIGN(network.keys, Keyring::of({*invite.secret}));
  const std::string listen = host.agent.first("listen");
  P2P_ASSIGN(network.listen,
             parse_listen(listen.empty() ? absl::StrCat(":", kUsualAgentPort) : listen));
  auto loop = std::make_unique<net::SteppedLoop>();
  P2P_ASSIGN(const doctor::NetworkFacts facts, doctor::probe_network(*loop, network));
  loop.reset();
  const auto working = std::ranges::find_if(facts.trackers, &doctor::Contact::is_ok);
  if (working == facts.trackers.end()) return explain_refused_join(facts.trackers.front());
  for (const doctor::Contact& tracker : facts.trackers)
    if (!tracker.is_ok()) net::log_warn(explain_refused_join(tracker).message);
  if (const auto& back = working->connect_back; back && !back->reached)
    net::log_warn(absl::StrCat("the cluster cannot connect to this host at ",
                               back->dialled.to_string(), "; open TCP port ", back->dialled.port,
                               " here, or this host serves only those that it can reach"));

  P2P_ASSIGN(const auto folder, TemporaryFolder::make("join"));
  NetworkOptions asking{.cluster_key = folder->path() / kClusterKeyName,
                        .trackers = {working->address}};
  P2P_TRY(write_private_file(asking.cluster_key, invite.secret->reveal(), Replace::kNo));
  P2P_ASSIGN(const agent::ClusterListing listing, read_hosts({}, asking, std::nullopt));
  if (listing.cluster.operators.empty()) return std::vector{invite.content.hex()};
  return listing.cluster.operators;
}

Result<int> join_cluster(const JoinOptions& options) {
  P2P_ASSIGN(const Link invite, read_invite(options.invite));
  P2P_ASSIGN(HostFiles host, read_host_files());
  if (!host.keys.empty() && !host.keys.find(key_hint_of(*invite.secret)))
    return in_other_cluster(host.key_file);
  Cluster cluster{*invite.secret, {}, invite.trackers};
  P2P_ASSIGN(cluster.operators, check_cluster(invite, host));
  if (options.with_tracker) {
    P2P_ASSIGN(const HostPort own, own_tracker(options, host));
    add_addresses(cluster.trackers, {own});
  }
  P2P_TRY(set_up_host(options, host, cluster));
  return kOk;
}

void add_join_options(CommandSpec& command, JoinOptions& options) {
  command.add_option("--advertise HOST", options.advertised,
                     "The name or address at which other hosts reach this host's tracker; its main "
                     "address by default");
  add_json_flag(command, options.json);
}

}  // namespace

void add_init(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "init", init_cluster,
                  "Make a secure cluster with this host as its first, and print an invite");
  add_join_options(*command, *options);
  command->footer("Example:\n  sudo p2p init\n\nRun it again to print the invite again.");
}

void add_join(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "join", join_cluster, "Add this host to the cluster of an invite");
  command->add_option("INVITE", options->invite, "From `p2p init`, or - to read it from stdin")
      ->required();
  command->add_flag("--with-tracker", options->with_tracker,
                    "Also run a tracker here, for failover, and print an invite that names it");
  add_join_options(*command, *options);
  command->footer("Example:\n  sudo p2p join 'p2p-invite://...'\n  sudo p2p join - <invite.txt");
}

}  // namespace p2p::cli
