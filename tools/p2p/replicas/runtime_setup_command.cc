// p2p images setup: configures this host's container runtimes to use the agent's registry mirror.
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <thread>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "agent/replica_responses.h"
#include "agent/requests.h"
#include "agent/socket_path.h"
#include "base/endpoint.h"
#include "base/exit_code.h"
#include "base/redact.h"
#include "client/client.h"
#include "images/name.h"
#include "images/setup/runtime_setup.h"
#include "net/log.h"
#include "os/private_file.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/parser/variables.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

using images::setup::MirrorSetup;
using images::setup::Runtime;
using images::setup::RuntimeFiles;
using images::setup::RuntimeNotes;

struct SetupOptions {
  bool containerd = false, podman = false, docker = false;
  bool dry_run = false, undo = false, prune = false, best_effort = false, json = false;
  std::string mirror = "127.0.0.1:7949", root = "/", containerd_config, containerd_hosts;
  std::vector<std::string> registries;
};

struct SetupOutcome {
  std::vector<std::pair<Runtime, RuntimeNotes>> runtimes;
  std::vector<RuntimeFiles::Change> changes;
  std::vector<std::string> backups, commands;
};

bool agent_has_replica_space() {
  const std::string named = variable("P2P_AGENT");
  const auto socket = named.empty() ? agent::find_socket() : std::filesystem::path(named);
  if (!socket) return false;
  const auto running = client::Client::at(*socket);
  if (!running) return false;
  const auto status = running->ask_for<agent::HolderStatus>(agent::HolderStatusRequest());
  return status && status->space_bytes > 0;
}

Result<MirrorSetup> mirror_setup_of(const SetupOptions& options) {
  std::vector<std::string> registries = options.registries;
  if (registries.empty())
    for (const images::RegistryAddress& each : images::public_registries())
      registries.push_back(each.name);
  P2P_ASSIGN(MirrorSetup setup, images::setup::parse_mirror_setup(options.mirror, registries));
  for (const auto& [flag, path] : {std::pair("--containerd-config", options.containerd_config),
                                   std::pair("--containerd-hosts", options.containerd_hosts)})
    if (!path.empty() && !path.starts_with('/'))
      return usage_error(flag, ": expected an absolute path on the host, not ", path);
  setup.prunes = options.prune;
  setup.containerd_config = options.containerd_config;
  setup.containerd_hosts = options.containerd_hosts;
  return setup;
}

// The runtimes that flags name, or else those that are installed.
Result<std::vector<Runtime>> chosen_runtimes(const SetupOptions& options) {
  std::vector<Runtime> runtimes;
  if (options.containerd || !options.containerd_config.empty() || !options.containerd_hosts.empty())
    runtimes.push_back(Runtime::kContainerd);
  if (options.podman) runtimes.push_back(Runtime::kPodman);
  if (options.docker) runtimes.push_back(Runtime::kDocker);
  if (!runtimes.empty()) return runtimes;
  if (std::error_code failure; !std::filesystem::exists(options.root, failure) && !failure)
    return usage_error("--root: the folder ", options.root, " does not exist");
  for (const images::setup::FoundRuntime& found : images::setup::find_runtimes(options.root)) {
    if (!options.json)
      print("found ", std::string(name_of(found.runtime)), ": ", found.trace, "\n");
    runtimes.push_back(found.runtime);
  }
  if (runtimes.empty())
    return usage_error(Cause::kNotFound, "found no containerd, Podman, CRI-O or Docker in ",
                       options.root, "; install one, or pass --containerd, --podman or --docker");
  return runtimes;
}

Result<SetupOutcome> change_runtimes(const SetupOptions& options, MirrorSetup setup) {
  P2P_ASSIGN(const std::vector<Runtime> runtimes, chosen_runtimes(options));
  if (!options.undo && std::ranges::count(runtimes, Runtime::kDocker) > 0)
    setup.has_replica_space = agent_has_replica_space();

  // Concurrent runs take turns. Without the lock, the second one fails and changes nothing.
  const Fd root(open(options.root.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  constexpr std::chrono::milliseconds kLockTimeout{5000}, kLockRetry{50};
  Fd stand_in;
  for (auto tries = kLockTimeout / kLockRetry; tries > 0 && try_lock(root, stand_in) == EWOULDBLOCK;
       --tries)
    std::this_thread::sleep_for(kLockRetry);
  RuntimeFiles files(options.root);
  SetupOutcome outcome;
  for (const Runtime runtime : runtimes) {
    P2P_ASSIGN(RuntimeNotes notes, options.undo ? take_out_of_runtime(runtime, files, setup)
                                                : set_up_runtime(runtime, files, setup));
    if (runtime == Runtime::kContainerd && !options.undo &&
        containerd_awaits_restart(options.root, setup))
      notes.command = images::setup::kRestartContainerd;
    if (!notes.command.empty()) outcome.commands.push_back(notes.command);
    outcome.runtimes.emplace_back(runtime, std::move(notes));
  }
  if (options.undo) P2P_TRY(files.restore_backups());
  outcome.changes = files.changes();
  if (!options.dry_run) P2P_TRY(files.write(outcome.backups));
  return outcome;
}

nlohmann::json setup_json(const SetupOptions& options, const SetupOutcome& outcome) {
  nlohmann::json changes = nlohmann::json::array(), runtimes = nlohmann::json::array();
  for (const RuntimeFiles::Change& change : outcome.changes)
    changes.push_back({{"path", change.path.string()},
                       {"action", !change.after   ? "remove"
                                  : change.before ? "change"
                                                  : "create"}});
  for (const auto& [runtime, notes] : outcome.runtimes)
    runtimes.push_back({{"name", runtime == Runtime::kContainerd ? "containerd"
                                 : runtime == Runtime::kPodman   ? "podman"
                                                                 : "docker"},
                        {"notes", notes.lines},
                        {"may_ignore_mirror", notes.may_ignore_mirror},
                        {"skipped", notes.skipped}});
  return {{"ok", true},
          {"dry_run", options.dry_run},
          {"changes", changes},
          {"backups", outcome.backups},
          {"restart_needed",
           std::ranges::count(outcome.commands, images::setup::kRestartContainerd) > 0},
          {"commands", outcome.commands},
          {"runtimes", runtimes}};
}

// The Ansible role looks for the words "nothing to change".
void print_setup(const SetupOptions& options, const MirrorSetup& setup,
                 const SetupOutcome& outcome) {
  for (const RuntimeFiles::Change& change : outcome.changes)
    print(options.dry_run ? difference(change)
                          : absl::StrCat(!change.after   ? "removed "
                                         : change.before ? "changed "
                                                         : "wrote ",
                                         change.path.string(), "\n"));
  for (const std::string& backup : outcome.backups) print("saved a backup as " + backup + "\n");
  bool has_skipped = false;
  for (const auto& [runtime, notes] : outcome.runtimes) {
    has_skipped |= !notes.skipped.empty();
    for (const auto* const lines : {&notes.lines, &notes.skipped})
      for (const std::string& line : *lines) print(std::string(name_of(runtime)), ": ", line, "\n");
  }
  if (outcome.changes.empty())
    print(options.undo  ? "nothing to undo\n"
          : has_skipped ? "nothing to change\n"
                        : "nothing to change: already set up for " + setup.mirror + "\n");
  if (options.dry_run && !outcome.changes.empty())
    print("dry run: no file was changed\n");
  else if (!outcome.commands.empty())
    print("To apply this, run: ", absl::StrJoin(outcome.commands, " && "),
          "\nRunning containers are not affected.\n");
}

// Fails if pulls that the user has asked for bypass the mirror. The default registries are only an
// offer, which the host's policies may decline.
Status check_nothing_skipped(const SetupOptions& options, const SetupOutcome& outcome) {
  for (const auto& [runtime, notes] : outcome.runtimes)
    if (notes.may_ignore_mirror || (!options.registries.empty() && !notes.skipped.empty()))
      return io_error("the mirror is not fully set up for ", std::string(name_of(runtime)), ": ",
                      absl::StrJoin(notes.skipped, "; "),
                      ". Change that and run this again, or pass --best-effort to accept it");
  return {};
}

nlohmann::json failure_json(const SetupOptions& options, const SetupOutcome& outcome,
                            const Error& error) {
  nlohmann::json json = setup_json(options, outcome);
  json["ok"] = false;
  json["cause"] = json_cause(exit_code_of(error.code), error.cause);
  json["error"] = redact_secrets(error.message);
  return json;
}

Result<int> set_up(const SetupOptions& given) {
  SetupOptions options = given;
  options.json |= origin_of("--json") == "--json";  // also as `p2p images --json setup`
  P2P_ASSIGN(const MirrorSetup setup, mirror_setup_of(options));
  const Result<SetupOutcome> outcome = change_runtimes(options, setup);
  if (!outcome) {
    Error error = outcome.error();
    if (error.code == ErrorCode::kIo && geteuid() != 0) error.message += "; run this as root";
    if (!options.best_effort) return error;
    net::log_warn((options.undo ? "the mirror is not removed: " : "the mirror is not set up: ") +
                  error.message);
    if (options.json) print_json(failure_json(options, {}, error));
    return kOk;
  }
  if (!options.undo && !Endpoint::parse(setup.mirror)->address.is_loopback())
    net::log_warn("--mirror: ", setup.mirror,
                  " is not a loopback address; unless it is this host's, pulls and "
                  "their credentials cross the network without TLS");

  const Status whole = options.best_effort ? Status() : check_nothing_skipped(options, *outcome);
  if (options.json)
    print_json(whole ? setup_json(options, *outcome)
                     : failure_json(options, *outcome, whole.error()));
  else
    print_setup(options, setup, *outcome);
  if (whole) return kOk;

  // A returned error would add a second JSON document.
  net::log_error(whole.error().message);
  return exit_code_of(whole.error().code);
}

}  // namespace

void add_runtime_setup(CommandSpec& images, Run& run) {
  const auto [command, options] = add_command(
      images, run, "setup", set_up,
      "Configure containerd, Podman, CRI-O and Docker to use the agent's registry mirror");
  add_flag_option(*command, "--mirror ADDR:PORT", options->mirror,
                  "Address of the agent's --images")
      ->show_default();
  add_list_option(*command, "--registry HOST[=URL]", options->registries,
                  "A registry to mirror, as in the agent's --registry; may be repeated. Default: "
                  "the common public registries");
  add_flag_option(*command, "--dry-run", options->dry_run,
                  "Show the changes as a diff, and write nothing");
  add_flag_option(*command, "--undo", options->undo,
                  "Remove the mirror, and restore the original files");
  add_option(*command, "--prune", options->prune,
             "Also remove the mirror from registries that are no longer listed");
  add_option(*command, "--best-effort", options->best_effort,
             "Exit with 0 even if a configuration cannot be changed, or a registry is skipped");
  add_json_flag(*command, options->json);
  add_flag_option(*command, "--containerd", options->containerd,
                  "Only containerd, also of k3s and RKE2");
  add_flag_option(*command, "--podman", options->podman, "Only Podman, CRI-O, Buildah and Skopeo");
  add_flag_option(*command, "--docker", options->docker, "Only Docker");
  add_option(*command, "--containerd-config FILE", options->containerd_config,
             "Path of containerd's config.toml on the host; implies --containerd");
  add_option(*command, "--containerd-hosts FOLDER", options->containerd_hosts,
             "Write the hosts.toml files to this folder of the host, and leave config.toml "
             "alone; implies --containerd");
  add_flag_option(*command, "--root FOLDER", options->root,
                  "Where the host's file system is mounted, when running in a container")
      ->show_default();
  command->footer(
      "Example:\n"
      "  p2p images setup --dry-run\n"
      "  p2p images setup\n"
      "  p2p images setup --undo\n\n"
      "Existing settings stay, and each changed file gets a backup. The command restarts nothing; "
      "it prints the restart command if one is needed. While the agent is down, runtimes pull from "
      "the registry.");
}

}  // namespace p2p::cli
