// p2p seed: scans, prints the link, serves.
#include "tools/p2p/transfer/seed_command.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "agent/socket_path.h"
#include "base/counted.h"
#include "base/shell_word.h"
#include "base/units.h"
#include "client/store_client.h"
#include "content/pasted_link.h"
#include "crypto/digest.h"
#include "engine/seed/kept_hashes.h"
#include "net/log.h"
#include "os/key_file.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "os/state_folder.h"
#include "storage/records/seed_state.h"
#include "storage/scan/scan.h"
#include "tools/p2p/engine_choice.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/host_setup.h"
#include "tools/p2p/joined_cluster.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/kept_manifests.h"
#include "tools/p2p/limit_options.h"
#include "tools/p2p/operator_keys.h"
#include "tools/p2p/parser/variables.h"
#include "tools/p2p/progress_line.h"
#include "tools/p2p/service_text.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/transfer/private_replicas.h"
#include "tools/p2p/transfer/seed_progress.h"
#include "tools/p2p/transfer/seed_versions.h"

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
  const auto use = options.piped ? kIgnore : options.rehash ? kReplace : kUse;
  const auto scan_once = [&](const ScanOptions& each) {
    return engine::scan_with_kept_hashes({options.paths.begin(), options.paths.end()}, each, use);
  };
  P2P_ASSIGN(Scan scanned, scan_with_either_cuts(std::move(how), scan_once));
  // The notes about stdin would describe its temporary file.
  if (!expected && !options.piped)
    for (const std::string& note : scanned.notes) net::log_warn(note);
  return scanned;
}

// The content of a link that this host has already: the manifest comes from the path where that
// gives the same id, else from an earlier fetch or the link's peers; then every chunk is checked.
Result<Scan> source_of_link(const SeedOptions& options, const Link& link) {
  if (auto scanned = scan(options, link.content);
      scanned && content_id_of(encode_manifest(*scanned->manifest)) == link.content)
    return scanned;
  if (options.paths.size() > 1)
    return usage_error("these paths do not match the link; give the one file or folder that does");
  Scan source{.manifest = kept_manifest(link.content)};
  if (!source.manifest) {
    const auto found = fetch_manifest({{link}}, options);
    if (!found) return with_tree_advice(found.error(), options.paths.front());
    source.manifest = found->manifest;
  }
  ProgressLine line;
  P2P_ASSIGN(const ScanOptions how, scan_options(line, ""));
  P2P_ASSIGN(source.files, open_checked_source(source.manifest, options.paths.front(), how.job,
                                               read_mode(options.tree)));
  return source;
}

// One more seeder of an open link makes no new link, and the link's trackers may refuse a key.
bool serves_open_link(const SeedOptions& options) {
  if (options.link.empty()) return false;
  const auto link = read_link(options.link);
  return link && link->secret;
}

// Whether the seeding ends with this process, even if an agent does it.
bool stays_in_foreground(const SeedOptions& options) {
  const bool has_several_paths = options.paths.size() > 1 && !demands_agent(options.agent);
  return (has_several_paths || has_own_limits(options)) && !options.wants_copies();
}

Result<std::vector<std::filesystem::path>> absolute_paths(const std::vector<std::string>& given) {
  std::vector<std::filesystem::path> paths;
  for (const std::string& each : given) {
    std::error_code failure;
    paths.push_back(std::filesystem::absolute(each, failure));
    if (failure) return system_error("find", each, failure.value());
  }
  return paths;
}

Result<engine::SeedRequest> seed_request(const SeedOptions& options, const ScanOptions& how) {
  engine::SeedRequest request{
      {}, {}, {}, how.chunk_bytes, options.name, options.tree, options.rehash};
  P2P_SET(request.paths, absolute_paths(options.paths));
  P2P_SET(request.older, absolute_paths(options.older));
  if (!options.link.empty()) P2P_SET(request.link, read_link(options.link));
  return request;
}

// Hashes the paths into `request` before it listens, since the same content gets the same secret
// and port as last time, and so the same link. One more seeder of a link remembers nothing.
Result<std::unique_ptr<engine::LocalEngine>> start_seeder(net::Loop& loop,
                                                          const SeedOptions& options,
                                                          engine::SeedRequest& request) {
  auto keys = std::make_unique<net::KeyFileWatch>(loop, options.cluster_key);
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
  } else if (const auto earlier = load_seed_state(request.link->content); earlier && any_port) {
    // This host has made the link, which may name nothing but that port.
    network.preferred_port = earlier->port;
  }
  std::unique_ptr<engine::LocalEngine> local =
      std::make_unique<WatchedEngine>(loop, std::move(config), std::move(keys));
  P2P_TRY(local->start());
  if (!state) return local;
  if (any_port && state->port == 0) state->port = local->network().local().port;
  if (any_port && state->port != local->network().local().port)
    net::log_warn("port ", state->port,
                  " from this content's previous link is in use by another process; the link "
                  "has changed, and the old one no longer reaches this host");
  if (Status saved = save_seed_state(request.link->content, *state); !saved)
    net::log_warn("cannot save the seed's state, so the link will change next time: " +
                  saved.error().message);
  return local;
}

Status adapt_to_agent(const SeedOptions& options, engine::SeedRequest& request) {
  P2P_ASSIGN(request.trackers, parse_trackers(options.trackers));
  request.is_transient =
      stays_in_foreground(options) || options.wants_copies() || options.is_release;
  // Other inodes may hold the same files, as in a container, so this needs a way to go on.
  if (options.is_release || (joined_folder() && !demands_agent(options.agent)))
    request.identity = engine::identity_of(request.paths);
  // The agent may be able to read more than this user, and somebody else may have made the
  // symlinks.
  if (options.tree.dereference)
    P2P_TRY(walk_paths(request.paths, {options.name, true, options.tree, tell}));
  // The agent may be unable to read private files, and would report that instead.
  if (options.tree.private_entries == PrivateEntries::kRefuse)
    if (const auto walked = walk_paths(request.paths, {options.name, true, options.tree});
        !walked && walked.error().code == ErrorCode::kUsage)
      return walked.error();

  request.keeps_id = !options.is_release && options.tree_flags.chunking.empty() &&
                     options.tree_flags.private_entries != "keep";
  return {};
}

Result<Seeding> seed_in_place(const SeedOptions& options,
                              const std::optional<client::Client>& agent) {
  auto run = std::make_unique<client::SeedRun>(agent);
  ProgressLine line;
  P2P_ASSIGN(const ScanOptions how, scan_options(line, options.chunk_size));
  P2P_ASSIGN(engine::SeedRequest request, seed_request(options, how));
  std::unique_ptr<engine::LocalEngine> own;
  if (agent) P2P_TRY(adapt_to_agent(options, request));
  if (!agent) P2P_SET(own, start_seeder(run->callee().loop, options, request));

  const Status seeded = run->seed(std::move(own), request,
                                  {how.job.progress, how.on_refused, net::log_warn<std::string>});
  if (seeded) return Seeding{options, std::move(run)};

  const Error& why = seeded.error();
  if (!agent || why.code != ErrorCode::kIo ||
      !walk_paths(request.paths, {options.name, true, options.tree}))
    return why;
  return io_error(
      why.cause, "this user can read ", absl::StrJoin(options.paths, ", "),
      ", but the agent cannot seed it. Give the agent's user read access, or pass --no-agent "
      "with the cluster's --tracker and --cluster-key. The agent's error: ",
      why.message);
}

// Records that `content` is a pinned copy of the paths, and warns of their other versions that the
// operator still pins. Those pins stay, since their links may be in use. A content's name would not
// identify the versions, since other paths may have it too.
Status record_pinned_version(const SeedOptions& options, const client::Client& agent,
                             const ContentId& content) {
  Hasher hasher;
  for (const std::string& path : options.paths) {
    P2P_ASSIGN(const Digest key, HashCache::key_of(path, 0));
    hasher.update(key.view());
  }
  P2P_ASSIGN(const std::filesystem::path folder, make_state_folder("pinned-seeds"));
  const std::string prefix = folder / (hasher.finish().hex() + ".");
  P2P_TRY(write_private_file(prefix + content.hex(), "", Replace::kYes));

  std::vector<std::string> earlier;
  P2P_ASSIGN(const auto listed, client::list_pinned_and(agent, {}));
  for (const engine::ListedContent& each : listed) {
    if (each.id == content.hex() || !each.pins.contains(engine::kOperator)) continue;
    P2P_ASSIGN(const bool is_version, path_exists(prefix + each.id));
    if (is_version) earlier.push_back(each.id.substr(0, content.short_hex().size()));
  }
  if (earlier.empty()) return {};

  const std::string flag =
      demands_agent(options.agent) ? "--agent " + shell_word(agent.socket().string()) + " " : "";
  net::log_warn("the agent's store still pins ", counted(earlier.size(), "earlier version"), " of ",
                absl::StrJoin(options.paths, ", "),
                "; if only the new link is needed, run `p2p unpin ", flag,
                absl::StrJoin(earlier, " "), "`");
  return {};
}

// For files that only this process can read.
Result<Seeding> seed_from_store(const SeedOptions& options, const client::Client& agent) {
  engine::SeedRequest request{{options.paths.begin(), options.paths.end()}};
  if (!options.link.empty()) P2P_SET(request.link, read_link(options.link));
  P2P_ASSIGN(request.trackers, parse_trackers(options.trackers));
  P2P_ASSIGN(Scan scanned, request.link ? source_of_link(options, *request.link) : scan(options));
  request.scan = std::make_shared<Scan>(std::move(scanned));

  auto run = std::make_unique<client::SeedRun>(agent);
  if (const Status stored = run->seed_from_store(std::move(request)); !stored)
    return stored.error().prefixed("cannot copy " + options.paths.front() +
                                   " into the agent's store: ");

  // A release and a request for replicas make their own references.
  if (!options.is_release && !options.wants_copies()) {
    const ContentId& content = run->seeded().link.content;
    P2P_TRY(client::set_pinned(agent, content.hex(), {true}));
    if (const Status recorded = record_pinned_version(options, agent, content); !recorded)
      net::log_warn("cannot look for earlier pinned versions: ", recorded.error().message);
  }
  return Seeding{options, std::move(run)};
}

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

// Several paths are seeded in the foreground, with the same link each time, and
// scripts rely on both. An agent without a cluster key would make a new secret for each run.
Result<std::optional<client::Client>> agent_for_seed(const SeedOptions& options) {
  const std::optional<client::Client> none;
  if (options.piped) {
    const std::string why = "an agent cannot seed stdin";
    if (demands_agent(options.agent))
      return usage_error(why + "; pass --no-agent, or put the data in one file or folder");
    if (agent_listens(options.agent)) net::log_info("running without the agent: ", why);
    return none;
  }
  const bool is_optional = options.paths.size() > 1 && !demands_agent(options.agent);
  const AgentUse use = is_optional ? AgentUse::kIfCompatible : AgentUse::kIfRunning;
  P2P_ASSIGN(auto agent, serves_open_link(options) ? choose_agent(options, use)
                                                   : choose_seeding_agent(options, use));
  if (!agent || !stays_in_foreground(options) || !agent->status().key_hints.empty()) return agent;
  net::log_info("running without the agent: to hand several paths over to it, pass --agent ",
                agent->socket().string());
  return none;
}

// The agent's service cannot read a private home folder or /tmp. With the agent's key, this process
// can bring such files to the cluster itself.
bool can_stand_in_for(const client::Client& agent, const SeedOptions& options) {
  if (demands_agent(options.agent)) return false;
  NetworkOptions own;
  if (stays_in_foreground(options)) own.cluster_key = options.cluster_key;
  use_joined_cluster(own);
  return shares_key(agent, read_cluster_keys(own.cluster_key).value_or({}));
}

Result<Seeding> seed_in_own_process(SeedOptions options) {
  const bool may_be_open = options.agent.never && !options.wants_copies();
  if (!may_be_open && !serves_open_link(options)) P2P_TRY(require_joined_cluster(options));
  if (!options.link.empty()) {
    P2P_ASSIGN(const Link link, read_link(options.link));
    use_joined_cluster(options, link);
  }

  if (options.wants_copies()) P2P_TRY(check_can_replicate(options, {}, !options.link.empty()));
  return seed_in_place(options, std::nullopt);
}

// After the agent has failed to seed the paths in place.
Result<Seeding> seed_another_way(const SeedOptions& options, const client::Client& agent,
                                 const Error& why) {
  const bool stays = stays_in_foreground(options);
  const bool may_do_better =
      stays ? why.code != ErrorCode::kInterrupted : why.code == ErrorCode::kIo;
  if (!may_do_better ||
      !walk_paths({options.paths.begin(), options.paths.end()}, {options.name, true, options.tree}))
    return why;

  // The content must outlast this process, in replicas or else in the agent's store.
  const bool must_last = options.is_release || (why.cause == Cause::kPermissionDenied && !stays);
  if ((!must_last || options.wants_copies()) && can_stand_in_for(agent, options)) {
    net::log_info("running without the agent: it cannot seed these files");
    return seed_in_own_process(options);
  }
  if (!must_last) return why;

  net::log_info("copying the files into the agent's store, since it cannot read them");
  auto stored = seed_from_store(options, agent);
  if (!stored && stored.error().cause == Cause::kPermissionDenied) return why;
  return stored;
}

struct SeedFlags : SeedOptions {
  std::uint64_t keep_flag = 0;
};

Result<int> run_seed(const SeedFlags& given) {
  if (!given.wants_copies())
    for (const char* flag : {"--for", "--timeout"}) warn_of_no_effect(flag, "without --copies");
  SeedOptions options = given;
  if (is_on_command_line("--keep")) options.keep = given.keep_flag;
  P2P_TRY(check_can_keep(options));
  P2P_TRY(prepare_seed(options));
  P2P_ASSIGN(const Seeding seeding, start_seeding(options));
  client::SeedRun& run = *seeding.run;
  const auto& [link, is_in_store] = run.seeded();
  const bool stays = stays_in_foreground(options) || !run.agent();

  // Seeding is useless if nobody gets the link, unless it was given with --link.
  if (stays && !seeding.options.link.empty()) {
    print_or_warn(link_line(link, options.json));
  } else {
    print(link_line(link, options.json));
    P2P_TRY(flush_answer());
  }

  if (seeding.earlier) P2P_TRY(seeding.earlier->warn_of_ended(link.content));
  if (options.wants_copies()) {
    const Status replicated = replicate_version(seeding);
    run.stop();
    P2P_TRY(replicated);
  }
  if (run.agent()) warn_of_failing_services(*run.agent(), link);
  if (options.wants_copies()) return kOk;

  const std::string paths = absl::StrJoin(options.paths, ", ");
  if (stays)
    P2P_TRY(serve_peers(seeding));
  else if (is_in_store)
    net::log_info("the agent has ", paths, " in its store",
                  run.handle() != nullptr ? " already" : "",
                  ", and seeds it from there; it is pinned until `p2p unpin` or `p2p rm`");
  else
    net::log_info("the agent seeds ", paths, " in place, until `p2p rm`");
  return kOk;
}

}  // namespace

Status prepare_seed(SeedOptions& options) {
  const TreeFlags& flags = options.tree_flags;
  const bool needs_path = !flags.exclude.empty() || !flags.exclude_from.empty() ||
                          flags.gitignore || flags.dereference || flags.archive;
  if (needs_path && options.paths == std::vector<std::string>{"-"})
    return usage_error(
        "--exclude, --exclude-from, --gitignore, --dereference and --archive need a path: stdin "
        "has no file names or metadata");
  for (const std::string& older : options.older) {
    P2P_ASSIGN(const bool exists, path_exists(older));
    if (!exists) return usage_error(Cause::kNotFound, "--from: ", older, " does not exist");
  }
  P2P_ASSIGN(options.tree, read_tree_flags(flags, options.paths));
  return {};
}

Result<Seeding> start_seeding(SeedOptions options) {
  if (options.copies.copies == "0")
    return usage_error(
        "--copies needs at least 1; `p2p replicate LINK --copies 0` withdraws a request");
  if (std::ranges::count(options.paths, "-") > 0) {
    if (options.paths.size() > 1)
      return usage_error(
          "- (stdin) cannot be combined with other paths; seed them separately, or write "
          "./- for a file of that name");
    P2P_ASSIGN(options.piped, PipedFile::read());
    options.paths = {options.piped->path().string()};
    if (options.name.empty()) options.name = kPipedName;
    options.tree.private_entries = PrivateEntries::kOpen;  // the mode is that of a temporary file
  }
  P2P_ASSIGN(options.link, read_link_text(options.link));  // stdin can be read only once
  if (options.link.empty()) options.link = link_of_environment(options);
  if (const auto link = read_link(options.link); link && options.tree.excludes.empty())
    if (const auto kept = kept_manifest(link->content)) {
      options.tree.excludes = kept->excludes;
      options.tree.records_excludes = !kept->excludes.empty();
    }

  P2P_ASSIGN(const auto agent, agent_for_seed(options));
  if (!agent) return seed_in_own_process(options);
  if (options.wants_copies()) P2P_TRY(check_can_replicate(options, agent));
  P2P_ASSIGN(const net::BandwidthLimits limits, parse_limits(options.limits));

  const auto earlier =
      options.is_release ? nullptr : std::make_shared<const EarlierLinks>(options, *agent);
  auto seeding = seed_in_place(options, agent);
  if (!seeding) seeding = seed_another_way(options, *agent, Error(seeding.error()));
  if (seeding && seeding->run->agent() && has_own_limits(options))
    P2P_TRY(seeding->run->limit_agent(limits));
  if (seeding) seeding->earlier = earlier;
  return seeding;
}

Result<replica::ReplicateOrder> order_for_copies(const Seeding& seeding, const Manifest* manifest) {
  const Link& link = seeding.run->seeded().link;
  if (manifest != nullptr)
    warn_of_private_replicas(*manifest, link.content);
  else
    net::log_warn("cannot check for private files, since the agent has not sent the file list");

  replica::ReplicateOrder order = copies_order(seeding.options.copies);
  order.is_seed = order.wait = true;
  order.stored = {link.content};
  P2P_TRY(set_signers(order, seeding.options));
  order.trackers = with_tracker_ports(seeding.options.trackers);
  if (order.trackers.empty() && !seeding.run->agent())
    for (const HostPort& tracker : link.trackers) order.trackers.push_back(tracker.to_string());
  return order;
}

CopiesOutcome await_copies(const Seeding& seeding, const replica::ReplicateOrder& order,
                           CopiesProgress& progress) {
  CopiesOutcome outcome;
  const auto start = [&](const client::Callee& callee, client::CallHandlers handlers) {
    return replica::start_order(callee, order, std::move(handlers));
  };
  outcome.done = run_call(seeding.run->callee(), start, [&](const nlohmann::json& event) {
    outcome.bytes = event.value("bytes", outcome.bytes);
    progress.on_progress(event);
  });
  return outcome;
}

CopiesOutcome request_copies(const Seeding& seeding, const replica::ReplicateOrder& order) {
  CopiesProgress progress(seeding.options.json);
  CopiesOutcome outcome = await_copies(seeding, order, progress);
  if (outcome.done) progress.on_done(*outcome.done);
  return outcome;
}

Status serve_peers(const Seeding& seeding) {
  client::SeedRun& run = *seeding.run;
  std::string summary = absl::StrJoin(seeding.options.paths, ", ") + " through the agent";
  if (!run.agent()) {
    P2P_ASSIGN(const auto manifest, run.manifest());
    summary = absl::StrCat(manifest->name, ": ", format_bytes(manifest->layout().total_bytes),
                           " in ", counted(manifest->layout().chunk_count(), "chunk", "chunks"));
  }

  if (run.handle() == nullptr) {  // the agent reports no uploads from its store
    net::log_info("seeding ", summary, "; stop with Ctrl-C");
    return run.serve([&run](int) { run.begin_stop(); }, nullptr);
  }

  SeedProgress shown(run, seeding.options.json);
  shown.say("seeding " + summary + "; stop with Ctrl-C");
  return run.serve(std::bind_front(&SeedProgress::on_signal, &shown),
                   std::bind_front(&SeedProgress::on_fetcher_gone, &shown));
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
  add_own_option(*command, "--from PATH", &options->older,
                 "An older version on this disk; hosts that have it too get only the differences")
      ->group(FlagGroup::kSelection);
  add_copies_option(*command, options->copies,
                    "Replicate to this many agents, or all, and exit once the replicas are on disk")
      ->group(FlagGroup::kReplicas);
  add_copies_time_options(*command, options->copies);
  add_option(
      *command, "--keep N", options->keep_flag,
      "With --copies: afterwards, withdraw your earlier versions of PATH beyond the newest N")
      ->range(0, UINT32_MAX)
      ->group(FlagGroup::kReplicas)
      ->frequent();
  add_operator_key_option(*command, *options);
  add_seeding_options(*command, *options);
  add_json_flag(*command, options->json, kJsonEventsHelp);
  command->footer(
      "Example:\n"
      "  p2p seed big.iso\n"
      "  p2p seed *.iso --name images\n"
      "  p2p seed app --archive --gitignore\n"
      "  p2p seed ./release --tracker tracker.example:7000 --advertise 10.0.0.5");
}

}  // namespace p2p::cli
