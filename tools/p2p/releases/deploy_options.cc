#include "tools/p2p/releases/deploy_options.h"

#include <iterator>
#include <utility>

#include "agent/socket_path.h"
#include "client/agent_engine.h"
#include "net/log.h"
#include "net/stepped_loop.h"
#include "os/child_process.h"
#include "os/key_file.h"
#include "tools/p2p/engine_choice.h"
#include "tools/p2p/flag_warnings.h"

namespace p2p::cli {
namespace {

constexpr Duration kAgentStartPoll = std::chrono::milliseconds(500);

bool is_agent_unit_enabled() {
  auto systemctl =
      ChildProcess::start({"systemctl", "-q", "is-enabled", "p2p-agent"}, {.silent = true});
  return systemctl && systemctl->wait() == 0;
}

Result<release::Backend> try_backend(const InstallOptions& options) {
  if (!options.agent.never && !agent_listens(options.agent) && is_agent_unit_enabled()) {
    if (warn_of_forbidden_agent(options.agent)) return agent::no_agent_error();
    return unreachable_error(Cause::kNoAgent,
                             "p2p-agent is enabled but not responding; see `systemctl status "
                             "p2p-agent`, or pass --no-agent");
  }
  release::Backend backend;
  P2P_ASSIGN(backend.agent, choose_agent(options, AgentUse::kIfRunning, LimitScope::kRequest));
  if (backend.agent && backend.agent->is_remote() && !options.older.empty()) {
    net::log_info("running without the agent: its grant port does not support --from");
    backend.agent.reset();
  }
  // A command with a rate limit may run in its own process, and so with its own key.
  if (backend.agent && !options.limits.given_flags().empty() && !demands_agent(options.agent))
    if (const auto keys = read_cluster_keys(options.cluster_key);
        keys && !keys->empty() &&
        std::ranges::count(backend.agent->status().key_hints, hint_text(keys->hint(0))) == 0) {
      net::log_info("running without the agent: it lacks this command's cluster key");
      backend.agent.reset();
    }
  backend.uses_agent = backend.agent.has_value();
  if (!backend.uses_agent) warn_of_no_effect("--copy", "without an agent");
  if (backend.uses_agent) {
    P2P_ASSIGN(backend.trackers, parse_trackers(options.trackers));
    P2P_ASSIGN(backend.limits, request_limits(options));
    if (!options.limits.given_flags().empty() && !demands_agent(options.agent))
      backend.bypass = engine::Bypass::kAtLimits;
    backend.has_cluster_key = !options.cluster_key.empty();
  } else if (auto bypassed = require_agent(options.agent)) {
    backend.agent = *std::move(bypassed);
  }
  return backend;
}

}  // namespace

Result<release::DeployOptions> InstallOptions::for_deployment() const {
  release::DeployOptions options{
      .keep = keep, .command = then, .timeout = from_seconds(timeout_seconds), .copy = copy};
  if (same_owner) options.restore = Restore::kAll;
  options.before = before;
  P2P_SET(options.sharing, release::Sharing::parse(shared, unshared));
  options.part = part;
  options.older.assign(older.begin(), older.end());
  return options;
}

void add_install_options(CommandSpec& command, InstallOptions& options) {
  add_own_option(command, "--before COMMAND", &options.before,
                 "Shell command to run in a new release before the switch, like a migration; if it "
                 "fails, the current release stays");
  add_own_option(command, "--shared PATH", &options.shared,
                 "Make this path of this and all later releases a symlink into the folder's "
                 "shared/. It starts as "
                 "a copy from the release, or empty if it ends in '/'");
  add_own_option(command, "--unshare PATH", &options.unshared,
                 "Stop sharing this path: the release gets what was published there, and the data "
                 "stays in shared/");

  const auto own_flags = std::ssize(command.flags);
  add_network_options(command, options);
  add_part_options(command, options.part,
                   "Install only the matching files, as in `p2p fetch`; such a release is kept "
                   "only while it is current",
                   "Skip the matching files");
  add_stall_timeout_option(command, options.timeout_seconds,
                           "Fail if no peer has the release for this long; 0 waits forever");
  add_flag_option(command, "--from PATH", options.older,
                  "Reuse data from this file or folder, besides the latest releases")
      ->group(FlagGroup::kWriting);
  add_copy_option(command, options.copy);
  for (auto flag = std::next(command.flags.begin(), own_flags); flag != command.flags.end(); ++flag)
    flag->inherits("fetch");
  add_own_option(
      command, "--same-owner", &options.same_owner,
      "Restore an archive's owners, setuid and setgid bits, capabilities and ACLs; needs root")
      ->group(FlagGroup::kWriting);
}

Result<release::Backend> choose_backend(const InstallOptions& options, Time deadline) {
  P2P_TRY(check_patterns(options.part));
  for (bool is_first = true;; is_first = false) {
    auto backend = try_backend(options);
    if (backend || backend.error().code != ErrorCode::kUnreachable || net::Loop::now() >= deadline)
      return backend;
    if (is_first) net::log_warn("waiting for the agent: " + backend.error().message);
    P2P_TRY(net::SteppedLoop().run_until(net::Loop::now() + kAgentStartPoll, [] { return false; }));
  }
}

}  // namespace p2p::cli
