// p2p doctor: finds the agent, runs the checks of doctor/ side by side, and prints their findings.
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <future>
#include <list>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "agent/socket_path.h"
#include "base/transformed.h"
#include "base/version.h"
#include "client/call.h"
#include "client/job.h"
#include "doctor/agent_checks.h"
#include "doctor/host_probes.h"
#include "doctor/replica_verdicts.h"
#include "images/image_service.h"
#include "images/name.h"
#include "images/setup/runtime_setup.h"
#include "net/log.h"
#include "origin/url.h"
#include "os/key_file.h"
#include "os/state_file.h"
#include "os/state_folder.h"
#include "release/known_names.h"
#include "tools/p2p/diagnostics/doctor_source.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/host_setup.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/pod.h"
#include "tools/p2p/replicas/replica_call.h"
#include "tools/p2p/service_store.h"
#include "tools/p2p/services/agent_command.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

using doctor::AgentFacts;
using doctor::Finding;
using doctor::Findings;
using doctor::Level;

constexpr const char* kPackagedConfigFolder = "/etc/p2p";
constexpr const char* kUsualMirror = "127.0.0.1:7949";
// The whole command may take so many times --timeout, and kDoctorSlack, which covers a
// connect-back and the measurement of fetches.
constexpr int kDoctorSteps = 4;
constexpr Duration kDoctorSlack = std::chrono::seconds(10);
// The check of the trackers reports one that is slower.
constexpr Duration kPlannerTimeout = std::chrono::seconds(2);
// Without a source, the rollouts of this many names are checked: those that were used last.
constexpr std::size_t kMaxCheckedNames = 16;

struct DoctorOptions : NetworkOptions {
  SourceOptions source;
  std::string root = "/";
  double timeout_seconds = 5;
  bool json = false;
};

// Runs each check on a thread of its own. A check that hangs, on a disk or a stopped agent, cannot
// be cancelled, so the process then has to end by exit_if_stuck().
class Checkup {
 public:
  explicit Checkup(Duration timeout)
      : deadline_(net::Loop::now() + kDoctorSteps * timeout + kDoctorSlack) {}

  // Waits for the result, which is nothing after a timeout.
  template <typename T>
  std::optional<Result<T>> run(Duration limit, std::function<Result<T>()> work) {
    const auto result = launch(std::move(work));
    return wait(*result, net::Loop::now() + limit);
  }
  // `limit` is for checks that wait only for this host.
  void start(const char* check, std::function<Result<Findings>()> work,
             std::optional<Duration> limit = {}) {
    running_.push_back(
        {check, launch(std::move(work)), limit ? net::Loop::now() + *limit : kNever});
  }
  void add(const Finding& finding) { findings_.push_back(finding); }
  void add(const Findings& findings) { doctor::append(findings_, findings); }
  void add_failure(const char* check, const std::optional<Error>& error) {
    const std::string what = absl::StrCat("the check of ", check);
    if (error)
      add({check, Level::kUnknown, "error", "", absl::StrCat(what, " failed: ", error->message)});
    else
      add({check, check == std::string_view("disk") ? Level::kProblem : Level::kUnknown, "timeout",
           "", what + " did not finish in time",
           "a disk, mount or server may hang; or raise --timeout"});
  }

  Findings finish() {
    for (Running& each : running_) {
      const auto result = wait(*each.result, each.deadline);
      result&&* result
          ? add(**result)
          : add_failure(each.check, result ? std::optional(result->error()) : std::nullopt);
    }
    doctor::sort_findings(findings_);
    return findings_;
  }

  void exit_if_stuck(int code) const {
    if (!is_stuck_) return;
    const Status flushed = flush_answer();
    std::_Exit(flushed || code != kOk ? code : fail(flushed.error()));
  }

 private:
  struct Running {
    const char* check;
    std::shared_ptr<std::future<Result<Findings>>> result;
    Time deadline;
  };

  template <typename T>
  std::shared_ptr<std::future<Result<T>>> launch(std::function<Result<T>()> work) {
    auto result = std::make_shared<std::future<Result<T>>>(std::async([work = std::move(work)] {
      Result<T> done = client::read_answers(work);
      // A loop of this check has taken the signal.
      if (!done && done.error().code == ErrorCode::kInterrupted) std::_Exit(kInterrupted);
      return done;
    }));
    futures_.push_back(result);
    return result;
  }

  template <typename T>
  std::optional<Result<T>> wait(std::future<Result<T>>& result, Time until) {
    if (result.wait_for(std::min(until, deadline_) - net::Loop::now()) !=
        std::future_status::timeout)
      return result.get();
    is_stuck_ = true;
    return std::nullopt;
  }

  const Time deadline_;
  Findings findings_;
  std::list<Running> running_;
  std::vector<std::shared_ptr<void>> futures_;  // the destructor of one waits for its thread
  bool is_stuck_ = false;
};

struct FoundAgent {
  AgentFacts facts;
  std::optional<client::Client> client = std::nullopt;
  doctor::AgentInfo info = {};
};

// The first default socket that listens, or else the first that exists.
std::string socket_to_examine() {
  if (const auto listening = agent::find_socket()) return listening->string();
  const std::vector<std::filesystem::path> sockets = agent::default_sockets();
  for (const std::filesystem::path& socket : sockets)
    if (access(socket.c_str(), F_OK) == 0) return socket.string();
  return sockets.front().string();
}

Result<FoundAgent> examine_agent(const std::string& named, bool is_expected) {
  using enum AgentFacts::State;
  FoundAgent found{{kAbsent, named.empty() ? socket_to_examine() : named, is_expected}};
  AgentFacts& facts = found.facts;
  if (!net::connect_unix(facts.socket)) {
    const int failure = errno;
    facts.detail = std::generic_category().message(failure);
    std::error_code ignored;
    if (failure == EACCES && (is_expected || access(facts.socket.c_str(), F_OK) == 0))
      facts.state = kForbidden;
    else if (failure != ENOENT && failure != EACCES)
      facts.state = failure == ECONNREFUSED && std::filesystem::is_socket(facts.socket, ignored)
                        ? kStale
                        : kFails;
    return found;
  }
  auto client = client::Client::at(facts.socket);
  if (!client && client.error().cause == Cause::kUnsupported) {
    facts.state = kTooOld;
    return found;
  }
  P2P_ASSIGN(found.client, std::move(client));
  P2P_ASSIGN(found.info, doctor::agent_info(*found.client));
  facts.state = kRunning;
  facts.version = found.info.version;
  facts.own_version = kProgramVersion;
  facts.is_stopping = found.client->status().stopping;
  return found;
}

struct CheckedConfig {
  std::optional<Finding> finding;
  std::optional<AgentConfig> config;
};

CheckedConfig check_agent_config(const std::string& file) {
  if (file.empty()) return {};
  if (access(file.c_str(), R_OK) != 0)
    return {Finding{"config", Level::kUnknown, "unreadable", file,
                    absl::StrCat("cannot read the agent's configuration ", file, ": ",
                                 std::generic_category().message(errno)),
                    "run this as root, and in the agent's container if it has one"}};
  auto config = read_agent_config(file);
  if (!config)
    return {Finding{"config", Level::kProblem, "invalid", file,
                    absl::StrReplaceAll(config.error().message, {{"\n", ". "}}),
                    absl::StrCat("correct ", file, "; the agent cannot start or reload with it")}};
  return {doctor::judge_config(file, {}, {}), *std::move(config)};
}

// Without a running agent of this version, its settings fill in for flags that are not given.
void adopt_settings(DoctorContext& context, const FoundAgent& agent,
                    const std::optional<AgentConfig>& config) {
  NetworkOptions& options = context.options;
  if (agent.client) {
    if (options.trackers.empty())
      for (const HostPort& tracker : agent.client->status().trackers)
        options.trackers.push_back(tracker.to_string());
    context.folder = agent.client->status().store;
  }
  if (config) {
    if (options.trackers.empty()) options.trackers = config->trackers;
    if (options.gossip.join.empty()) options.gossip.join = config->gossip.join;
    if (options.cluster_key.empty()) options.cluster_key = config->cluster_key;
    if (context.folder.empty()) context.folder = config->store;
  }
}

Status set_up_network(DoctorContext& context, bool listens) {
  const NetworkOptions& options = context.options;
  doctor::NetworkSetup& network = context.network;
  P2P_ASSIGN(network.trackers, parse_trackers(options.trackers));
  P2P_ASSIGN(network.join, parse_join(options.gossip.join, {}));
  if (!listens) return {};
  P2P_ASSIGN(network.advertised, parse_advertised(options.advertised));
  P2P_ASSIGN(network.listen, parse_listen(options.listen));
  return {};
}

Result<Findings> check_runtimes(const DoctorContext& context,
                                const std::optional<client::Client>& agent,
                                const std::string& root) {
  Findings findings;
  doctor::RuntimeFacts facts;
  if (std::error_code ignored; !std::filesystem::is_directory(root, ignored))
    facts.missing_root = root;
  std::string mirror = kUsualMirror;
  auto registries = transformed(images::public_registries(), &images::RegistryAddress::name);
  if (const auto status = agent ? images::mirror_status(*agent) : Error{}) {
    facts.has_mirror = true;
    P2P_ASSIGN(Endpoint listen, Endpoint::parse(status->mirror));
    if (listen.address.is_any()) listen.address = *IpAddress::parse("127.0.0.1");
    mirror = listen.to_string();
    registries = status->registry_urls;
    auto unasked = status->registries;
    for (const agent::ServiceRow& service :
         status->services.value_or(std::vector<agent::ServiceRow>())) {
      const std::string& address = service.address;
      std::erase(unasked, address);
      if (service.state != "down") continue;
      findings.push_back(
          {"registry", Level::kWarning, "down", address,
           absl::StrCat("the mirror's last request to ", address, " failed: ", service.problem),
           "check that it is up, and the agent's DNS, proxy variables and certificates"});
    }
    for (const auto& [registry, number] : images::unmirrored_registries(status->running))
      findings.push_back({"registry", Level::kWarning, "unmirrored", registry,
                          absl::StrCat(registry, " bypasses the mirror, and this node runs ",
                                       counted(number, "image"), " of it"),
                          unmirrored_advice()});
    if (status->services && !unasked.empty())
      findings.push_back({"registry", Level::kUnknown, "not_asked", "",
                          "not asked yet by this agent: " + absl::StrJoin(unasked, ", "),
                          "to test a registry, pull an image from it on this host"});
  } else if (agent && status.error().cause != Cause::kUnsupported) {
    return status.error();
  } else if (context.options.agent.never) {
    return findings;
  }
  P2P_ASSIGN(const auto setup, images::setup::parse_mirror_setup(mirror, registries));
  for (const images::setup::RuntimeStatus& runtime : images::setup::runtime_status(root, setup))
    facts.runtimes.push_back({std::string(name_of(runtime.runtime)), runtime.is_set_up,
                              runtime.needs_restart, runtime.sentence, runtime.has_entries});
  doctor::append(findings, doctor::judge_runtimes(facts));
  return findings;
}

void start_own_http_check(Checkup& checkup, Duration timeout, bool reads_url, doctor::Route route) {
  checkup.start("libcurl", [=] {
    doctor::HttpFacts facts = doctor::probe_http("this command", reads_url, "", timeout, {});
    facts.route = route;
    return doctor::judge_http(facts);
  });
}

// Finds nothing in a cluster that cannot have replicas.
Result<Findings> check_replicas(const DoctorContext& context) {
  if (!check_can_replicate(context.options, context.agent)) return Findings();
  const auto listing =
      read_hosts({.requests = true, .timeout = std::min(context.network.timeout, kPlannerTimeout)},
                 context.options, context.agent);
  if (listing) return doctor::judge_replicas(*listing);
  if (listing.error().code == ErrorCode::kInterrupted) return listing.error();
  if (!context.agent) return Findings();
  P2P_ASSIGN(const auto own,
             context.agent->ask_for<agent::HolderStatus>(agent::HolderStatusRequest()));
  if (own.planners != 0 || (own.space_bytes == 0 && own.used_bytes == 0)) return Findings();
  return Findings{doctor::judge_no_planner(listing.error().message)};
}

// Only a URL can show whether the difference matters.
Findings compare_proxies(const client::Client& client) {
  const std::string difference = client::proxy_difference(client);
  if (difference.empty()) return {};
  return {{"proxy", doctor::Level::kInfo, "only_command", "", difference,
           absl::StrCat("if origins need one, ", client::kAgentProxyAdvice)}};
}

// The hosts that `source` itself names. A name is not resolved, so that the test can start at once.
std::optional<Link> witnesses_of(const std::string& source) {
  if (const auto name = NameLink::parse(source)) return Link{{}, name->trackers};
  if (const auto link = read_link(source)) return *link;
  return std::nullopt;
}

void start_host_checks(Checkup& checkup, const DoctorContext& context,
                       const std::optional<Link>& link) {
  const Duration timeout = context.network.timeout;
  checkup.start(
      "fuse", [] { return doctor::judge_fuse(doctor::probe_fuse()); }, timeout);
  checkup.start(
      "subnet", [] { return doctor::judge_subnet(find_neighbour_overflow()); }, timeout);
  checkup.start("replicas", [&context] { return check_replicas(context); });
  if (context.agent) {
    checkup.start("tracker", [&context, link] {
      return context.findings_of({.check = "network", .link = link});
    });
    checkup.start("libcurl", [&context] { return context.findings_of({"http"}); });
    checkup.start("proxy", [&context] { return compare_proxies(*context.agent); });
    checkup.start(
        "disk", [&context] { return context.findings_of({"disk"}); }, 2 * timeout);
    return;
  }
  checkup.start("tracker", [&context, link]() -> Result<Findings> {
    net::SteppedLoop loop{std::stop_token()};
    P2P_ASSIGN(const auto facts, doctor::probe_network(loop, context.network, link));
    return doctor::judge_network(facts);
  });
  checkup.start(
      "disk", [&context] { return Findings{doctor::judge_disk(context.own_disk())}; }, 2 * timeout);
}

DoctorSource start_source_checks(Checkup& checkup, const DoctorContext& context,
                                 const SourceOptions& options) {
  const auto source = checkup.run<DoctorSource>(
      kDoctorSteps * context.network.timeout,
      [&context, options] { return resolve_for_doctor(context, options); });
  if (!source || !*source) {
    checkup.add_failure("source", source ? std::optional(source->error()) : std::nullopt);
    return {};
  }
  checkup.add((*source)->findings);
  checkup.start("peers", [&context, found = **source] { return check_source(context, found); });
  return **source;
}

void start_rollout_checks(Checkup& checkup, const DoctorContext& context,
                          const std::string& source) {
  std::vector<NameLink> names;
  if (source.empty()) names = release::known_names();
  if (const auto name = NameLink::parse(source)) names = {*name};
  for (std::size_t i = 0; i < std::min(names.size(), kMaxCheckedNames); ++i)
    checkup.start("rollout", [&context, name = names[i]] { return check_rollout(context, name); });
}

// Also reads the key into the context.
void check_key(Checkup& checkup, DoctorContext& context, bool is_agents_file, bool may_be_closed) {
  const std::string file = context.options.cluster_key;
  using Read = std::pair<doctor::KeyFacts, Keyring>;
  const auto read = checkup.run<Read>(context.network.timeout, [file] {
    auto keys = read_cluster_keys(file);
    return Read{doctor::probe_key(file, keys), keys ? *keys : Keyring()};
  });
  context.network.is_key_unavailable = may_be_closed || !file.empty();
  if (!read || !*read) return checkup.add_failure("key", std::nullopt);
  doctor::KeyFacts facts = (*read)->first;
  context.network.keys = (*read)->second;
  facts.is_agents_file = is_agents_file;
  if (context.agent) {
    facts.agent_hints = context.agent->status().key_hints;
    facts.agent_failure = context.agent->status().key_file_problem;
  }
  if (context.agent || !file.empty() || !may_be_closed) checkup.add(doctor::judge_key(facts));
}

FoundAgent find_agent(Checkup& checkup, const DoctorOptions& options,
                      const std::optional<AgentConfig>& config) {
  if (options.agent.never) return {};
  const std::string named =
      options.agent.socket.empty() && config ? config->socket : options.agent.socket;
  const bool is_expected = !named.empty() || (config && config->is_in_use);
  const auto found = checkup.run<FoundAgent>(from_seconds(options.timeout_seconds),
                                             [=] { return examine_agent(named, is_expected); });
  if (found && *found) return **found;
  FoundAgent failed{{found ? AgentFacts::State::kFails : AgentFacts::State::kHangs,
                     named.empty() ? socket_to_examine() : named}};
  if (found) failed.facts.detail = found->error().message;
  return failed;
}

// Replaces the verdicts and advice that hold only on a plain host.
Findings adapted_to_pod(Findings findings) {
  for (Finding& finding : findings) {
    if (finding.check == "fuse" && finding.cause == "missing") finding.advice.clear();
    if (finding.check == "runtime" && finding.cause == "not_found" && finding.subject.empty())
      finding.advice = kPodRuntimeAdvice;
    // A tracker in a pod may see this node at its address in the pod network, which no peer uses.
    if (finding.check == "inbound" && finding.cause == "other_address") {
      finding.level = Level::kUnknown;
      finding.advice = "seed a file here, and run `p2p doctor LINK` on another node";
    }
  }
  return findings;
}

// Replaces the advice for systemd, if the user runs the services of `p2p init` or `p2p join`.
Findings adapted_to_user_services(Findings findings) {
  const auto folder = joined_user_folder();
  if (!folder) return findings;
  for (Finding& finding : findings) {
    const auto is = [&](const char* check, const char* cause) {
      return finding.check == check && finding.cause == cause;
    };
    if (is("agent", "not_running") || is("agent", "stale_socket"))
      finding.advice = "start it by `" + service_command("agent") + "`";
    if (is("config", "needs_restart"))
      finding.advice = "stop the agent, and start it by `" + service_command("agent") + "`";
    if (is("tracker", "refused") && may_exist(*folder / "tracker.toml"))
      finding.advice += "; this host's tracker starts by `" + service_command("tracker") + "`";
  }
  return findings;
}

Result<Findings> examine(const DoctorOptions& options, Checkup& checkup, DoctorContext& context,
                         const SourceOptions& source) {
  std::string config_file = options.agent.never ? "" : origins().config_file;
  const auto folder = joined_user_folder() ? joined_user_folder() : joined_folder();
  const auto usual = folder.value_or(kPackagedConfigFolder) / "agent.toml";
  if (config_file.empty() && !options.agent.never && options.agent.socket.empty() &&
      access(usual.c_str(), F_OK) == 0)
    config_file = usual;
  CheckedConfig config = check_agent_config(config_file);
  const FoundAgent agent = find_agent(checkup, options, config.config);
  const AgentFacts::State state = agent.facts.state;
  const bool is_alone = state == AgentFacts::State::kAbsent && !agent.facts.is_expected;
  checkup.add(doctor::judge_agent(agent.facts));
  if (state == AgentFacts::State::kRunning) {
    context.agent = agent.client;
    if (agent.info.config_file != config_file) config = check_agent_config(agent.info.config_file);
    if (config.config)
      config.finding = doctor::judge_config(agent.info.config_file, config.config->settings,
                                            agent.info.settings);
    for (const char* flag : {"--listen", "--advertise", "--gossip", "--join"})
      warn_of_no_effect(flag, "with an agent, whose settings are checked; pass --no-agent");
  } else if (!is_alone) {
    adopt_settings(context, agent, config.config);
  }
  if (config.finding && (!is_alone || config.finding->level == Level::kProblem))
    checkup.add(*config.finding);
  if (std::error_code ignored; context.folder.empty())
    context.folder = std::filesystem::current_path(ignored);
  // Listening at the port of an agent that is down could keep it from starting.
  P2P_TRY(set_up_network(context, is_alone));
  check_key(checkup, context, options.cluster_key.empty(), !is_alone && !config.config);

  const bool is_of_service = config_file == usual && !joined_user_folder();
  if (is_of_service && config.config && !agent.client)
    checkup.start("disk", [store = config.config->store] { return check_store_sandbox(store); });
  start_host_checks(checkup, context, witnesses_of(source.text));
  start_rollout_checks(checkup, context, source.text);
  checkup.start(
      "runtime",
      [&context, client = agent.client, root = options.root] {
        return check_runtimes(context, client, root);
      },
      2 * context.network.timeout);
  const DoctorSource found =
      source.text.empty() ? DoctorSource() : start_source_checks(checkup, context, source);
  if (const bool reads_url = origin::is_url(source.text); reads_url || !context.agent)
    start_own_http_check(checkup, context.network.timeout, reads_url, found.route);
  if (context.agent)
    checkup.start("fetch", [&context, id = found.id] {
      return context.findings_of({.check = "fetches", .id = id});
    });
  else if (is_alone)
    checkup.add({"fetch", Level::kInfo, "no_agent", "",
                 "fetches are measured only if they go through an agent"});
  return is_in_pod() ? adapted_to_pod(checkup.finish())
                     : adapted_to_user_services(checkup.finish());
}

Result<int> run_doctor(const DoctorOptions& options) {
  if (options.agent.socket.starts_with("tcp://") && !options.agent.never)
    return usage_error(
        "--agent: doctor needs the agent's socket; run it without --agent, as root on the "
        "agent's host or in its pod");
  if (options.timeout_seconds > doctor::kMaxTimeoutSeconds)
    return usage_error("--timeout: at most ", doctor::kMaxTimeoutSeconds, " seconds");
  // The findings replace the progress notes of the checks, except with --verbose.
  if (net::logs(net::LogLevel::kInfo) && !net::logs(net::LogLevel::kDebug))
    net::set_log_level(net::LogLevel::kWarn);
  SourceOptions source = options.source;
  P2P_ASSIGN(source.text, read_link_text(source.text));
  DoctorContext context{options};
  context.network.timeout = from_seconds(options.timeout_seconds);
  Checkup checkup(context.network.timeout);
  const auto findings =
      client::read_answers([&] { return examine(options, checkup, context, source); });
  if (findings && options.json)
    for (const Finding& finding : *findings) print_json(finding);
  else if (findings)
    print(doctor::report_text(*findings));
  const int code = !findings                        ? fail(findings.error())
                   : doctor::has_problem(*findings) ? kFailed
                                                    : kOk;
  checkup.exit_if_stuck(code);
  return code;
}

}  // namespace

void add_doctor(CommandSpec& app, Run& run) {
  const auto [command, options] = add_command(
      app, run, "doctor", run_doctor, "Find out why transfers on this host fail or are slow");
  add_option(
      *command, "SOURCE", options->source.text,
      "Also check this link, name link, URL, or name or id from `p2p list`; - reads it from stdin");
  add_json_flag(*command, options->json, "Print one JSON object per finding");
  add_own_option(*command, "--timeout", &options->timeout_seconds,
                 "How long to wait for each response")
      ->time(seconds_from(0.1))
      ->show_default();
  add_own_option(
      *command, "--root FOLDER", &options->root,
      "The folder with the host's files, to check its container runtime from a container");
  add_source_options(*command, options->source, "P2P_DOCTOR_");
  add_network_options(*command, *options);
  add_origin_options(*command, *options);
  add_list_option(*command, "--advertise HOST[:PORT]", options->advertised,
                  "The address at which other hosts reach this one; may be repeated")
      ->group(FlagGroup::kNetwork);
  for (FlagSpec& flag : command->flags)
    if (flag.name == "--tracker" || flag.name == "--join" || flag.name == "--cluster-key")
      flag.inherits("fetch");
  command->footer(
      "Example:\n"
      "  p2p doctor                  check this host and its running fetches\n"
      "  p2p doctor 'p2p://...#...'  also check who has this content\n\n"
      "Checks the agent, the key, trackers and members, whether peers can connect to this host, "
      "disk space, libcurl, FUSE, the container runtime and rollouts. For each fetch of the agent "
      "it names "
      "the bottleneck. It uses the agent's settings, changes nothing and stores no data. To check "
      "the flags of a fetch that runs without the agent, pass the same ones and --no-agent.\n\n"
      "Exit codes: 0: no problem was found, though there may be warnings; 1: a problem was found.");
}

}  // namespace p2p::cli
