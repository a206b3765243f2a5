// p2p agent: the daemon that keeps a host's contents.
#include "tools/p2p/services/agent_command.h"

#include <unistd.h>

#include <csignal>
#include <memory>
#include <nlohmann/json.hpp>

#include "absl/strings/str_cat.h"
#include "agent/control.h"
#include "agent/default_store.h"
#include "agent/fetch_service.h"
#include "agent/grant_service.h"
#include "agent/http.h"
#include "agent/private_service.h"
#include "agent/queries.h"
#include "agent/socket_path.h"
#include "agent/store_service.h"
#include "base/counted.h"
#include "base/exit_code.h"
#include "base/json.h"
#include "base/units.h"
#include "base/version.h"
#include "doctor/agent_checks.h"
#include "engine/cache/catalog.h"
#include "engine/network.h"
#include "images/mirror.h"
#include "kube/model_folder.h"
#include "net/log.h"
#include "node/node.h"
#include "os/private_file.h"
#include "os/rooted.h"
#include "os/service_notify.h"
#include "release/agent_names.h"
#include "replica/holder_service.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/engine_choice.h"
#include "tools/p2p/host_setup.h"
#include "tools/p2p/limit_options.h"
#include "tools/p2p/operator_keys.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/service_store.h"
#include "tools/p2p/services/images_options.h"
#include "tools/p2p/services/store_mode.h"

namespace p2p::cli {
namespace {

// A smaller store was hardly meant.
constexpr std::uint64_t kLeastLikelyStore = 1024 * 1024;

// A stopping agent serves the peers that still fetch from it for this long.
constexpr Duration kDrainTime = std::chrono::seconds(10);

struct AgentDaemonOptions : NetworkOptions {
  std::string store, socket, max_size, http, metrics, grants;
  std::string min_free = engine::kDefaultMinFree, min_size = "0", critical_free = "0";
  std::vector<std::string> http_hosts, operators, uniform_access;
  bool stores_changes = false;
  bool refuses_legacy_grants = false;
  double max_idle_seconds = 0, scrub_seconds = engine::kDefaultScrubSeconds;
  std::string replica_space;
  double replica_grace_seconds = to_seconds(replica::kDefaultGrace);
  ImagesOptions images;
};

Result<engine::CacheLimits> policy_of(const AgentDaemonOptions& options) {
  engine::CacheLimits policy{
      .max_idle_seconds = static_cast<std::int64_t>(options.max_idle_seconds),
      .scrub_seconds = static_cast<std::int64_t>(options.scrub_seconds)};
  P2P_ASSIGN(policy.min_free, engine::DiskReserve::parse(options.min_free));
  policy.min_free.is_default = origin_of("--min-free").empty();
  P2P_ASSIGN(policy.min_size, engine::DiskReserve::parse(options.min_size, "--min-size"));
  P2P_ASSIGN(policy.critical_free,
             engine::DiskReserve::parse(options.critical_free, "--critical-free"));
  if (options.max_size.empty()) return policy;
  auto bytes = parse_size(options.max_size);
  if (!bytes) return usage_error("--max-size: " + bytes.error().message);
  policy.max_bytes = *bytes;
  if (is_bare_number(options.max_size) && *bytes != 0 && *bytes < kLeastLikelyStore)
    net::log_warn(with_origin(absl::StrCat("--max-size: ", options.max_size, " means ", *bytes,
                                           " bytes; did you mean ", options.max_size, "GiB?")));
  return policy;
}

// Without an `agent`, only the sizes are checked.
Result<std::uint64_t> replica_space_of(const AgentDaemonOptions& options,
                                       const engine::LocalEngine* agent,
                                       const engine::CacheLimits& limits) {
  if (options.replica_space.empty()) return 0;
  const auto bytes = parse_size(options.replica_space);
  if (!bytes) return usage_error("--replica-space: " + bytes.error().message);
  if (is_bare_number(options.replica_space) && *bytes != 0 && *bytes < kLeastLikelyStore)
    net::log_warn(
        with_origin(absl::StrCat("--replica-space is only ", *bytes, " bytes; did you mean ",
                                 options.replica_space, "GiB?")));
  if (agent != nullptr && *bytes > 0) P2P_TRY(replica::check_can_hold(*agent));
  if (limits.max_bytes != 0 && *bytes > limits.max_bytes)
    return usage_error("--replica-space is ", format_bytes(*bytes),
                       ", but --max-size limits the store, replicas included, to ",
                       format_bytes(limits.max_bytes));
  return *bytes;
}

// The values are not quoted, since a URL of Azure may have a SAS.
Result<std::vector<origin::BucketUrl>> uniform_prefixes_of(const AgentDaemonOptions& options) {
  std::vector<origin::BucketUrl> prefixes;
  for (const std::string& text : options.uniform_access) {
    const auto url =
        origin::scheme_traits(text).is_object_store ? origin::parse_bucket_url(text) : Error{};
    const bool has_pattern_or_query = text.find_first_of("*?") != text.npos;
    if (!url || !url->is_prefix() || has_pattern_or_query)
      return usage_error(
          "--uniform-access takes a bucket, or a prefix that ends in '/', like s3://bucket/data/, "
          "without a wildcard or a SAS");
    prefixes.push_back(*url);
  }
  return prefixes;
}

std::string read_grace_time(std::string& text) {
  if (const auto seconds = parse_seconds(text);
      seconds && *seconds > to_seconds(replica::kMaxGrace))
    return "the maximum is 30d";
  return seconds_from(to_seconds(replica::kMinGrace))(text);
}

// Of how long a content may stay unused. Without a unit somebody may mean days.
std::string read_idle_time(std::string& text) {
  const auto seconds = parse_seconds(text);
  if (!seconds) return seconds.error().message;
  if (is_bare_number(text) && *seconds != 0)
    return absl::StrCat(text, " needs a unit; write ", text, "d for days, or ", text, "h, ", text,
                        "min");
  text = std::to_string(static_cast<std::int64_t>(*seconds));
  return "";
}

Result<std::filesystem::path> store_of(const AgentDaemonOptions& options, Fd& claim) {
  if (!options.store.empty()) {
    // Commands that run in other folders are told of paths in it.
    std::error_code failure;
    auto store = std::filesystem::absolute(options.store, failure);
    if (failure) return system_error("find", options.store, failure.value());
    return store;
  }
  if (const char* folder = std::getenv("STATE_DIRECTORY"); folder && *folder == '/')
    return std::filesystem::path(folder) / "store";
  auto store = agent::claim_default_store(claim);
  if (store) return store;
  return store.error().reworded(store.error().message + "; choose a folder with --store");
}

Status make_parent_folders(const std::filesystem::path& path) {
  const std::filesystem::path parent =
      (path.has_filename() ? path : path.parent_path()).parent_path();
  if (std::error_code ignored;
      !parent.has_relative_path() || std::filesystem::exists(parent, ignored))
    return {};
  P2P_TRY(make_parent_folders(parent));
  return make_folder(parent, 0755);
}

// Tells the store's failures from the engine's others.
Status try_store(const std::filesystem::path& store, const AgentDaemonOptions& options) {
  P2P_TRY(check_may_close(
      store, {origins().config_file, options.cluster_key, "/proc/self/fd/1", "/proc/self/fd/2"}));
  P2P_TRY(make_parent_folders(store));
  P2P_TRY(engine::Catalog::open(store));
  return {};
}

// Of the command line and its file, as they were read last.
std::shared_ptr<AgentDaemonOptions> last_parsed;

std::string store_limits_text(const engine::CacheLimits& limits) {
  return absl::StrCat("store limits: max-size ",
                      limits.max_bytes == 0 ? "none" : format_bytes(limits.max_bytes),
                      ", max-idle ",
                      limits.max_idle_seconds == 0
                          ? "none"
                          : format_duration(std::chrono::seconds(limits.max_idle_seconds)));
}

// The settings that take a restart, by name.
nlohmann::json fixed_settings(const AgentDaemonOptions& options) {
  return {{"store", options.store},
          {"socket", options.socket},
          {"listen", options.listen},
          {"cluster-key", options.cluster_key},
          {"zone", options.zone},
          {"tracker", options.trackers},
          {"advertise", options.advertised},
          {"http", options.http},
          {"metrics", options.metrics},
          {"grants", options.grants},
          {"no-legacy-grants", options.refuses_legacy_grants},
          {"images", options.images.listen},
          {"registry", options.images.registries},
          {"hub", options.images.hub},
          {"no-remembered-tags", options.images.forgets_tags},
          {"serve-private", options.images.private_registries},
          {"uniform-access", options.uniform_access},
          {"store-changes", options.stores_changes},
          {"http-host", options.http_hosts},
          {"threads", options.threads},
          {"gossip", options.gossip.gossip},
          {"join", options.gossip.join},
          {"replica-grace", options.replica_grace_seconds},
          {"operators", options.operators},
          {"trust-peers", options.trusts_peers},
          {"origin-connections", options.origin_connections}};
}

// Those that the file decides. Paths are left out, since they may depend on the working directory.
doctor::RestartSettings fixed_settings_of_file(const AgentDaemonOptions& options) {
  doctor::RestartSettings settings;
  const nlohmann::json all = fixed_settings(options);
  for (const auto& setting : all.items()) {
    const std::string& name = setting.key();
    const std::string origin = origin_of("--" + name);
    if (origin.starts_with("--") || name == "store" || name == "socket" || name == "cluster-key")
      continue;
    settings[name] = origin.starts_with("line ") ? json_line(setting.value()) : "";
  }
  return settings;
}

// The engine of an agent, and the services around it.
class AgentDaemon {
 public:
  // The loop and the options must outlive it.
  AgentDaemon(net::Loop& loop, const AgentDaemonOptions& options)
      : loop_(loop), options_(options) {}

  Status start();
  // Applies the limits in the configuration file; the other settings need a restart.
  Status reload();
  // Hands over last copies, serves the peers that still fetch, and then stops the loop.
  void stop();
  std::string summary() const;

 private:
  Status start_replicas(const engine::CacheLimits& limits);
  Status start_http(const HttpAddresses& where);

  net::Loop& loop_;
  const AgentDaemonOptions& options_;
  std::filesystem::path store_, socket_;
  Fd store_claim_;
  // In the order in which they start. Each may use those above it until it is destroyed.
  std::unique_ptr<engine::LocalEngine> engine_;
  std::optional<release::NameService> names_;
  std::optional<images::ImageService> images_;
  std::optional<agent::Control> control_;
  std::optional<replica::AgentReplicas> replicas_;
  std::optional<agent::Revocations> revocations_;
  std::unique_ptr<images::MirrorService> mirror_;
  std::unique_ptr<agent::Http> http_, metrics_;
  std::unique_ptr<agent::Control> grant_port_;
};

Status AgentDaemon::start() {
  P2P_ASSIGN(const HttpAddresses where, parse_http_addresses(options_.http, options_.metrics));
  engine::EngineConfig config{.is_daemon = true};
  P2P_ASSIGN(store_, store_of(options_, store_claim_));
  config.cache = store_;
  P2P_ASSIGN(config.limits, policy_of(options_));
  config.stores_changes = options_.stores_changes;
  P2P_ASSIGN(config.uniform_prefixes, uniform_prefixes_of(options_));
  if (!config.uniform_prefixes.empty() && options_.cluster_key.empty())
    return usage_error("--uniform-access needs --cluster-key");
  if (const Status writable = try_store(store_, options_); !writable)
    return explain_unusable_store(store_, writable.error());
  P2P_TRY(close_store(store_));
  NetworkOptions network = options_;
  if (network.listen.empty()) network.listen = absl::StrCat(":", kUsualAgentPort);
  P2P_ASSIGN(engine_, start_local_engine(loop_, network, {}, config));
  names_.emplace(
      loop_, engine_->network().config().cluster_keys,
      [this] { return engine_->network().link_of({}); }, store_ / release::kPublishedNamesFile);
  engine_->network().on_new_keys([this](const Keyring& keys) { names_->set_keys(keys); });
  images_.emplace(*engine_, options_.images.private_registries);
  agent::Control& control = control_.emplace(loop_);
  images_->serve(control, [this] { return replicas_->tags().known_tags(); });
  P2P_TRY(start_replicas(config.limits));
  agent::serve_fetches(control, *engine_);
  agent::serve_private_transfers(control, *engine_);
  agent::serve_store(control, *engine_);
  revocations_.emplace(*engine_, !options_.grants.empty());
  const agent::GrantPolicy grant_policy{*revocations_, options_.refuses_legacy_grants};
  agent::serve_grant_requests(control, *engine_, grant_policy);
  socket_ = options_.socket.empty() ? agent::prepare_socket_path()
                                    : std::filesystem::path(options_.socket);
  control.serve(agent::NameRequest::kOp, names_->service());
  P2P_TRY(make_parent_folders(socket_));
  P2P_TRY(control.listen(socket_));
  const auto queries =
      agent::query_service(loop_, [this] { return engine_->network().config().cluster_keys; });
  for (const char* op : agent::kQueryOps) control.serve(op, queries);
  P2P_ASSIGN(auto mirror, mirror_config(options_.images));
  if (mirror) {
    mirror->imports = {std::bind_front(&replica::TagResolver::resolve, &replicas_->tags()),
                       std::bind_front(&replica::TagResolver::list, &replicas_->tags())};
    P2P_ASSIGN(mirror_, images::MirrorService::start(loop_, *engine_, *images_, control,
                                                     *std::move(mirror)));
    net::log_info("registry mirror at http://" + mirror_->local().to_string() +
                  "; run `p2p images setup` to point this host's container runtime at it");
  }
  std::error_code ignored;
  doctor::serve_doctor(
      control, *engine_,
      {kProgramVersion, std::filesystem::absolute(origins().config_file, ignored),
       mirror_ ? mirror_->local().to_string() : "", fixed_settings_of_file(options_),
       options_.grants, [grant_policy](const Link& grant) {
         return agent::check_grant(agent::id_of_grant(*grant.secret), grant_policy);
       }});
  P2P_TRY(start_http(where));
  if (!options_.grants.empty()) {
    P2P_ASSIGN(const Endpoint address, parse_place("--grants", options_.grants));
    P2P_ASSIGN(grant_port_, agent::open_grant_port(*engine_, address, grant_policy));
    net::log_info("accepting grants at tcp://" + grant_port_->local().to_string());
  }
  control.serve<agent::StopRequest>([](const auto&, const agent::Tell& tell) {
    tell(nlohmann::json::object());
    std::raise(SIGTERM);
    return nullptr;
  });
  return {};
}

Status AgentDaemon::start_replicas(const engine::CacheLimits& limits) {
  replica::HolderConfig holder;
  holder.on_image = [this](const replica::Request& request) {
    for (const replica::Item& item : request.items)
      if (item.blob)
        images_->remember_part(request.name, &item == &request.items.front(), item.blob->kind,
                               {item.blob->digest, item.bytes, request.resolved});
  };
  P2P_ASSIGN(holder.space, replica_space_of(options_, &*engine_, limits));
  P2P_ASSIGN(holder.operators, operators_of(options_.operators, !options_.cluster_key.empty()));
  holder.grace = from_seconds(options_.replica_grace_seconds);
  replicas_.emplace(*engine_, *control_, std::move(holder));
  return {};
}

Status AgentDaemon::start_http(const HttpAddresses& where) {
  const auto more_metrics = [this](http::MetricsText& text) {
    replicas_->add_metrics(text);
    kube::ModelFolder(store_.parent_path()).add_metrics(text);
    if (mirror_) mirror_->add_metrics(text);
  };
  if (where.all) {
    P2P_ASSIGN(http_, agent::Http::start(loop_, *engine_, *where.all, options_.http_hosts));
    http_->add_metrics(more_metrics);
    net::log_info("contents and metrics at http://" + http_->local().to_string() + "/");
  }
  if (where.metrics) {
    P2P_ASSIGN(metrics_, agent::Http::start(loop_, *engine_, *where.metrics, options_.http_hosts,
                                            agent::Http::Serves::kMetrics));
    metrics_->add_metrics(more_metrics);
    net::log_info("metrics at http://" + metrics_->local().to_string() + "/metrics");
  }
  return {};
}

Status AgentDaemon::reload() {
  P2P_TRY(parse_command_line_again());
  const Origins& from = origins();
  if (from.config_file.empty()) {
    net::log_info("nothing to reload: the agent was started without --config");
    return {};
  }
  P2P_ASSIGN(const engine::CacheLimits policy, policy_of(*last_parsed));
  P2P_ASSIGN(const net::BandwidthLimits rates, parse_limits(last_parsed->limits));
  P2P_ASSIGN(const std::uint64_t replica_space, replica_space_of(*last_parsed, &*engine_, policy));
  replicas_->set_space(replica_space);
  engine_->network().set_limits(rates);
  engine_->set_limits(policy);
  const nlohmann::json wanted = fixed_settings(*last_parsed), in_use = fixed_settings(options_);
  for (const auto& setting : wanted.items())
    if (setting.value() != in_use.at(setting.key()))
      net::log_warn(setting.key() +
                    " has changed in the configuration; restart the agent to apply it");
  for (const std::string& warning : from.warnings) net::log_warn(warning);
  for (const std::string& setting : from.overruled)
    net::log_warn(setting + " is ignored: the command line overrides it");
  net::log_info("rate limits: " + limits_text(rates));
  net::log_info(store_limits_text(policy));
  net::log_info("reloaded the configuration from " + from.config_file);
  return {};
}

void AgentDaemon::stop() {
  names_->on_stopping();
  net::log_info("stopping; waiting for peers that are still downloading from this host");
  replicas_->stop([this, deadline = net::Loop::now() + replica::kStopTimeout] {
    engine_->stop(std::clamp(deadline - net::Loop::now(), Duration::zero(), kDrainTime),
                  [this] { loop_.stop(); });
  });
}

std::string AgentDaemon::summary() const {
  return absl::StrCat(counted(engine_->report().size(), "content", "contents"), " in ",
                      store_.string(), ", listening on ", engine_->network().local().to_string(),
                      " for peers and ", socket_.string(), " for this host");
}

Result<int> run_agent(const AgentDaemonOptions& options) {
  umask(022);  // who may enter the store may read what it holds
  net::Loop loop;
  AgentDaemon daemon(loop, options);
  P2P_TRY(daemon.start());
  loop.on_signal(SIGHUP, [&](int) {
    notify_service(ServiceState::kReloading);
    if (const Status done = daemon.reload(); !done)
      net::log_error("reload failed, keeping the previous configuration: " +
                     with_origin(done.error().message));
    notify_service(ServiceState::kReady);
  });
  on_interrupt(loop, [&] {
    notify_service(ServiceState::kStopping);
    daemon.stop();
  });
  net::log_info("started an agent with " + daemon.summary());
  notify_service(ServiceState::kReady);
  loop.run();
  return kOk;
}

Result<AgentConfig> check_config(const std::string& file) {
  P2P_TRY(parse_command_line({"agent", "--config", file}));
  const AgentDaemonOptions& options = *last_parsed;
  P2P_TRY(parse_http_addresses(options.http, options.metrics));
  P2P_ASSIGN(const engine::CacheLimits limits, policy_of(options));
  P2P_TRY(replica_space_of(options, nullptr, limits));
  P2P_TRY(uniform_prefixes_of(options));
  P2P_TRY(parse_trackers(options.trackers));
  P2P_TRY(parse_join(options.gossip.join, {}));
  P2P_TRY(parse_advertised(options.advertised));
  P2P_TRY(parse_zone(options.zone));
  P2P_TRY(parse_limits(options.limits));
  // The agent's command line may have the --images that the file's registries need.
  if (!options.images.listen.empty()) P2P_TRY(mirror_config(options.images));
  P2P_TRY(parse_listen(options.listen));
  if (!options.gossip.gossip.empty()) P2P_TRY(parse_place("--gossip", options.gossip.gossip));
  AgentConfig config{options, options.store, options.socket};
  config.settings = fixed_settings_of_file(options);
  for (const char* flag :
       {"--tracker", "--gossip", "--join", "--cluster-key", "--store", "--images"})
    config.is_in_use |= origin_of(flag).starts_with("line ");
  return config;
}

}  // namespace

Result<AgentConfig> read_agent_config(const std::string& file) {
  Result<AgentConfig> config = check_config(file);
  if (!config) config = config.error().reworded(with_origin(config.error().message));
  P2P_TRY(parse_command_line_again());
  return config;
}

void add_agent(CommandSpec& app, Run& run) {
  auto options = std::make_shared<AgentDaemonOptions>();
  CommandSpec* command =
      app.add_subcommand("agent", "Run the daemon that caches, fetches and seeds for this host");
  add_flag_option(*command, "--store FOLDER", options->store,
                  "Folder for the cached contents; in the state folder by default");
  add_flag_option(*command, "--socket SOCKET", options->socket,
                  "Unix socket for this host's commands, which find it by --agent. The agent's "
                  "user and group may connect. By default agent.sock in $RUNTIME_DIRECTORY, in "
                  "/run/p2p for root, or in $XDG_RUNTIME_DIR/p2p");
  add_flag_option(*command, "--listen ADDR:PORT", options->listen,
                  "Address to listen on for peers; port 7947 by default")
      ->group(FlagGroup::kNetwork);
  add_flag_option(*command, "--http ADDR:PORT", options->http,
                  "Serve /content/ID, /metrics, /healthz and /readyz here, like 127.0.0.1:7948. "
                  "A port alone is on loopback. Any client that knows a content's id can read it. "
                  "Off by default")
      ->group(FlagGroup::kHttp);
  add_flag_option(
      *command, "--metrics ADDR:PORT", options->metrics,
      "Serve only /metrics, /healthz and /readyz here, like 0.0.0.0:7948. Off by default")
      ->group(FlagGroup::kHttp);
  add_list_option(*command, "--http-host NAME", options->http_hosts,
                  "Also accept this name in the Host header of browsers' requests")
      ->group(FlagGroup::kHttp);
  add_advertise_option(*command, *options);
  add_flag_option(*command, "--max-size SIZE", options->max_size,
                  "Size limit of the store, like 200GiB. The least recently used contents are "
                  "evicted, unless they are pinned or in use. No limit by default");
  add_flag_option(*command, "--min-free SIZE", options->min_free,
                  "Disk space to keep free by evicting unused contents, like 50GiB or 10%; 0 for "
                  "none. It never makes a fetch fail")
      ->show_default()
      ->group(FlagGroup::kStore);
  add_flag_option(*command, "--min-size SIZE", options->min_size,
                  "Keep this much of unpinned contents in spite of --min-free, like 10%, on a disk "
                  "that another cache fills")
      ->group(FlagGroup::kStore);
  add_flag_option(*command, "--critical-free SIZE", options->critical_free,
                  "Disk space that is never used, like 12%: all unpinned contents give way to it, "
                  "and a fetch that does not fit fails")
      ->group(FlagGroup::kStore);
  add_flag_option(*command, "--max-idle", options->max_idle_seconds,
                  "Evict contents that were not used for this long, like 30d; never by default")
      ->time(read_idle_time)
      ->group(FlagGroup::kStore);
  add_flag_option(
      *command, "--scrub-interval", options->scrub_seconds,
      "Rehash and repair replicas and pinned contents this often; 30d by default, 0 for never")
      ->time(read_idle_time)
      ->group(FlagGroup::kStore);
  add_flag_option(
      *command, "--replica-space SIZE", options->replica_space,
      "Space in the store for the replicas of `p2p replicate`, like 200GiB; none by default")
      ->group(FlagGroup::kReplicas)
      ->frequent();
  add_flag_option(
      *command, "--replica-grace", options->replica_grace_seconds,
      "How long this host may be down before other agents replace its replicas; 5m by default")
      ->time(read_grace_time)
      ->group(FlagGroup::kReplicas);
  add_operators_option(*command, options->operators);
  add_list_option(*command, "--tracker HOST[:PORT]", options->trackers, "A tracker of the cluster");
  add_own_option(*command, "--grants ADDR:PORT", &options->grants,
                 "Serve clients that have a link from `p2p grant`, such as pods, at this address, "
                 "like 192.0.2.7:7950. Needs --cluster-key. Off by default")
      ->group(FlagGroup::kNetwork);
  add_own_option(*command, "--no-legacy-grants", &options->refuses_legacy_grants,
                 "Accept only grants made with --for, and only over an encrypted connection")
      ->group(FlagGroup::kNetwork);
  add_images_options(*command, options->images);
  add_gossip_options(*command, options->gossip);
  add_limit_options(*command, options->limits);
  add_file_option(*command, "--cluster-key", options->cluster_key,
                  "Cluster key file, made by `p2p keygen`; reloaded when it changes");
  add_origin_options(*command, *options);
  add_list_option(
      *command, "--uniform-access URL", options->uniform_access,
      "A bucket or prefix whose objects all have the same permissions. A caller who has just read "
      "one gets all that it can list, without a request for each. Needs --cluster-key")
      ->group(FlagGroup::kOrigin);
  add_own_option(*command, "--store-changes", &options->stores_changes,
                 "For an update from a bucket, store only the changed objects instead of a whole "
                 "new version, which takes a pass over all of them")
      ->group(FlagGroup::kStore);
  add_zone_option(*command, *options);
  add_threads_option(*command, *options);
  command->footer(
      "Example:\n"
      "  p2p agent --max-size 200GiB --tracker tracker.example:7000\n"
      "  p2p agent --config /etc/p2p/agent.toml\n\n"
      "SIGHUP reloads the disk and rate limits from the file of --config.");
  command->callback([options, &run] {
    last_parsed = options;
    run = body_of(options, run_agent);
  });
}

}  // namespace p2p::cli
