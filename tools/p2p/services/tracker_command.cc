// p2p tracker and p2p keygen.
#include <csignal>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <optional>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "base/exit_code.h"
#include "crypto/keyring.h"
#include "http/metrics.h"
#include "net/log.h"
#include "net/state/key_file_watch.h"
#include "node/server/redis/address.h"
#include "node/server/tracker_daemon.h"
#include "node/server/tracker_http.h"
#include "os/key_file.h"
#include "os/private_file.h"
#include "os/service_notify.h"
#include "os/state_folder.h"
#include "release/publisher_key.h"
#include "replica/planner_service.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/operator_keys.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

struct TrackerOptions {
  std::string listen, cluster_key, store, store_password_file, http, metrics;
  std::vector<std::string> http_hosts, operators;
  unsigned handshakes_per_second = net::kHandshakesPerSecond;
  bool json = false;
};

Result<std::optional<redis::StoreAddress>> store_of(const TrackerOptions& options) {
  const std::string& file = options.store_password_file;
  if (options.store.empty()) {
    if (!file.empty()) return usage_error("--store-password-file: needs --store");
    return std::optional<redis::StoreAddress>();
  }
  P2P_ASSIGN(redis::StoreAddress store, redis::StoreAddress::parse(options.store));
  if (!file.empty()) {
    if (!store.password.empty())
      return usage_error("--store-password-file: --store contains a password too; give only one");
    // A password has no recognisable form, so a value that is no file is not repeated.
    if (std::error_code failure; !std::filesystem::exists(std::filesystem::status(file, failure)))
      return usage_error(cause_of_errno(failure.value()),
                         "--store-password-file: cannot read the file: " + failure.message() +
                             "; pass a file's path, not the password");
    P2P_ASSIGN(store.password, read_short_file("--store-password-file", file));
    if (store.password.empty() || store.password.size() > redis::kMaxStorePasswordBytes)
      return usage_error("--store-password-file: " + file + " holds no password");
  }
  if (!store.user.empty() && store.password.empty())
    return usage_error("--store: the URL has a user but no password; pass --store-password-file");
  return std::optional(std::move(store));
}

Result<node::TrackerHttpConfig> http_of(const TrackerOptions& options) {
  if (options.http.empty() && options.metrics.empty() && !options.http_hosts.empty())
    return usage_error("--http-host: needs --http or --metrics");
  P2P_ASSIGN(const HttpAddresses where, parse_http_addresses(options.http, options.metrics));
  node::TrackerHttpConfig config{where.all, where.metrics, {}};
  config.limits.host_names = options.http_hosts;
  return config;
}

Result<std::filesystem::path> state_folder_of(const Endpoint& listen) {
  P2P_ASSIGN(const std::filesystem::path folder, state_folder());
  return folder / "trackers" /
         absl::StrCat(listen.address.is_any() ? "" : listen.address.to_string() + "-", listen.port);
}

Result<int> track(const TrackerOptions& options) {
  node::TrackerDaemonConfig config;
  P2P_ASSIGN(config.listen, parse_listen(options.listen));
  P2P_ASSIGN(config.store, store_of(options));
  config.handshakes_per_second = options.handshakes_per_second;
  P2P_ASSIGN(node::TrackerHttpConfig http_config, http_of(options));
  net::Loop loop;
  net::KeyFileWatch keys(loop, options.cluster_key);
  P2P_ASSIGN(config.cluster_keys, read_cluster_keys(options.cluster_key));
  const bool open = config.cluster_keys.empty();
  P2P_ASSIGN(const replica::Operators operators, operators_of(options.operators, !open));
  if (!open)
    http_config.more_metrics = [&](http::MetricsText& text) {
      http::add_key_file_metric(text, keys.problem());
    };
  P2P_ASSIGN(const auto tracker, node::start_tracker(loop, config));
  node::TrackerHttp http_service(*tracker);
  P2P_TRY(http_service.start(std::move(http_config)));
  keys.set_on_change([&](const Keyring& ring) { tracker->set_cluster_keys(ring); });
  // Nobody would find a tracker again at another random port.
  if (config.listen.port != 0) tracker->owner_service()->keep_state(state_folder_of(config.listen));
  std::optional<replica::PlannerService> planner;
  if (!open) planner.emplace(*tracker, operators);
  // Nothing else is changed without a restart; and it must not end the tracker.
  loop.on_signal(SIGHUP, [&](int) {
    notify_service(ServiceState::kReloading);
    keys.take_keys();
    notify_service(ServiceState::kReady);
  });
  loop.on_termination([&](int) {
    notify_service(ServiceState::kStopping);
    loop.stop();  // peers reconnect on their own
  });
  const Endpoint local = tracker->transport().local();
  const Endpoint shown = node::reachable_endpoints(local).front();
  print_listening(shown, options.json);
  net::log_info("tracking on " + local.to_string() +
                (open ? ", open to all" : ", cluster key required") + "; stop with Ctrl-C");
  if (options.listen.empty())
    net::log_info(
        "this port is random, and changes at each start; for a fixed one, pass --listen :7000");
  notify_service(ServiceState::kReady);
  loop.run();
  return kOk;
}

struct KeygenOptions {
  std::string output, root;
  bool publisher = false, json = false;
};

Result<int> make_publisher(const KeygenOptions& options) {
  if (options.output.empty())
    return usage_error("-o FILE is required: a publisher's keys are written to FILE and FILE.root");
  P2P_TRY(release::PublisherKey::make(options.output, options.root));
  if (options.json)
    print_json({{"path", options.output},
                {"root", options.root.empty() ? options.output + ".root" : options.root}});
  tell("wrote " + options.output + ", the signing key for `p2p publish`");
  if (options.root.empty())
    tell("wrote " + options.output +
         ".root, the root key that can replace a lost or stolen signing key; keep it offline");
  else
    tell(
        "the links of its names do not change; earlier keys cannot publish once this one has. They "
        "can still change replicas until `operators` has this key's id (`p2p keys list`), and not "
        "theirs");
  return kOk;
}

Result<int> make_key(const KeygenOptions& options) {
  if (options.publisher || !options.root.empty()) return make_publisher(options);
  const std::string& output = options.output;
  const Secret key = Secret::random();
  const std::string id = hint_text(key_hint_of(key));
  if (output.empty()) {
    options.json ? print_json({{"id", id}, {"key", key.reveal()}}) : print(key.reveal() + "\n");
    return kOk;
  }
  P2P_TRY(write_private_file(output, key.reveal() + "\n", Replace::kNo));
  if (options.json) print_json({{"id", id}, {"path", output}});
  tell("wrote a cluster key to " + output +
       "; copy it to every host, and keep it readable only by p2p's user");
  return kOk;
}

}  // namespace

void add_tracker(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "tracker", track, "Run a tracker, and print its address");
  add_flag_option(*command, "--listen ADDR:PORT", options->listen,
                  "Address to listen on; any free port by default");
  add_file_option(
      *command, "--cluster-key", options->cluster_key,
      "Cluster key file, made by `p2p keygen`, which peers must have; reloaded when it changes");
  add_operators_option(*command, options->operators);
  add_flag_option(*command, "--store URL", options->store,
                  "Keep the peer lists in Redis, at redis://HOST:PORT. Trackers can share them, "
                  "and they survive a restart");
  add_file_option(*command, "--store-password-file", options->store_password_file,
                  "Read the Redis password from this file");
  add_flag_option(*command, "--handshakes-per-second", options->handshakes_per_second,
                  "Rate limit for new connections from one IP address, with a burst of 50 times as "
                  "many. Raise it for a site behind NAT: the limits on announces, peers and "
                  "contents grow in proportion. 0 turns these limits off")
      ->show_default()
      ->range(0u, node::kMaxHandshakesPerSecond);
  add_flag_option(*command, "--http ADDR:PORT", options->http,
                  "Serve the status page, /metrics, /healthz and /readyz here, without "
                  "authentication. A port alone is on loopback. Off by default");
  add_flag_option(
      *command, "--metrics ADDR:PORT", options->metrics,
      "Serve only /metrics, /healthz and /readyz here, like 0.0.0.0:9090. Off by default");
  add_list_option(*command, "--http-host NAME", options->http_hosts,
                  "Also accept this name in the Host header of browsers' requests; * accepts any");
  add_json_flag(*command, options->json, "Print the address as JSON");
  command->footer(
      "Example:\n  p2p tracker --listen 0.0.0.0:7000\n"
      "  p2p tracker --listen 0.0.0.0:7000 --store redis://store.example:6379");
}

void add_keygen(CommandSpec& app, Run& run) {
  const auto [command, options] = add_command(
      app, run, "keygen", make_key, "Generate a cluster key, or a publisher's signing keys");
  add_file_option(*command, "-o,--output", options->output,
                  "Write the key to this file, readable only by you; stdout by default");
  add_flag_option(*command, "--publisher", options->publisher,
                  "Generate a signing key for `p2p publish`, and its root key in FILE.root");
  add_file_option(*command, "--root", options->root,
                  "Replace a lost or stolen signing key, authorized by this root key");
  add_json_flag(*command, options->json);
  command->footer(
      "Example:\n  p2p keygen -o cluster.key\n  p2p keygen --publisher -o publisher.key");
}

}  // namespace p2p::cli
