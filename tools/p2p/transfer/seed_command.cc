// p2p seed: scans, prints the link, serves.
#include "tools/p2p/transfer/seed_command.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "agent/socket_path.h"
#include "base/counted.h"
#include "base/exit_code.h"
#include "base/shell_word.h"
#include "base/units.h"
#include "client/agent_engine.h"
#include "client/store_client.h"
#include "content/pasted_link.h"
#include "crypto/digest.h"
#include "engine/kept_hashes.h"
#include "engine/network.h"
#include "net/log.h"
#include "net/state/key_file_watch.h"
#include "os/key_file.h"
#include "os/rooted.h"
#include "storage/records/seed_state.h"
#include "storage/scan/scan.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/engine_choice.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/host_setup.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/limit_options.h"
#include "tools/p2p/operator_keys.h"
#include "tools/p2p/parser/variables.h"
#include "tools/p2p/progress_line.h"
#include "tools/p2p/service_text.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/transfer/piped_file.h"
#include "tools/p2p/transfer/private_archive.h"
#include "tools/p2p/transfer/store_import.h"

namespace p2p::cli {
namespace {

// What is seeded of stdin is called so where no name is given.
constexpr const char* kPipedName = "stdin";

Result<Scan> scan(const SeedOptions& options, const std::optional<ContentId>& expected = {}) {
  ProgressLine line;
  P2P_ASSIGN(ScanOptions how, scan_options(line, options.chunk_size));
  how.name = options.name;
  how.tree = options.tree;
  how.expected = expected;
  if (expected) how.on_refused = nullptr;  // the caller goes on after a failure
  using enum engine::KeptHashes;
  const auto use = options.is_piped ? kIgnore : options.rehash ? kReplace : kUse;
  const auto scan_once = [&](const ScanOptions& each) {
    return engine::scan_with_kept_hashes({options.paths.begin(), options.paths.end()}, each, use);
  };
  P2P_ASSIGN(Scan scanned, scan_with_either_cuts(std::move(how), scan_once));
  // The notes about stdin would describe its temporary file.
  if (!expected && !options.is_piped)
    for (const std::string& note : scanned.notes) net::log_warn(note);
  return scanned;
}

// The content of a link that this host has already: the manifest comes from the path where that
// gives the same id, else from the link's peers; then every chunk is checked.
Result<Scan> source_of_link(const SeedOptions& options, const Link& link) {
  if (auto scanned = scan(options, link.content);
      scanned && content_id_of(encode_manifest(*scanned->manifest)) == link.content)
    return scanned;
  if (options.paths.size() > 1)
    return usage_error("these paths do not match the link; give the one file or folder that does");
  P2P_ASSIGN(const FoundManifest found, fetch_manifest({{link}}, options));
  Scan source{.manifest = found.manifest};
  ProgressLine line;
  P2P_ASSIGN(const ScanOptions how, scan_options(line, ""));
  P2P_ASSIGN(source.files, open_checked_source(source.manifest, options.paths.front(), how.job,
                                               read_mode(options.tree)));
  return source;
}

bool wants_copies(const SeedOptions& options) { return !options.copies.copies.empty(); }

Result<engine::SeedRequest> seed_request(const SeedOptions& options, const ScanOptions& how) {
  engine::SeedRequest request{
      {}, {}, {}, how.chunk_bytes, options.name, options.tree, options.rehash};
  for (const std::string& given : options.paths) {
    std::error_code failure;
    request.paths.push_back(std::filesystem::absolute(given, failure));
    if (failure) return system_error("find", given, failure.value());
  }
  if (!options.link.empty()) P2P_SET(request.link, read_link(options.link));
  return request;
}

// Hashes the paths into `request` before it listens, since the same content gets the same secret
// and port as last time, and so the same link. One more seeder of a link remembers nothing.
Result<std::unique_ptr<engine::LocalEngine>> start_seeder(net::Loop& loop,
                                                          const SeedOptions& options,
                                                          engine::SeedRequest& request) {
  engine::EngineConfig config;
  engine::NetworkConfig& network = config.network;
  P2P_ASSIGN(network, network_config(options, request.link.value_or(Link()).members));
  network.answers_announces = true;
  if (request.link && network.cluster_keys.empty())
    P2P_TRY(peer_secret(*request.link, std::nullopt));
  P2P_ASSIGN(Scan scanned, request.link ? source_of_link(options, *request.link) : scan(options));
  scanned.notes.clear();  // scan() has reported them
  request.scan = std::make_shared<Scan>(std::move(scanned));
  const Manifest& manifest = *request.scan->manifest;
  const bool any_port = network.listen->port == 0;
  std::optional<SeedState> state;
  if (!request.link) {
    if (options.paths.size() > 1)
      net::log_info("these ", options.paths.size(), " paths are seeded as one folder, ",
                    manifest.name);
    request.scan->encoded = encode_manifest(manifest);
    request.link.emplace().content = content_id_of(request.scan->encoded);
    P2P_ASSIGN(state, load_seed_state(request.link->content));
    if (network.cluster_keys.empty()) request.link->secret = state->secret;
    if (any_port) network.preferred_port = state->port;
  }
  auto local = std::make_unique<engine::LocalEngine>(loop, std::move(config));
  P2P_TRY(local->start());
  if (!state) return local;
  if (any_port && state->port == 0) state->port = local->network().local().port;
  if (Status saved = save_seed_state(request.link->content, *state); !saved)
    net::log_warn("cannot save the seed's state, so the link will change next time: " +
                  saved.error().message);
  return local;
}

// One run of the command, on the agent's engine or its own.
class SeedRun {
 public:
  // `stays`: the seeding ends with this process, although an agent does it.
  SeedRun(const SeedOptions& options, std::optional<client::Client> agent, bool stays)
      : options_(options), callee_{loop_, std::move(agent)}, stays_(stays || !callee_.agent) {}

  // Returns once peers can fetch the content.
  Status start() {
    ProgressLine line;
    P2P_ASSIGN(const ScanOptions how, scan_options(line, options_.chunk_size));
    P2P_ASSIGN(engine::SeedRequest request, seed_request(options_, how));
    const WalkOptions walk{options_.name, true, options_.tree};
    P2P_TRY(callee_.agent ? use_agent(request) : use_own_engine(request));
    engine::SeedEvents events{how.job.progress, how.on_refused,
                              [](const std::string& note) { net::log_warn(note); }};
    events.on_seeded = [this](const Result<engine::Seeded>& outcome) {
      // The request for copies reports a later failure itself.
      if (seeded_ && wants_copies(options_)) return;
      seeded_ = outcome;
      loop_.stop();
    };
    events.on_fetcher_gone = [this](const node::Fetcher& fetcher, bool complete) {
      if (shown_) shown_->on_fetcher_gone(fetcher, complete);
    };
    handle_ = engine_->seed(request, std::move(events));
    loop_.on_termination([this](int signal) { on_signal_(signal); });
    loop_.run();
    if (seeded_ && callee_.agent && options_.tree.archive)
      for (const auto& path : request.paths) warn_of_private_archive(*callee_.agent, path);
    if (seeded_) return {};
    if (!callee_.agent || seeded_.error().code != ErrorCode::kIo ||
        !walk_paths(request.paths, walk))
      return seeded_.error();
    return io_error(
        seeded_.error().cause, "this user can read ", absl::StrJoin(options_.paths, ", "),
        ", but the agent cannot seed it. Give the agent's user read access, or pass --no-agent "
        "with the cluster's --tracker and --cluster-key. The agent's error: ",
        seeded_.error().message);
  }

  // In place of start(), for files that only this process can read.
  Status start_from_store() {
    engine::SeedRequest request;
    if (!options_.link.empty()) P2P_SET(request.link, read_link(options_.link));
    P2P_ASSIGN(request.trackers, parse_trackers(options_.trackers));
    P2P_ASSIGN(Scan scanned,
               request.link ? source_of_link(options_, *request.link) : scan(options_));
    request.paths.assign(options_.paths.begin(), options_.paths.end());
    request.scan = std::make_shared<Scan>(std::move(scanned));

    warn_of_private_archive(*callee_.agent, *request.scan->manifest);
    auto imported = import_into_store(loop_, *callee_.agent, std::move(request));
    if (!imported)
      return imported.error().prefixed("cannot copy " + options_.paths.front() +
                                       " into the agent's store: ");
    stored_ = *std::move(imported);

    // A release and a request for replicas make their own references.
    if (!options_.on_link && !wants_copies(options_)) {
      P2P_TRY(client::set_pinned(*callee_.agent, stored_->content().hex(), {true}));
      warn_of_earlier_pins();
    }

    P2P_ASSIGN(const Link link, client::link_of(*callee_.agent, stored_->content().hex()));
    seeded_ = engine::Seeded{link, true};
    engine_ = std::make_unique<client::AgentEngine>(loop_, *callee_.agent);
    loop_.on_termination([this](int signal) { on_signal_(signal); });
    return {};
  }

  // Prints the link. Returns when the seeding has ended, or the agent or replicas have taken over.
  Result<int> finish() {
    const Link link = seeded_->link;
    if (options_.on_manifest && callee_.agent) P2P_TRY(read_agents_manifest(link));
    if (!options_.on_link) P2P_TRY(print_link(link));
    if (wants_copies(options_)) P2P_TRY(replicate(link));
    if (options_.on_link) P2P_TRY(hand_over(link));
    if (callee_.agent) warn_of_failing_services(*callee_.agent, link);
    if (wants_copies(options_)) return kOk;
    if (stays_) return serve();
    const std::string paths = absl::StrJoin(options_.paths, ", ");
    if (!options_.on_link)
      net::log_info(seeded_->in_store
                        ? "the agent has " + paths + " in its store" + (stored_ ? "" : " already") +
                              ", and seeds it from there; it is "
                              "pinned until `p2p unpin` or `p2p rm`"
                        : "the agent seeds " + paths + " in place, until `p2p rm`");
    return kOk;
  }

 private:
  // The pins stay, since the links of those versions may be in use.
  void warn_of_earlier_pins() const {
    const auto earlier = record_pinned_version(*callee_.agent, options_.paths, stored_->content());
    if (!earlier)
      return net::log_warn("cannot look for earlier pinned versions: ", earlier.error().message);
    if (earlier->empty()) return;

    std::string command = "p2p unpin ";
    if (demands_agent(options_.agent))
      command += "--agent " + shell_word(callee_.agent->socket().string()) + " ";
    net::log_warn("the agent's store still pins ", counted(earlier->size(), "earlier version"),
                  " of ", absl::StrJoin(options_.paths, ", "),
                  "; if only the new link is needed, run `", command, absl::StrJoin(*earlier, " "),
                  "`");
  }

  Status use_agent(engine::SeedRequest& request) {
    P2P_ASSIGN(request.trackers, parse_trackers(options_.trackers));
    request.is_transient = stays_ || wants_copies(options_) || options_.is_pinned_by_caller;
    // Other inodes may hold the same files, as in a container, so this needs a way to go on.
    if (options_.on_link || (joined_folder() && !demands_agent(options_.agent)))
      request.identity = engine::identity_of(request.paths);
    // The agent may be able to read more than this user, and somebody else may have made the
    // symlinks.
    if (options_.tree.dereference)
      P2P_TRY(walk_paths(request.paths, {options_.name, true, options_.tree, tell}));
    engine_ = std::make_unique<client::AgentEngine>(loop_, *callee_.agent);
    summary_ = absl::StrJoin(options_.paths, ", ") + " through the agent";
    return {};
  }

  Status use_own_engine(engine::SeedRequest& request) {
    keys_.emplace(loop_, options_.cluster_key);  // before the file is read
    P2P_ASSIGN(auto local, start_seeder(loop_, options_, request));
    callee_.local = local.get();
    engine_ = std::move(local);
    keys_->set_on_change(
        [this](const Keyring& ring) { callee_.local->network().set_cluster_keys(ring); });
    const Manifest& manifest = *request.scan->manifest;
    if (options_.on_manifest) options_.on_manifest(manifest);
    summary_ = absl::StrCat(manifest.name, ": ", format_bytes(manifest.layout().total_bytes),
                            " in ", counted(manifest.layout().chunk_count(), "chunk", "chunks"));
    return {};
  }

  // Calls `on_manifest`. Fails only if the command is interrupted or the seeding ends meanwhile.
  Status read_agents_manifest(const Link& link) {
    const engine::Request request{.source = link, .demand = engine::Demand::kManifest};
    if (!client::AgentEngine::supports(*callee_.agent, request)) return {};

    bool is_open = false, is_interrupted = false;
    engine::Events events;
    events.on_open = [&] {
      is_open = true;
      loop_.stop();
    };
    events.on_complete = [this](const engine::FetchProgress&) { loop_.stop(); };
    events.on_failed = [this](const Error&) { loop_.stop(); };
    const auto usual_handler = std::exchange(on_signal_, [&](int) {
      is_interrupted = true;
      loop_.stop();
    });

    const auto lookup = engine_->open(request, std::move(events));
    loop_.run();
    on_signal_ = usual_handler;

    if (is_interrupted) return interrupted_error("interrupted");
    if (!seeded_) return seeded_.error();
    if (is_open) options_.on_manifest(*lookup->manifest());
    return {};
  }

  // Seeding is useless if nobody gets the link, unless it was given with --link.
  Status print_link(const Link& link) const {
    const std::string line = link_line(link, options_.json);
    if (stays_ && !options_.link.empty()) {
      print_or_warn(line);
      return {};
    }
    print(line);
    return flush_answer();
  }

  // If the agent has dropped the content meanwhile, the seed's own failure has the reason.
  Status hand_over(const Link& link) {
    Status taken = options_.on_link(link);
    if (!handle_) return taken;

    const bool is_dropped = !taken && taken.error().code == ErrorCode::kUsage &&
                            taken.error().cause == Cause::kNotFound;
    if (!is_dropped || !options_.is_pinned_by_caller || wants_copies(options_)) return taken;
    loop_.run();
    return seeded_ ? taken : seeded_.error();
  }

  // Says good-bye to the peers, and then stops the loop. A second call stops it at once.
  void stop() {
    if (callee_.local != nullptr && callee_.local->stopping()) return loop_.stop();
    engine_->stop(Duration::zero(), [this] { loop_.stop(); });
  }

  Status replicate(const Link& link) {
    replica::ReplicateOrder order = copies_order(options_.copies);
    order.is_seed = true;
    order.stored = {link.content};
    order.wait = true;
    P2P_TRY(set_signers(order, options_, callee_.agent));
    order.trackers = with_tracker_ports(options_.trackers);
    if (order.trackers.empty() && !callee_.agent)
      for (const HostPort& tracker : link.trackers) order.trackers.push_back(tracker.to_string());
    CopiesProgress progress(options_.json);
    Result<nlohmann::json> result = Error{};
    std::unique_ptr<client::Call> call;
    const auto on_end = [&](const Result<nlohmann::json>& last) {
      result = last;
      call.reset();
      loop_.stop();
    };
    on_signal_ = [&, seen = false](int) mutable {
      if (std::exchange(seen, true)) std::_Exit(kInterrupted);
      if (call) call->interrupt();
    };
    std::uint64_t bytes = 0;
    const auto on_progress = [&](const nlohmann::json& event) {
      bytes = event.value("bytes", bytes);
      progress.on_progress(event);
    };
    const auto request = [&] {
      call = replica::start_order(callee_, order, {on_progress, on_end});
      loop_.run();
    };
    if (options_.copies.before_request) options_.copies.before_request(link.content);
    request();
    if (!result && result.error().code == ErrorCode::kLimit && options_.copies.free_space) {
      if (const Status freed = options_.copies.free_space(link.content, bytes, result.error()))
        request();
      else
        result = freed.error();
    }
    loop_.post([this] { stop(); });
    loop_.run();
    if (!result) return result.error();
    progress.on_done(*result);
    if (options_.copies.on_replicated) options_.copies.on_replicated(*result);
    return {};
  }

  Result<int> serve() {
    const std::shared_ptr<void> beside = options_.beside ? options_.beside(loop_) : nullptr;
    shown_.emplace(loop_, options_.json, *handle_, [this] { stop(); });
    on_signal_ = [this](int signal) { shown_->on_signal(signal); };
    shown_->say("seeding " + summary_ + "; stop with Ctrl-C");
    loop_.run();
    if (seeded_) return kOk;
    // The agent was interrupted, not this command.
    if (seeded_.error().code != ErrorCode::kInterrupted) return seeded_.error();
    return unreachable_error(Cause::kConnectionLost, seeded_.error().message);
  }

  const SeedOptions& options_;
  net::Loop loop_;
  client::Callee callee_;
  const bool stays_;
  std::optional<net::KeyFileWatch> keys_;
  std::optional<SeedProgress> shown_;
  std::unique_ptr<engine::Engine> engine_;
  std::unique_ptr<engine::SeedHandle> handle_;
  std::unique_ptr<engine::Handle> stored_;  // in place of `handle_`; see start_from_store()
  Result<engine::Seeded> seeded_ = interrupted_error("interrupted");
  std::string summary_;
  std::function<void(int)> on_signal_ = [this](int) { loop_.stop(); };
};

// P2P_LINK says what to fetch. Where that is what lies at the path, this is one more seeder of it,
// as with --link.
std::string link_of_environment(const SeedOptions& options) {
  const std::string text = variable("P2P_LINK");
  const auto link = text.empty() ? Result<Link>(Error{}) : parse_pasted_link(text);
  if (!link) return "";
  const auto source = scan(options, link->content);
  const bool same = source && content_id_of(encode_manifest(*source->manifest)) == link->content;
  return same ? text : "";
}

void warn_of_bypass(const std::string& reason) {
  net::log_warn("running without the agent, and without its cluster key and trackers: " + reason);
}

// Released versions seed several paths in the foreground, with the same link each time, and
// scripts rely on both. An agent without a cluster key would make a new secret for each run.
Result<std::optional<client::Client>> agent_for_seed(const SeedOptions& options, bool stays) {
  const std::optional<client::Client> none;
  if (options.is_piped) {
    const std::string why = "an agent cannot seed stdin";
    if (demands_agent(options.agent))
      return usage_error(why + "; pass --no-agent, or put the data in one file or folder");
    if (agent_listens(options.agent)) warn_of_bypass(why);
    return none;
  }
  const bool is_optional = options.paths.size() > 1 && !demands_agent(options.agent);
  P2P_ASSIGN(auto agent,
             choose_agent(options, is_optional ? AgentUse::kIfCompatible : AgentUse::kIfRunning));
  if (!agent || !stays || !agent->status().key_hints().empty()) return agent;
  warn_of_bypass("to hand several paths over to it, pass --agent " + agent->socket().string());
  return none;
}

// On a host of `p2p join`, the agent cannot read a private home folder or /tmp. This process can
// bring such files to the cluster itself.
bool take_cluster_of(const client::Client& agent, SeedOptions& options) {
  const auto folder = joined_folder();
  if (!folder) return false;
  const auto keys = read_cluster_keys(*folder / kClusterKeyName);
  if (!keys || !shares_key(agent, *keys) || demands_agent(options.agent)) return false;
  options.cluster_key = *folder / kClusterKeyName;
  for (const auto& tracker : agent.status().trackers)
    options.trackers.push_back(tracker.to_string());
  return true;
}

// Whether a seed in this process lacks the key of the host's cluster only because no agent runs.
bool misses_cluster_key(const SeedOptions& options) {
  if (!options.cluster_key.empty() || !options.link.empty()) return false;
  if (!joined_folder() || wants_copies(options)) return false;
  return !options.agent.never && !agent_listens(options.agent);
}

Result<int> seed_what_is_there(const SeedOptions& given) {
  SeedOptions options = given;
  if (options.link.empty()) options.link = link_of_environment(options);
  const bool stays =
      options.paths.size() > 1 && !demands_agent(options.agent) && !wants_copies(options);
  P2P_ASSIGN(const auto agent, agent_for_seed(options, stays));
  if (!agent && misses_cluster_key(options))
    net::log_warn("this host is in a cluster, but the link will work without the cluster key: " +
                  agent::no_agent_error().message);
  if (wants_copies(options))
    P2P_TRY(check_can_replicate(options, agent, !agent && !options.link.empty()));
  auto run = std::make_unique<SeedRun>(options, agent, stays);
  const Status started = run->start();
  if (started) return run->finish();
  const Error& why = started.error();
  const bool may_do_better =
      stays ? why.code != ErrorCode::kInterrupted : why.code == ErrorCode::kIo;
  if (!agent || !may_do_better ||
      !walk_paths({options.paths.begin(), options.paths.end()}, {options.name, true, options.tree}))
    return why;

  // A release must outlast this process, in replicas or else in the agent's store.
  const bool needs_store = options.on_link && !wants_copies(options);
  if (!needs_store && take_cluster_of(*agent, options)) {
    net::log_info("seeding from this process, since the agent cannot read the files");
  } else if (options.on_link || (why.cause == Cause::kPermissionDenied && !stays)) {
    net::log_info("copying the files into the agent's store, since it cannot read them");
    run = std::make_unique<SeedRun>(options, agent, stays);
    if (const Status stored = run->start_from_store(); !stored)
      return stored.error().cause == Cause::kPermissionDenied ? why : stored.error();
    return run->finish();
  } else if (stays) {
    warn_of_bypass(why.message);
  } else {
    return why;
  }

  run = std::make_unique<SeedRun>(options, std::nullopt, stays);
  P2P_TRY(run->start());
  return run->finish();
}

Result<int> run_seed(const SeedOptions& given) {
  if (!wants_copies(given))
    for (const char* flag : {"--for", "--timeout"}) warn_of_no_effect(flag, "without --copies");
  SeedOptions options = given;
  P2P_TRY(prepare_seed(options));
  return seed(options);
}

}  // namespace

Status prepare_seed(SeedOptions& options) {
  const TreeFlags& flags = options.tree_flags;
  const bool needs_path =
      !flags.exclude.empty() || !flags.exclude_from.empty() || flags.dereference || flags.archive;
  if (needs_path && options.paths == std::vector<std::string>{"-"})
    return usage_error(
        "--exclude, --exclude-from, --dereference and --archive need a path: stdin has no "
        "file names or metadata");
  P2P_ASSIGN(options.tree, read_tree_flags(flags, options.paths));
  return {};
}

Result<int> seed(const SeedOptions& options) {
  if (options.copies.copies == "0")
    return usage_error(
        "--copies needs at least 1; `p2p replicate LINK --copies 0` withdraws a request");
  if (std::find(options.paths.begin(), options.paths.end(), "-") == options.paths.end())
    return seed_what_is_there(options);
  if (options.paths.size() > 1)
    return usage_error(
        "- (stdin) cannot be combined with other paths; seed them separately, or write "
        "./- for a file of that name");
  P2P_ASSIGN(const auto piped, PipedFile::read());
  SeedOptions of_file = options;
  of_file.paths = {piped->path().string()};
  of_file.is_piped = true;
  if (of_file.name.empty()) of_file.name = kPipedName;
  return seed_what_is_there(of_file);
}

void add_seeding_options(CommandSpec& command, SeedOptions& options) {
  add_tree_flags(command, options.tree_flags);
  add_list_option(command, "--tracker HOST[:PORT]", options.trackers,
                  "A tracker to put in the link. The content is announced to two of them, with "
                  "failover to the others");
  add_gossip_options(command, options.gossip);
  add_flag_option(command, "--listen ADDR:PORT", options.listen,
                  "Address to listen on for peers; any free port by default")
      ->group(FlagGroup::kNetwork);
  add_advertise_option(command, options);
  add_flag_option(command, "--chunk-size SIZE", options.chunk_size,
                  "A power of two from 64KiB to 4MiB; by default chosen by the content's size")
      ->group(FlagGroup::kSelection);
  add_file_option(command, "--cluster-key", options.cluster_key,
                  "Cluster key file, made by `p2p keygen`; fetching then requires the key");
  add_zone_option(command, options);
  add_flag_option(command, "--rehash", options.rehash,
                  "Hash all files again instead of using cached hashes")
      ->group(FlagGroup::kSelection);
  add_limit_options(command, options.limits);
  add_threads_option(command, options);
  add_agent_options(command, options.agent, true);
}

void add_seed(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "seed", run_seed, "Share a file or folder, and print its link");
  add_option(*command, "PATH", options->paths,
             "The file or folder; several paths become one folder, and - reads stdin")
      ->required();
  add_flag_option(*command, "--name NAME", options->name,
                  "The content's name; by default the path's, or that of the paths' common folder");
  add_flag_option(*command, "--link LINK", options->link,
                  "Seed an existing link, after verifying that PATH matches it");
  add_copies_option(*command, options->copies,
                    "Replicate to this many agents, or all, and exit once the replicas are on disk")
      ->group(FlagGroup::kReplicas);
  add_copies_time_options(*command, options->copies);
  add_operator_key_option(*command, *options);
  add_seeding_options(*command, *options);
  add_json_flag(*command, options->json, kJsonEventsHelp);
  command->footer(
      "Example:\n"
      "  p2p seed big.iso\n"
      "  p2p seed *.iso --name images\n"
      "  p2p seed app --archive --exclude .git --exclude-from app/.gitignore\n"
      "  p2p seed ./release --tracker tracker.example:7000 --advertise 10.0.0.5");
}

}  // namespace p2p::cli
