// p2p drain: hands this host's replicas to other hosts, or retires a dead host.
#include <algorithm>
#include <memory>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/counted.h"
#include "net/log.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/operator_keys.h"
#include "tools/p2p/replicas/only_copies.h"
#include "tools/p2p/replicas/replica_call.h"

namespace p2p::cli {
namespace {

constexpr Duration kDrainLogInterval = std::chrono::seconds(5);
constexpr std::size_t kShownUnreplicated = 5;

struct DrainOptions : NetworkOptions {
  std::vector<std::string> host;  // at most one; an empty name must not drain this host
  double timeout_seconds = 0;
  bool undo = false, force = false, json = false;
};

std::string drain_text(const agent::DrainProgress& left) {
  return absl::StrCat("draining: ", left.replicas - left.remaining, " of ",
                      counted(left.replicas, "replica"), " handed over, ", left.moving, " moving",
                      left.reason.empty() ? "" : "; ", left.reason);
}

void log_drained(const agent::DrainResult& done) {
  if (!done.saved)
    net::log_warn(
        "the agent cannot write to its disk, and forgets this if it restarts before it can; see "
        "`p2p status`");
  if (!done.draining) return net::log_info("this host takes replicas again");
  auto titles = done.unreplicated;
  if (const std::size_t count = titles.size(); count > 0) {
    titles.resize(std::min(count, kShownUnreplicated));
    net::log_warn("not handed over, since they are not replicas on this host: ",
                  counted(count, "pinned or seeded content"), ": ", absl::StrJoin(titles, ", "),
                  count > titles.size() ? ", ..." : "",
                  ". If `p2p replicas` does not list one, `p2p replicate ID --copies "
                  "N --wait` keeps it in the cluster");
  }
  net::log_info("handed over ", counted(done.replicas, "replica"),
                "; this host can be switched off, and takes no replicas until `p2p drain --undo`");
}

Result<int> drain_this_host(const DrainOptions& options) {
  if (options.agent.never)
    return usage_error("--no-agent needs a HOST: only its agent can drain this host");
  for (const char* flag : {"--tracker", "--join", "--cluster-key"})
    warn_of_no_effect(flag, "without a HOST");
  P2P_ASSIGN(const client::Client agent, require_agent(options.agent));
  P2P_TRY(replica::check_agent(agent));
  const bool checks_pins = !options.undo && !options.force;
  std::set<std::string> settled;
  if (checks_pins) P2P_TRY(check_pins_have_copies(agent, settled));
  const auto start = [&](const client::Callee& callee, client::CallHandlers handlers) {
    return std::make_unique<client::Call>(
        callee, agent::DrainRequest{options.undo, from_seconds(options.timeout_seconds)},
        std::move(handlers));
  };
  ProgressLine line;
  Time next_log = Time::min();
  std::string last_reason;
  const auto on_progress = [&](const nlohmann::json& event) {
    if (options.json) return print_json_event(event);
    if (line.enabled()) return line.draw(drain_text(event));
    const std::string reason = event.get<agent::DrainProgress>().reason;
    const bool is_newly_stuck = std::exchange(last_reason, reason).empty() && !reason.empty();
    if (net::Loop::now() < next_log && !is_newly_stuck) return;
    next_log = net::Loop::now() + kDrainLogInterval;
    net::log_info(drain_text(event));
  };
  const auto done = run_call(start, options, agent, {}, on_progress);
  line.wipe();
  if (!done && done.error().code == ErrorCode::kInterrupted)
    return done.error().reworded(
        "interrupted; this host goes on draining until `p2p drain --undo`");
  P2P_TRY(done);
  // The other copies may have gone meanwhile, as when their hosts drain too.
  if (const Status kept = checks_pins ? check_pins_have_copies(agent, settled) : Status(); !kept)
    return kept.error().reworded(kept.error().message,
                                 ". This host takes no replicas until `p2p drain --undo`");
  options.json ? print_json_event(*done) : log_drained(*done);
  return kOk;
}

Result<int> retire_host(const DrainOptions& options) {
  const std::string& text = options.host.front();
  if (options.undo)
    return usage_error("--undo takes no HOST; a retired host rejoins when its agent starts again");
  if (text.empty()) return usage_error("HOST is empty; pass a name or an address from `p2p hosts`");
  P2P_ASSIGN(const auto agent, choose_agent(options));
  agent::HostsRequest query{.timeout = from_seconds(options.timeout_seconds)};
  P2P_ASSIGN(const agent::ClusterListing known, read_hosts(query, options, agent));
  query.retire = text;
  bool is_running = false, is_dead = false;
  for (const agent::ListedAgent& host : known.hosts) {
    const std::string address = host.address;
    const bool is_its_address = address == text || address.starts_with(text + ":");
    if (!is_its_address && host.name != text) continue;
    if (host.state != "down" && host.state != "retired") {
      is_running = true;
      continue;
    }
    is_dead = true;
    if (is_its_address && (query.address.empty() || host.state == "down")) {
      query.retire = host.name;
      query.address = address;
    }
  }
  const Error is_up{ErrorCode::kUsage,
                    absl::StrCat(text,
                                 " is up; run `p2p drain` on it. If it has just died, repeat this "
                                 "when `p2p hosts` shows it as down"),
                    Cause::kInUse};
  // A member that is no longer a planner takes every host for dead, so no agent must match. A host
  // that was rebuilt under its name and address has left dead followers all the same.
  const bool is_only_up = is_running && !is_dead;
  if (is_only_up) query.address = "none";
  if (const auto& operators = known.cluster.operators; !operators.empty()) {
    agent::ReplicateRequest keys;
    if (const Status set = set_signers(keys, options); !set)
      return is_only_up ? is_up : set.error();
    const auto own = Secret::parse(keys.own_signer);
    const bool is_listed = own && std::ranges::count(operators, Signer::from_seed(*own).id().hex());
    query.signer = is_listed ? keys.own_signer : keys.signer;
  }
  const auto response = read_hosts(query, options, agent);
  if (is_only_up && response && response->cluster.retired_followers > 0)
    net::log_info("retired the dead followers named ", text, ", but not its agent");
  if (is_only_up) return is_up;
  P2P_ASSIGN(const agent::ClusterListing retired, response);
  const auto followers = retired.cluster.retired_followers;
  const bool has_follower = retired.cluster.running_followers != 0;
  if (retired.hosts.empty() && followers == 0)
    return has_follower
               ? is_up
               : usage_error(Cause::kNotFound, "no host is named '", text, "'; see `p2p hosts`");
  if (has_follower && !is_running)
    net::log_warn("a follower on " + query.retire +
                  " still seems to be connected; repeat this in a minute");
  if (options.json)
    print_json_event({{"event", "done"}, {"retired", retired.hosts}, {"followers", followers}});
  else
    net::log_info("retired ", text, ": ", counted(retired.hosts.size(), "agent"), " and ",
                  counted(followers, "follower"), "; `p2p replicas` shows the repairs");
  return kOk;
}

Result<int> drain(const DrainOptions& options) {
  return options.host.empty() ? drain_this_host(options) : retire_host(options);
}

}  // namespace

void add_drain(CommandSpec& app, Run& run) {
  const auto [command, options] = add_command(
      app, run, "drain", drain, "Hand this host's replicas to others, or retire a dead host");
  add_option(*command, "HOST", options->host,
             "A dead host to retire, by its name or address in `p2p hosts`")
      ->at_most_one();
  add_own_option(*command, "--timeout", &options->timeout_seconds,
                 "Fail if this host is not drained within this time, like 20m; no limit by default")
      ->time(seconds_from(0));
  add_option(*command, "--undo", options->undo, "Let this host take replicas again");
  add_option(*command, "--force", options->force,
             "Drain this host even if it has the only copy of a pinned or seeded content");
  add_operator_key_option(*command, *options);
  add_planner_options(*command, *options);
  add_json_flag(*command, options->json, kJsonEventsHelp)->envname("P2P_JSON");
  command->footer("Example:\n  p2p drain --timeout 20m\n  p2p drain --undo\n  p2p drain web-9");
}

}  // namespace p2p::cli
