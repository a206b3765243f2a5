// p2p publish: adds a release to a name.
#include <algorithm>
#include <filesystem>
#include <fstream>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/strip.h"
#include "base/transformed.h"
#include "base/units.h"
#include "client/store_client.h"
#include "os/state_folder.h"
#include "release/publisher.h"
#include "storage/scan/walk.h"
#include "storage/update/deletion_rule.h"
#include "tools/p2p/diagnostics/doctor_source.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/joined_cluster.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/names.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/parser/variables.h"
#include "tools/p2p/releases/current_id.h"
#include "tools/p2p/releases/publish_references.h"
#include "tools/p2p/releases/publish_run.h"
#include "tools/p2p/releases/rollout_plan.h"
#include "tools/p2p/service_text.h"
#include "tools/p2p/transfer/seed_command.h"

namespace p2p::cli {
namespace {

// Maximum number of .pyc files whose header is read. They are spread evenly over the tree.
constexpr std::size_t kMaxSampledBytecodeFiles = 64;

struct PublishOptions {
  std::string name, key, note;
  RolloutOptions rollout;
  SeedOptions seed;
  double timeout_seconds = 10;
  bool rollback = false, confirm = false, promote = false, start_over = false;
  bool allows_empty = false;
  WaitOptions wait;
};

Status check(const PublishOptions& options) {
  P2P_TRY(NameLink::check_name(options.name));
  if (options.key.empty())
    return usage_error(
        "--key is required: the file from `p2p keygen --publisher -o FILE`, or its text "
        "in P2P_KEY");
  const int ways =
      !options.seed.paths.empty() + options.rollback + options.confirm + options.promote;
  if (ways != 1)
    return usage_error(
        "give exactly one of PATH, --rollback [N] (to release N, or the last good one), --promote "
        "[N] (past the canary stage) and --confirm (to sign the current release again)");
  if (options.start_over && options.seed.paths.empty())
    return usage_error("--start-over needs the PATH of the first release of the new history");
  if (options.seed.paths.empty()) {
    warn_of_no_effect("--copies", "without a PATH to seed");
    warn_of_unused_tree_flags("without a PATH to seed");
  }
  if (!options.wait.wait && !options.seed.wants_copies())
    warn_of_no_effect("--timeout", "without --wait or --copies");
  if (options.promote)
    for (const char* flag : {"--canary", "--note"})
      warn_of_no_effect(flag, "with --promote, which adds no release");
  if (options.note.size() > kMaxNoteBytes)
    return usage_error("--note: ", options.note.size(), " bytes, above the limit of ",
                       kMaxNoteBytes);
  return {};
}

// The number after --rollback or --promote arrives in the place of PATH. 0: there is none.
std::uint64_t take_release_number(PublishOptions& options) {
  if (!options.rollback && !options.promote) return 0;

  std::uint64_t number = 0;
  std::vector<std::string>& paths = options.seed.paths;
  if (paths.empty() || !absl::SimpleAtoi(paths.front(), &number) || number == 0) return 0;
  paths.clear();
  return number;
}

// The name that start_seeding() gives the content; empty if a record has no space for it.
std::string name_of(const SeedOptions& seed) {
  std::error_code failure;
  std::filesystem::path path = std::filesystem::absolute(seed.paths.front(), failure);
  path = path.lexically_normal();
  if (!path.has_filename()) path = path.parent_path();
  const std::string name = seed.name.empty() ? path.filename().string() : seed.name;
  return name.size() <= kMaxContentNameBytes ? name : "";
}

// PEP 552: the magic number ends in CR LF, and four bytes of flags follow. They are zero unless the
// file is validated by its source's hash.
bool is_timestamp_bytecode(const std::filesystem::path& file) {
  std::string header(8, ' ');
  std::ifstream(file, std::ios::binary).read(header.data(), std::ssize(header));
  return header.ends_with(std::string_view("\r\n\0\0\0\0", 6));
}

void warn_of_timestamp_bytecode(const std::filesystem::path& root, const Manifest& manifest) {
  std::vector<std::string_view> files;
  for (const auto& entry : manifest.entries) {
    if (!entry.is_file() || !entry.path.ends_with(".pyc")) continue;
    if (absl::StrContains("/" + entry.path, "/__pycache__/")) files.push_back(entry.path);
  }

  const std::size_t samples = std::min(files.size(), kMaxSampledBytecodeFiles);
  for (std::size_t i = 0; i < samples; ++i) {
    if (!is_timestamp_bytecode(root / files[i * files.size() / samples])) continue;
    return net::log_warn(root.string(),
                         " has Python bytecode that depends on file times. Python will rewrite it, "
                         "and hosts without an agent then cannot serve the release; pass --archive "
                         "to keep the times, or --exclude __pycache__");
  }
}

Result<std::optional<client::Client>> agent_for_publish(const PublishOptions& options) {
  if (options.seed.paths.empty()) return choose_agent(options.seed, AgentUse::kIfCompatible);
  // This process seeds its stdin, so the name must be in a cluster that it can reach by itself.
  if (options.seed.paths.front() == "-") return std::optional<client::Client>();
  return choose_seeding_agent(options.seed, AgentUse::kIfRunning);
}

// The name's link has only the addresses of the flags, if there are any, as it does with an agent.
Status publish_in_joined_cluster(SeedOptions& options) {
  if (options.agent.never && !options.wants_copies()) return {};
  const std::vector<std::string> named = options.trackers;
  P2P_TRY(require_joined_cluster(options));
  if (!named.empty() || !options.gossip.join.empty()) options.trackers = named;
  return {};
}

Result<NameLink> link_to_publish(const PublishOptions& options, const release::PublisherKey& key,
                                 const std::optional<client::Client>& agent) {
  P2P_ASSIGN(auto trackers, parse_trackers(options.seed.trackers));
  P2P_ASSIGN(auto join, parse_join(options.seed.gossip.join, {}));
  if (agent && trackers.empty() && join.empty()) {
    const agent::AgentStatus& status = agent->status();
    trackers = status.trackers;
    if (trackers.empty()) join = status.join;
    // The first member of a cluster has joined nobody.
    if (trackers.empty() && join.empty() && status.gossip) join.push_back(*status.gossip);
    join.resize(std::min(join.size(), kMaxLinkAddresses));
  }
  if (trackers.empty() && join.empty())
    return usage_error(
        "--tracker or --join is required: hosts get releases from trackers or gossip members. Use "
        "the same addresses every time, so that the name's link does not change");
  return key.link_of(options.name, trackers, join);
}

// Some CI systems take secrets only as one line.
std::string with_line_breaks(const std::string& key) {
  std::string text = absl::StrReplaceAll(key, {{"\\n", "\n"}});
  if (text.find('#') != std::string::npos) return text;
  for (const std::string field : {"root ", "serial ", "appointed ", "signer ", "names ", "id "})
    absl::StrReplaceAll({{" " + field, "\n" + field}}, &text);
  return text;
}

Result<release::Publisher> open_publisher(PublishOptions& options,
                                          const std::optional<client::Client>& agent,
                                          const ListChange& change) {
  P2P_ASSIGN(const auto key,
             is_key_in_variable("--key", options.key)
                 ? release::PublisherKey::parse(with_line_breaks(options.key), origin_of("--key"))
                 : release::PublisherKey::read(options.key));
  options.seed.signer = key.replica_signer();
  options.seed.own_signer = key.own_signer();
  P2P_ASSIGN(const NameLink link, link_to_publish(options, key, agent));
  P2P_ASSIGN(auto owners,
             name_owners(link, options.seed, agent, from_seconds(options.timeout_seconds)));
  const auto records = make_state_folder("names");
  Duration reconnect_time = kReconnectTime;
  // For tests whose tracker is new; see docs/testing.md.
  if (const std::string text = variable("P2P_TEST_RECONNECT_TIME"); !text.empty()) {
    P2P_ASSIGN(const double seconds, parse_seconds(text));
    reconnect_time = from_seconds(seconds);
  }
  return release::Publisher::open(key, std::move(owners),
                                  records ? std::optional(*records) : std::nullopt, change,
                                  reconnect_time);
}

// Binds a rollback or a promotion to the release that was checked.
Status check_target(const PublishOptions& options, const std::optional<client::Client>& agent,
                    const release::Publisher& publisher, ListChange& change) {
  const Published& plan = publisher.plan();
  if (plan.is_repeated) return {};
  const Release& release = *plan.release;
  change.release.content = release.content;
  if (options.rollback) change.target = release.restores;
  const Status found =
      check_fetchable(release.link(publisher.link()), options.seed, agent,
                      from_seconds(plan.may_be_on_hosts ? 0 : options.timeout_seconds));
  if (found || found.error().code != ErrorCode::kUnreachable) return found;
  const std::string problem =
      absl::StrCat("release ", options.rollback ? release.restores : release.number, " of ",
                   options.name, " cannot be fetched from here: ", found.error().message);
  if (!plan.may_be_on_hosts)
    return found.error().reworded("nothing was published, since ", problem,
                                  ". Start a host that has it, or publish its files again");
  net::log_warn(problem + "; going on, since followers may have it on their disks");
  return {};
}

Result<int> run_without_seeding(release::Publisher& publisher, PublishPlan plan) {
  net::Loop loop;
  const PublishRun run(loop, publisher, std::move(plan));
  loop.on_termination([&](int) { loop.stop(); });
  loop.run();
  return run.result();
}

// Returns once peers can fetch the content, and its replicas exist.
Result<Seeding> seed_release(const SeedOptions& options, const ListChange& change,
                             NameReferences& references) {
  P2P_ASSIGN(Seeding seeding, start_seeding(options));
  // `link` is set only for a second seeding of the same files.
  if (!options.tree.archive && options.link.empty()) {
    P2P_ASSIGN(const auto manifest, seeding.run->manifest());
    if (manifest) warn_of_timestamp_bytecode(options.paths.front(), *manifest);
  }
  if (options.wants_copies()) P2P_TRY(references.replicate(seeding, change));
  return seeding;
}

// The refusal of a repeated dry run may have the prefix already.
Error seeding_failure(const SeedOptions& options, const Error& why) {
  constexpr const char* kPrefix = "nothing was published: ";
  return options.wants_copies() ? why.reworded(kPrefix, absl::StripPrefix(why.message, kPrefix))
                                : why;
}

Result<int> seed_and_publish(const PublishOptions& options,
                             const std::optional<client::Client>& agent,
                             release::Publisher& publisher, NameReferences& references,
                             PublishPlan plan) {
  SeedOptions how = options.seed;
  how.is_release = true;
  const bool is_piped = how.paths.front() == "-";
  // Keeps start_seeding() from choosing, and logging the reason, a second time.
  how.agent.never |= !agent && !is_piped;
  // The seeding has the better error for a path that cannot be walked.
  if (const auto walked = walk_paths({how.paths.front()}, {how.name, true, how.tree});
      walked && !is_piped) {
    P2P_TRY(check_has_files(walked->manifest, options.allows_empty, "publish an empty release"));
    if (const Release* const current = publisher.releases().newest())
      P2P_TRY(keep_current_id(how, walked->manifest, current->link(publisher.link()), agent));
  }
  const std::vector<Release>& releases = publisher.releases().releases;
  std::vector<engine::ListedContent> held;  // their links would change if the agent forgot them
  if (agent &&
      std::ranges::any_of(releases, [](const Release& one) { return one.secret.has_value(); }))
    P2P_SET(held, client::list_pinned_and(*agent, transformed(releases, &Release::content)));
  Release& next = plan.change.release;
  next.has_copies = options.seed.wants_copies();
  if (const Time deadline = plan.wait.deadline(plan.started, next); deadline != kNever)
    how.copies.timeout_seconds =
        to_seconds(std::max<Duration>(deadline - net::Loop::now(), std::chrono::seconds(1)));

  auto seeding = seed_release(how, plan.change, references);
  if (!seeding) return seeding_failure(how, seeding.error());
  Link link = seeding->run->seeded().link;

  // Hosts serve these bytes under the secret of their earlier release, so this one must share it.
  const Release* listed = publisher.releases().find_content(link.content);
  const bool has_other_secret =
      listed != nullptr && listed->secret && link.secret && listed->secret != link.secret;
  if (has_other_secret && !is_piped &&
      std::ranges::count(held, link.content.hex(), &engine::ListedContent::id) == 0) {
    seeding->run.reset();
    if (agent)
      if (const auto removed = client::remove_content(*agent, link.content.hex());
          !removed && removed.error().cause != Cause::kNotFound)
        return removed.error();
    how.link = listed->link(publisher.link()).to_string();
    seeding = seed_release(how, plan.change, references);
    if (!seeding) return seeding_failure(how, seeding.error());
    link = seeding->run->seeded().link;
    listed = publisher.releases().find_content(link.content);
  }

  next.content = link.content;
  next.secret = link.secret;
  next.content_name = name_of(how);
  // The replicas of an earlier release of these bytes are withdrawn with the last such release.
  next.has_copies |= listed != nullptr && listed->has_copies;
  client::SeedRun& run = *seeding->run;
  if (const Status kept = references.keep_next(link.content); !kept)
    return run.explain(kept.error());
  if (agent && !how.wants_copies()) plan.to_store = {*agent, how.paths.front()};
  if (run.agent()) warn_of_failing_services(*run.agent(), link);

  if ((run.agent() && !has_own_limits(how)) || options.seed.wants_copies()) {
    *seeding = {};
    return run_without_seeding(publisher, std::move(plan));
  }
  plan.keeps_seeding = !plan.wait.wait;
  const PublishRun publishing(run.callee().loop, publisher, std::move(plan));
  P2P_TRY(serve_peers(*seeding));
  return publishing.result();
}

Result<int> publish(const PublishOptions& given) {
  PublishOptions options = given;
  const std::uint64_t target = take_release_number(options);
  P2P_TRY(check(options));
  if (std::string& rule = options.seed.tree_flags.private_entries; rule.empty()) rule = "refuse";
  if (!options.seed.paths.empty()) P2P_TRY(prepare_seed(options.seed));
  using enum ListChange::Kind;
  PublishPlan plan{.wait = options.wait, .started = net::Loop::now()};
  P2P_SET(plan.tolerance, read_tolerance(options.wait));
  plan.change.kind = options.rollback  ? kRollBack
                     : options.promote ? kPromote
                     : options.confirm ? kConfirm
                                       : kPublish;
  plan.change.release.note = options.note;
  plan.change.target = target;
  plan.change.starts_over = options.start_over;
  P2P_TRY(plan_rollout(options.rollout, plan.change));
  P2P_ASSIGN(const auto agent, agent_for_publish(options));
  if (!agent) P2P_TRY(publish_in_joined_cluster(options.seed));
  P2P_ASSIGN(release::Publisher publisher, open_publisher(options, agent, plan.change));
  if (options.rollback || options.promote)
    P2P_TRY(check_target(options, agent, publisher, plan.change));
  const bool has_path = !options.seed.paths.empty();
  NameReferences references(publisher, options.seed, agent, from_seconds(options.timeout_seconds));
  Result<int> result =
      has_path ? seed_and_publish(options, agent, publisher, references, std::move(plan))
               : run_without_seeding(publisher, std::move(plan));
  publisher.has_committed() ? references.update() : references.undo();
  return result;
}

}  // namespace

void add_publish(CommandSpec& app, Run& run) {
  const auto [command, options] = add_command(
      app, run, "publish", publish, "Publish a release under a name, and print the name's link");
  add_option(*command, "NAME", options->name, "The name that hosts follow, like app")->required();
  add_option(*command, "PATH", options->seed.paths,
             "The file or folder to release; after --rollback or --promote, a release number")
      ->at_most_one();
  add_file_option(*command, "--key", options->key,
                  "Signing key file, made by `p2p keygen --publisher`. Its variable, like that of "
                  "--cluster-key, may hold the key's text instead");
  add_flag_option(*command, "--note", options->note, "A one-line release note");
  add_option(*command, "--allow-empty", options->allows_empty, "Publish a folder without files")
      ->group(FlagGroup::kSelection);
  add_rollout_options(*command, options->rollout);
  add_option(*command, "--rollback", options->rollback,
             "`--rollback N` rolls back to release N, and is safe to retry. Without N, each "
             "run goes one good release further back")
      ->formerly("--back")
      ->frequent()
      ->group(FlagGroup::kRollout)
      ->takes_number = true;
  add_option(*command, "--confirm", options->confirm,
             "Sign the current release again, so that hosts do not warn that it is stale")
      ->group(FlagGroup::kRollout)
      ->frequent();
  add_option(*command, "--promote", options->promote,
             "End the canary stages now, and release to all hosts. `--promote N` does so only "
             "for release N, and is safe to retry")
      ->group(FlagGroup::kRollout)
      ->takes_number = true;
  add_option(*command, "--start-over", options->start_over,
             "Drop all earlier releases, after the history has forked or the key was stolen")
      ->group(FlagGroup::kRollout);
  add_copies_option(*command, options->seed.copies,
                    "Replicate to this many agents before publishing, and do not keep seeding");
  add_wait_options(*command, options->wait);
  add_json_flag(*command, options->wait.json, kJsonEventsHelp);
  add_seeding_options(*command, options->seed);
  add_stall_timeout_option(*command, options->timeout_seconds,
                           "How long to wait for a tracker or member to respond");
  command->footer(
      "Example:\n"
      "  p2p publish app ./build --key publisher.key --tracker tracker.example:7000\n"
      "  p2p publish app ./build --key publisher.key --copies 3 --canary 5% --wait\n"
      "  p2p publish app --key publisher.key --rollback 7");
}

}  // namespace p2p::cli
