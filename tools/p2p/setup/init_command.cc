// p2p init and p2p join: set up a host of a closed cluster that has operators.
#include <unistd.h>

#include <algorithm>
#include <ctime>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/hex_id.h"
#include "base/shell_word.h"
#include "base/units.h"
#include "content/invite.h"
#include "crypto/invite_key.h"
#include "doctor/network_probes.h"
#include "net/log.h"
#include "net/sockets/address.h"
#include "net/sockets/invite_trade.h"
#include "net/sockets/plain_tcp.h"
#include "node/node.h"
#include "node/own_address.h"
#include "os/disk_space.h"
#include "os/key_file.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "os/temp_folder.h"
#include "release/publisher_key.h"
#include "tools/p2p/host_setup.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/parser/service_config.h"
#include "tools/p2p/replicas/replica_call.h"
#include "tools/p2p/service_store.h"
#include "tools/p2p/setup/store_setup.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/table_text.h"

namespace p2p::cli {
namespace {

// This file tells which of the agent's trackers is the host's own.
constexpr const char* kTrackerAddressName = "tracker-address";
constexpr const char* kUsualTrackerListen = ":7000";
constexpr Duration kJoinTimeout = std::chrono::seconds(5);
constexpr Duration kDefaultInviteLifetime = std::chrono::hours(24);
constexpr std::size_t kMaxInviteBytes = 2 * kMaxLinkBytes;
constexpr const char* kAdvertiseAdvice =
    ". If this host knows it by another address, run `p2p init --advertise HOST` there for a new "
    "invite";

struct JoinOptions {
  std::string invite, advertised, store;
  bool with_tracker = false, json = false;
  double lifetime_seconds = 0;  // of the invite; 0: for ever
};

// The configuration and keys that this host has already.
struct HostFiles {
  HostSetup setup;
  ServiceConfig agent, tracker;
  std::filesystem::path key_file;
  Keyring keys;  // empty if there is no such file
};

Error in_other_cluster(const std::filesystem::path& file) {
  return exists_error("this host is set up for another cluster, or with a newer key, by ",
                      file.string(),
                      "; nothing was changed. To leave that cluster, stop its services, and move "
                      "that folder and the agent's store away");
}

Result<HostFiles> read_host_files(const JoinOptions& options) {
  P2P_ASSIGN(HostSetup setup, HostSetup::find());
  P2P_TRY(setup.check_unit());
  if (const auto folder = joined_folder(); folder && *folder != setup.folder())
    return exists_error("p2p is set up in ", folder->string(), "; run this ",
                        setup.has_services() ? "after you have moved that away" : "with sudo");
  P2P_ASSIGN(ServiceConfig agent, read_service_config(setup.folder(), "agent"));
  P2P_ASSIGN(ServiceConfig tracker, read_service_config(setup.folder(), "tracker"));
  std::filesystem::path key_file = agent.first("cluster-key");
  if (key_file.empty()) key_file = tracker.first("cluster-key");
  if (key_file.empty()) key_file = setup.folder() / kClusterKeyName;
  P2P_ASSIGN(const bool has_key, path_exists(key_file));
  P2P_ASSIGN(Keyring keys, read_cluster_keys(has_key ? key_file.string() : ""));
  for (const char* name : {"tracker", "gossip", "join"})
    if (!has_key && !agent.get(name).empty()) return in_other_cluster(setup.config_of("agent"));
  P2P_TRY(choose_store(setup, agent, options.store));
  return HostFiles{setup, agent, tracker, key_file, keys};
}

Result<Endpoint> tracker_listener(const HostFiles& host) {
  const std::string configured = host.tracker.first("listen");
  return parse_listen(configured.empty() ? kUsualTrackerListen : configured);
}

Result<HostPort> own_tracker(const JoinOptions& options, const HostFiles& host) {
  P2P_ASSIGN(const Endpoint listen, tracker_listener(host));
  if (options.advertised.empty()) {
    const IpAddress address = listen.address.is_any() ? net::main_address() : listen.address;
    return HostPort{address.to_string(), listen.port};
  }
  P2P_ASSIGN(const auto given, parse_advertised({options.advertised}));
  if (const auto address = IpAddress::parse(given.front().host); address && address->is_any())
    return usage_error("--advertise needs an address that other hosts can reach");
  return HostPort{given.front().host, given.front().port != 0 ? given.front().port : listen.port};
}

// For Invite::alternatives. A tracker that is listed by a name has none.
Result<std::vector<HostPort>> own_alternatives(const HostFiles& host,
                                               const std::vector<HostPort>& trackers) {
  P2P_ASSIGN(const Endpoint listen, tracker_listener(host));
  const std::vector<HostPort> own = node::own_addresses({}, listen);
  const auto listed = std::ranges::find_first_of(trackers, own);
  if (listed == trackers.end() || own.size() == 1) return std::vector<HostPort>();

  std::vector<HostPort> addresses = {*listed};
  add_addresses(addresses, own);
  return addresses;
}

// Half of the free disk, or of a smaller store.
std::string default_replica_space(const HostFiles& host) {
  const auto most = parse_size(host.agent.first("max-size"));
  const DiskSpace disk =
      disk_space_at(place_of_store(host.setup, host.agent)).value_or(DiskSpace());
  const std::uint64_t bytes = std::min(disk.free_bytes, most && *most > 0 ? *most : UINT64_MAX) / 2;
  return bytes >= 10 * kGiB ? absl::StrCat(bytes / kGiB, "GiB") : absl::StrCat(bytes / kMiB, "MiB");
}

// The cluster, as this host is to have it.
struct Cluster {
  Secret key;
  std::vector<std::string> operators;
  std::vector<HostPort> trackers;
  std::optional<HostPort> own_tracker = std::nullopt;  // if it is new
  std::optional<Secret> expiring_key = std::nullopt;   // of the invite by which this host joins
};

Status replace_own_tracker(HostFiles& host, const HostPort& own) {
  P2P_ASSIGN(auto before,
             read_state_file(host.setup.folder() / kTrackerAddressName, kMaxLinkBytes));
  // Version 0.4.0 has no such file. Its first host has its own address first.
  if (!before && !host.tracker.get("operators").empty() &&
      (host.agent.get("tracker").size() == 1 ||
       may_exist(host.setup.folder() / kOperatorKeyName += ".root")))
    before = host.agent.first("tracker");
  ServiceConfig::Values listed = host.agent.get("tracker");
  if (before) std::ranges::replace(listed, *before, own.to_string());
  const Status set = host.agent.set_list("tracker", listed);
  return set ? set : set.error().prefixed(host.setup.config_of("agent").string() + ": ");
}

Status complete_config(ServiceConfig& config, bool is_agent, const HostFiles& host,
                       const Cluster& cluster) {
  const ServiceConfig::Values operators = config.get("operators");
  if (operators.empty()) P2P_TRY(config.set_list("operators", cluster.operators));
  if (!operators.empty() && !std::ranges::is_permutation(operators, cluster.operators))
    net::log_warn(host.setup.config_of(is_agent ? "agent" : "tracker").string(),
                  " has other `operators` than the cluster, whose list is: ",
                  absl::StrJoin(cluster.operators, ", "));
  P2P_TRY(config.set_default("cluster-key", host.key_file));
  if (!is_agent) return config.set_default("listen", kUsualTrackerListen);
  P2P_TRY(config.set_default("replica-space", default_replica_space(host)));
  ServiceConfig::Values listed = config.get("tracker");
  P2P_ASSIGN(const auto known, parse_trackers(listed));
  for (const HostPort& tracker : cluster.trackers)
    if (std::ranges::count(known, tracker) == 0) listed.push_back(tracker.to_string());
  return config.set_list("tracker", listed);
}

// Prints the invite, if this host has a tracker.
Status set_up_host(const JoinOptions& options, HostFiles& host, const Cluster& cluster) {
  using Readers = HostSetup::Readers;
  HostSetup& setup = host.setup;
  std::vector<std::pair<std::string, std::string>> services;  // with their new text, if any
  for (const std::string service : {"tracker", "agent"}) {
    if (service == "tracker" && !options.with_tracker) continue;
    ServiceConfig& config = service == "agent" ? host.agent : host.tracker;
    if (const Status done = complete_config(config, service == "agent", host, cluster); !done)
      return done.error().prefixed(setup.config_of(service).string() + ": ");
    services.emplace_back(service, config.is_changed() ? config.text() : "");
  }
  P2P_TRY(setup.prepare());
  P2P_ASSIGN(const bool has_new_store, prepare_store(setup, host.agent));
  if (host.keys.empty())
    P2P_TRY(setup.write(host.key_file, cluster.key.reveal() + "\n", Readers::kServices));
  std::vector<std::string> commands;
  for (const auto& [service, text] : services) {
    const std::filesystem::path file = setup.config_of(service);
    if (!text.empty()) P2P_TRY(setup.write(file, text, Readers::kAll));
    if (setup.has_services())
      P2P_TRY(setup.start(service, !text.empty() || (service == "agent" && has_new_store)));
    else
      commands.push_back(absl::StrCat("p2p ", service, " --config ", shell_word(file.string())));
  }
  if (const auto& own = cluster.own_tracker)
    P2P_TRY(setup.write(setup.folder() / kTrackerAddressName, own->to_string(), Readers::kAll));
  const std::string socket = host.agent.first("socket");
  P2P_TRY(setup.finish(socket.empty() ? "/run/p2p/agent.sock" : socket));
  if (host.agent.get("store").empty())
    if (const auto advice = larger_disk_advice(place_of_store(setup, host.agent))) tell(*advice);

  P2P_ASSIGN(const auto trackers, parse_trackers(host.agent.get("tracker")));
  const bool expires = cluster.expiring_key || options.lifetime_seconds > 0;
  const auto first_operator =
      id_of_hex<ContentId>((expires ? host.tracker : host.agent).first("operators"));
  Invite invite{first_operator.value_or(ContentId()), trackers,
                cluster.expiring_key.value_or(host.keys.empty() ? cluster.key : host.keys[0]),
                expires};
  if (options.with_tracker) P2P_SET(invite.alternatives, own_alternatives(host, trackers));
  if (options.lifetime_seconds > 0)
    invite.expire_at(std::time(nullptr) + 1 + static_cast<std::int64_t>(options.lifetime_seconds));
  if (options.with_tracker && expires && invite_expiry(invite.key) <= std::time(nullptr))
    net::log_warn("the invite has expired for new hosts; `p2p init` prints a new one");
  if (options.json) {
    nlohmann::json json = {{"folder", setup.folder()}, {"commands", commands}};
    if (options.with_tracker) json["invite"] = invite.to_string();
    print_json(json);
    return {};
  }
  const char* const what = options.with_tracker ? "a tracker and an agent" : "an agent";
  tell(absl::StrCat("set up ", what, " in ", setup.folder().string(),
                    commands.empty() ? ", which systemd runs" : "; start or restart by:"));
  for (const std::string& command : commands) tell("  " + command);
  if (!options.with_tracker) return {};
  tell(expires ? "run the next command on each other host, and give it the secret invite below, "
                 "which expires at " +
                     date_text(invite_expiry(invite.key)) + ":"
               : "run this on each other host, and keep it secret:");
  // Scripts split the printed command into words, so only a terminal gets another.
  const bool shows_sudo = setup.has_services() && isatty(STDOUT_FILENO) != 0;
  if (setup.has_services() && !shows_sudo) tell("(as root, by `sudo p2p join`)");
  const std::string join = shows_sudo ? "sudo p2p join" : "p2p join";
  print(join, expires ? "\n" + invite.to_string() : " '" + invite.to_string() + "'", "\n");
  return {};
}

Result<Invite> read_invite(const std::string& argument) {
  if (!argument.empty() && argument != "-") return Invite::parse(argument);
  std::string text;
  for (bool has_more = true; has_more && text.find('#') == std::string::npos;) {
    if (isatty(STDIN_FILENO) != 0) tell("paste the invite of `p2p init`, and press Enter:");
    P2P_ASSIGN(has_more, append_stdin_line(text, kMaxInviteBytes));
  }
  if (text.empty() && argument.empty())
    return usage_error("INVITE is required, as an argument or on stdin");
  return Invite::parse(text);
}

bool accepts_connections(const HostPort& address) {
  const auto endpoint = Endpoint::parse(address.to_string());
  return endpoint && net::connect_tcp(*endpoint, kJoinTimeout);
}

// Keeps the tracker's address that this host has already, or else the first that works.
void choose_alternative(Invite& invite, const std::vector<HostPort>& known) {
  const std::vector<HostPort>& addresses = invite.alternatives;
  auto chosen = std::ranges::find_first_of(addresses, known);
  if (chosen == addresses.end()) chosen = std::ranges::find_if(addresses, accepts_connections);
  if (chosen != addresses.end()) std::ranges::replace(invite.trackers, addresses.front(), *chosen);
}

// A host of the cluster needs no tracker for it, so it can repeat `join` after the invite's expiry.
Result<Secret> cluster_key_of(const Invite& invite, const HostFiles& host) {
  for (const Secret& key : host.keys.secrets())
    if (invite.is_for(key)) return key;
  if (!host.keys.empty()) return in_other_cluster(host.key_file);
  if (!invite.expires) return invite.key;
  Error why{};
  for (const HostPort& tracker : invite.trackers) {
    auto key = net::trade_invite(tracker, invite.key, kJoinTimeout);
    if (key) return key;
    if (why.code != ErrorCode::kRefused) why = key.error();
  }
  if (why.code == ErrorCode::kRefused) why.message += "; `p2p init` prints a new invite";
  if (why.code == ErrorCode::kUnreachable) why.message += kAdvertiseAdvice;
  return why;
}

Error explain_refused_join(const doctor::Contact& tracker) {
  using enum doctor::Contact::Outcome;
  const std::string port = tracker.address.substr(tracker.address.rfind(':') + 1);
  const std::string name = "the tracker " + tracker.address;
  if (tracker.outcome == kWrongKey || tracker.outcome == kOpenCluster)
    return refused_error(
        name + " does not accept the invite's key; `p2p init` there prints the current invite");
  return unreachable_error("cannot reach ", name, ": ", tracker.detail,
                           ". Check that it runs, and that TCP port ", port, " is open there",
                           kAdvertiseAdvice);
}

Result<std::vector<doctor::Contact>> contact_trackers(const Cluster& cluster,
                                                      const HostFiles& host) {
  doctor::NetworkSetup network{.trackers = cluster.trackers, .timeout = kJoinTimeout};
  P2P_ASSIGN(network.keys, Keyring::of({cluster.key}));
  const std::string listen = host.agent.first("listen");
  P2P_ASSIGN(network.listen,
             parse_listen(listen.empty() ? absl::StrCat(":", kUsualAgentPort) : listen));
  net::SteppedLoop loop;
  P2P_ASSIGN(doctor::NetworkFacts facts, doctor::probe_network(loop, network));
  return std::move(facts.trackers);
}

// An invite from another network may name a known tracker by another IP address. With both, the
// agent's two sessions there would displace each other.
Status drop_known_trackers(Cluster& cluster, const HostFiles& host,
                           const std::vector<HostPort>& known,
                           const std::vector<doctor::Contact>& invited) {
  Cluster others{cluster.key, {}, known};
  for (const HostPort& tracker : cluster.trackers) std::erase(others.trackers, tracker);
  if (others.trackers.empty()) return {};

  P2P_ASSIGN(const auto contacts, contact_trackers(others, host));
  std::erase_if(cluster.trackers, [&](const HostPort& tracker) {
    const auto contact = std::ranges::find(invited, tracker.to_string(), &doctor::Contact::address);
    if (contact == invited.end() || !contact->is_ok()) return false;
    return IpAddress::parse(tracker.host) &&
           std::ranges::count(contacts, contact->peer, &doctor::Contact::peer) > 0;
  });
  return {};
}

// Whether this host is in a cluster that has lost these trackers. A tracker that refuses the key
// may have shut this host out.
bool is_survivor(const HostFiles& host, const std::vector<doctor::Contact>& trackers) {
  if (host.keys.empty() || host.agent.get("operators").empty() || trackers.empty()) return false;
  for (const doctor::Contact& tracker : trackers)
    if (tracker.is_ok() || explain_refused_join(tracker).code == ErrorCode::kRefused) return false;
  net::log_warn("no tracker of the cluster responds; adding one with the same key and operators");
  return true;
}

// Returns the operators that the trackers have now, which may have changed since the invite.
Result<std::vector<std::string>> check_cluster(const Invite& invite, const Secret& key,
                                               const std::vector<doctor::Contact>& trackers) {
  const auto working = std::ranges::find_if(trackers, &doctor::Contact::is_ok);
  if (working == trackers.end()) return explain_refused_join(trackers.front());
  for (const doctor::Contact& tracker : trackers)
    if (!tracker.is_ok()) net::log_warn(explain_refused_join(tracker).message);
  if (const auto& back = working->connect_back; back && !back->reached)
    net::log_warn("the cluster cannot connect to this host at ", back->dialled.to_string(),
                  "; open TCP port ", back->dialled.port,
                  " here, or this host serves only those that it can reach");

  P2P_ASSIGN(const auto folder, TemporaryFolder::make("join"));
  NetworkOptions asking{.cluster_key = folder->path() / kClusterKeyName,
                        .trackers = {working->address}};
  P2P_TRY(write_private_file(asking.cluster_key, key.reveal(), Replace::kNo));
  P2P_ASSIGN(const agent::ClusterListing listing, read_hosts({}, asking, std::nullopt));
  const std::vector<std::string>& operators = listing.cluster.operators;
  if (invite.expires && std::ranges::count(operators, invite.operator_id.hex()) == 0)
    return refused_error(
        "the tracker ", working->address, " lacks the invite's operator ",
        invite.operator_id.short_hex(),
        "; if its `operators` were changed on purpose, restart it, and make a new invite");
  return operators.empty() ? std::vector{invite.operator_id.hex()} : operators;
}

Result<int> init_cluster(const JoinOptions& given) {
  JoinOptions options = given;
  options.with_tracker = true;
  P2P_ASSIGN(HostFiles host, read_host_files(options));
  const std::filesystem::path operator_key = host.setup.folder() / kOperatorKeyName;
  P2P_ASSIGN(const bool has_operator_key, path_exists(operator_key));
  Cluster cluster{host.keys.empty() ? Secret::random() : host.keys[0],
                  host.tracker.get("operators")};
  bool needs_address = host.agent.get("tracker").empty() || !options.advertised.empty();
  // The operator's key is written first, so it tells an interrupted run from another cluster.
  if (!host.keys.empty() && cluster.operators.empty() &&
      (!has_operator_key || !host.agent.get("operators").empty())) {
    P2P_ASSIGN(cluster.trackers, parse_trackers(host.agent.get("tracker")));
    P2P_ASSIGN(const auto trackers, contact_trackers(cluster, host));
    if (!has_operator_key && !is_survivor(host, trackers))
      return exists_error("this host is in a cluster already, by ", host.key_file.string(),
                          "; nothing was changed. `p2p init` prints the invite on a host whose "
                          "tracker.toml has `operators`");
    cluster.operators = host.agent.get("operators");
    needs_address = true;
  }
  if (needs_address) {
    P2P_ASSIGN(cluster.own_tracker, own_tracker(options, host));
    cluster.trackers = {*cluster.own_tracker};
    P2P_TRY(replace_own_tracker(host, *cluster.own_tracker));
  } else if (const auto own =
                 read_whole_file(host.setup.folder() / kTrackerAddressName, kMaxLinkBytes)) {
    // Another host may share this folder.
    if (const auto at = Endpoint::parse(*own);
        at && !at->address.is_loopback() && net::source_address(*at) != at->address)
      net::log_warn("the tracker's address " + *own +
                    " is not this host's; if the tracker is to run here, pass --advertise HOST");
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

Result<int> join_cluster(const JoinOptions& options) {
  P2P_ASSIGN(Invite invite, read_invite(options.invite));
  P2P_ASSIGN(HostFiles host, read_host_files(options));
  P2P_ASSIGN(const auto known, parse_trackers(host.agent.get("tracker")));
  choose_alternative(invite, known);

  Cluster cluster{{}, host.agent.get("operators"), invite.trackers};
  P2P_ASSIGN(cluster.key, cluster_key_of(invite, host));
  if (invite.expires) cluster.expiring_key = invite.key;
  P2P_ASSIGN(const auto trackers, contact_trackers(cluster, host));
  if (!options.with_tracker || !is_survivor(host, trackers))
    P2P_SET(cluster.operators, check_cluster(invite, cluster.key, trackers));
  P2P_TRY(drop_known_trackers(cluster, host, known, trackers));

  if (options.with_tracker) {
    P2P_ASSIGN(cluster.own_tracker, own_tracker(options, host));
    add_addresses(cluster.trackers, {*cluster.own_tracker});
  }
  P2P_TRY(set_up_host(options, host, cluster));
  return kOk;
}

std::string read_invite_lifetime(std::string& text) {
  if (text != "never") return seconds_from(1)(text);
  text = "0";
  return "";
}

void add_join_options(CommandSpec& command, JoinOptions& options) {
  add_option(command, "--advertise HOST", options.advertised,
             "The name or address at which other hosts reach this host's tracker; by default "
             "its address in each network");
  add_option(command, "--store FOLDER", options.store,
             "A new or empty folder for the agent's store, as on a large disk");
  add_json_flag(command, options.json);
}

}  // namespace

void add_init(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "init", init_cluster,
                  "Make a secure cluster with this host as its first, and print an invite");
  add_join_options(*command, *options);
  options->lifetime_seconds = to_seconds(kDefaultInviteLifetime);
  add_option(*command, "--for", options->lifetime_seconds,
             "The invite expires after this time, like 1h; 24h by default. With `never` it holds "
             "the cluster key itself")
      ->time(read_invite_lifetime);
  command->footer(
      "Example:\n  sudo p2p init\n\nRun it again for another invite. If the cluster's "
      "trackers are lost, it sets one up on this host.");
}

void add_join(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "join", join_cluster, "Add this host to the cluster of an invite");
  add_option(
      *command, "INVITE", options->invite,
      "From `p2p init`; by default, or with -, it is read from stdin, where `ps` cannot see it");
  add_option(*command, "--with-tracker", options->with_tracker,
             "Also run a tracker here, for failover, and print an invite that names it");
  add_join_options(*command, *options);
  command->footer("Example:\n  sudo p2p join\n  sudo p2p join <invite.txt");
}

}  // namespace p2p::cli
