// p2p follow: keeps a folder of this host at the newest release of a name.
#include <unistd.h>

#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/str_cat.h"
#include "net/log.h"
#include "os/service_notify.h"
#include "release/follower.h"
#include "release/known_names.h"
#include "tools/p2p/engine_choice.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/host_setup.h"
#include "tools/p2p/joined_cluster.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/names.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/parser/variables.h"
#include "tools/p2p/releases/deploy_options.h"

namespace p2p::cli {
namespace {

struct FollowOptions : InstallOptions {
  std::string link, into, check;
  double then_timeout_seconds = 0, check_interval_seconds = 3;
  bool rolls_back = false, json = false;
};

// The command of --then finds this very program as `p2p`, and its process id in FOLLOWER.
ChildOptions follower_child() {
  ChildOptions child{.environment = {{"FOLLOWER", absl::StrCat(getpid())}}, .own_group = true};
  std::error_code failure;
  const std::filesystem::path program = std::filesystem::read_symlink("/proc/self/exe", failure);
  if (const std::string path = variable("PATH"); !failure && !path.empty())
    child.environment["PATH"] = absl::StrCat(program.parent_path().string(), ":", path);
  return child;
}

// Leaves out what is no reason to bypass the agent: the zone, which also selects canaries, and the
// settings for seeding, which apply only on a host without an agent.
InstallOptions deciding_options(InstallOptions options) {
  const auto is_for_seed = [](const char* flag) {
    const auto found = origins().inherited.find(flag);
    return found != origins().inherited.end() && found->second == "seed";
  };
  options.zone.clear();
  if (is_for_seed("--advertise") || origin_of("--advertise") == "P2P_ADVERTISE")
    options.advertised.clear();
  if (is_for_seed("--up-limit")) options.limits.up.clear();
  if (is_for_seed("--peer-up-limit")) options.limits.peer_up.clear();
  return options;
}

// A report is repeated, but printed only if it has changed.
std::function<void(const HostReport&)> report_printer() {
  return [last = nlohmann::json()](const HostReport& report) mutable {
    nlohmann::json event = {
        {"event", "state"},    {"release", report.number},   {"state", state_text(report)},
        {"runs", report.runs}, {"canary", report.is_canary}, {"why", report.why}};
    if (event["state"] == "failed") event["cause"] = json_cause(kRolloutFailed);
    if (std::exchange(last, event) != event) print_json_event(event);
  };
}

// Without its agent, a follower may lack the cluster key. Calls `on_up` once an agent appears that
// the follower would have chosen at its start, unless it has reached a tracker by itself. On a
// joined host it always can, but belongs to the agent all the same.
class AgentWatch {
 public:
  AgentWatch(net::Loop& loop, InstallOptions options, const release::Follower& follower,
             std::function<void()> on_up)
      : options_(std::move(options)),
        follower_(follower),
        on_up_(std::move(on_up)),
        timer_(loop, [this] { check(); }) {
    timer_.arm(net::Loop::now() + kInterval);
  }

 private:
  static constexpr Duration kInterval = std::chrono::seconds(4);

  void check() {
    if (follower_.has_reached_owner() && !joined_folder()) return;
    if (!follower_.is_running_command() && agent_listens(options_.agent))
      if (const auto backend = choose_backend(options_, net::Loop::now()))
        return backend->uses_agent ? on_up_() : void();
    timer_.arm(net::Loop::now() + kInterval);
  }

  const InstallOptions options_;
  const release::Follower& follower_;
  const std::function<void()> on_up_;
  net::Timer timer_;
};

enum class FollowerEnd { kStopped, kAgentIsUp };

Result<FollowerEnd> run_follower(const FollowOptions& options, const NameLink& link) {
  release::FollowerConfig config;
  P2P_SET(config.deploy, options.for_deployment());
  P2P_ASSIGN(config.zone, parse_zone(options.zone));
  P2P_ASSIGN(config.trackers, parse_trackers(options.trackers));
  P2P_ASSIGN(auto folder, release::FollowedFolder::claim(options.into, link));
  release::remember_name(link);
  const bool may_get_agent = !options.agent.never && !agent_listens(options.agent);
  auto backend = choose_backend(deciding_options(options), kNever);
  if (!backend && backend.error().code == ErrorCode::kInterrupted) return FollowerEnd::kStopped;
  P2P_SET(config.backend, std::move(backend));
  const auto agent = config.backend.engine_agent();
  if (agent && config.zone.empty()) P2P_SET(config.zone, parse_zone(agent->status().zone));
  NetworkOptions network = options;
  use_joined_cluster(network, link);
  P2P_ASSIGN(config.open_session, name_sessions(network, agent));
  config.deploy.command_options = {follower_child(), from_seconds(options.then_timeout_seconds),
                                   release::CommandOptions::Output::kCopy};
  config.deploy.restores = config.deploy.unpins_for_space = true;
  config.check = options.check;
  config.check_interval = from_seconds(options.check_interval_seconds);
  config.rolls_back = options.rolls_back;
  config.on_current = [] { notify_service(ServiceState::kReady); };
  if (options.json) config.on_report = report_printer();

  net::Loop loop;
  OwnEngine engine(loop, network);
  config.backend.own_engine = engine.finder(link.members);
  if (!agent) P2P_TRY(config.backend.own_engine());
  release::Follower follower(loop, std::move(folder), std::move(config));

  std::optional<FollowerEnd> end;
  net::Timer exit_timer(loop, [&] { loop.stop(); });
  const auto stop = [&](FollowerEnd reason) {
    if (end == FollowerEnd::kStopped || std::exchange(end, reason)) return;
    const Time has_left = net::Loop::now() + follower.stop();
    engine.stop({}, [&exit_timer, has_left] { exit_timer.arm(has_left); });
  };
  on_interrupt(loop, std::bind_front(stop, FollowerEnd::kStopped));
  std::optional<AgentWatch> watch;
  if (!agent && may_get_agent)
    watch.emplace(loop, deciding_options(options), follower,
                  std::bind_front(stop, FollowerEnd::kAgentIsUp));
  loop.run();
  return *end;
}

Result<int> follow(const FollowOptions& options) {
  P2P_ASSIGN(const NameLink link, read_name_link(options.link));
  if (options.into.empty())
    return usage_error("--into FOLDER is required: it receives the releases");
  if (options.check.empty()) warn_of_no_effect("--check-interval", "without --check");
  if (options.check.empty() && options.then.empty() && options.before.empty())
    for (const char* flag : {"--then-timeout", "--rollback-on-failure"})
      warn_of_no_effect(flag, "without --then or --check");

  for (;;) {
    P2P_ASSIGN(const FollowerEnd end, run_follower(options, link));
    if (end == FollowerEnd::kStopped) return kOk;
    net::log_info("the agent is up; following ", link.name, " through it");
  }
}

}  // namespace

void add_follow(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "follow", follow, "Keep a folder at the newest release of a name");
  add_option(*command, "NAME-LINK", options->link, "The name's link, or - to read it from stdin")
      ->required();
  add_flag_option(*command, "--into FOLDER", options->into,
                  "The folder for the releases; its symlink `current` points to the active one");
  add_flag_option(*command, "--then COMMAND", options->then,
                  "Shell command to run after each switch; retried until it succeeds");
  // These have no host-wide variables, since such names are common in scripts.
  add_own_option(*command, "--then-timeout", &options->then_timeout_seconds,
                 "Stop a --before or --then command after this time, and count it as failed; no "
                 "limit by default")
      ->time(seconds_from(0))
      ->group(FlagGroup::kHealth);
  add_own_option(*command, "--check COMMAND", &options->check,
                 "Shell command that checks the host's health. Three failures in a row fail the "
                 "host, and each failure restarts a canary's bake time")
      ->group(FlagGroup::kHealth)
      ->frequent();
  add_own_option(*command, "--check-interval", &options->check_interval_seconds,
                 "Time between health checks")
      ->time(seconds_from(0.1))
      ->show_default()
      ->group(FlagGroup::kHealth);
  add_own_option(*command, "--rollback-on-failure", &options->rolls_back,
                 "Return to the previous good release if --then or --check fails for a new one")
      ->group(FlagGroup::kHealth)
      ->frequent();
  add_flag_option(*command, "--keep", options->keep, "Releases to keep, including the current one")
      ->show_default()
      ->range(1, 1000);
  add_json_flag(*command, options->json, "Print each change of this host's state as a JSON line");
  add_install_options(*command, *options);
  add_advertise_option(*command, *options);
  for (FlagSpec& flag : command->flags)
    for (const char* serving : {"--advertise", "--up-limit", "--peer-up-limit", "--tracker"})
      if (flag.name == serving) flag.inherits("seed");
  command->footer(
      "Example:\n  p2p follow 'p2p://app@...#...' --into /srv/app --then 'systemctl restart "
      "app'\n\n"
      "The commands of --before, --then and --check get P2P_RELEASE_NUMBER, P2P_RELEASE_PATH, "
      "P2P_PREVIOUS_RELEASE_NUMBER and P2P_PREVIOUS_RELEASE_PATH.");
}

}  // namespace p2p::cli
