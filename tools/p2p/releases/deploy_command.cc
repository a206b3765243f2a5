// p2p deploy: one change of a releases folder. Scripts rely on the last line of its stdout.
#include <sys/stat.h>
#include <unistd.h>

#include <climits>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "absl/strings/ascii.h"
#include "agent/fetch_json.h"
#include "base/hex_id.h"
#include "base/json_fields.h"
#include "content/bare_id.h"
#include "net/log.h"
#include "net/terminal_text.h"
#include "tools/p2p/engine_choice.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/joined_cluster.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/releases/deploy_options.h"
#include "tools/p2p/replicas/replica_call.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/table_text.h"
#include "tools/p2p/transfer/fetch_progress.h"

namespace p2p::cli {
namespace {

constexpr Duration kAgentStartTimeout = std::chrono::seconds(30);

struct DeployCommandOptions : InstallOptions {
  std::string folder, action, link, private_entries;
  std::optional<double> linger_seconds;
  bool overwrite = false, json = false, pin = false, allows_empty = false;
};

// A --json that is meant for `fetch` only adds the totals of the download, as it did in release.sh,
// whose callers read the last line.
bool prints_only_json(const DeployCommandOptions& options) {
  return options.json && !origins().inherited.contains("--json") &&
         !origins().host_wide.contains("--json");
}

struct NamedRelease {
  ContentId id;
  std::optional<Link> link;
};

Result<NamedRelease> read_release(const DeployCommandOptions& options,
                                  const release::ReleasesFolder& folder) {
  const std::string& argument = options.link;
  if (argument.empty()) return usage_error("the link or id of a release is missing");
  P2P_ASSIGN(const std::string text, read_link_text(argument));
  const std::string bare(absl::StripAsciiWhitespace(text));
  if (const auto id = id_of_hex<ContentId>(bare)) return NamedRelease{*id, std::nullopt};

  // Tables show only the first digits of an id.
  const bool is_prefix = looks_like_id(bare);
  if (is_prefix && folder.exists()) {
    // A release that was rolled back is not kept, but is still there.
    P2P_ASSIGN(auto ids, folder.obsolete());
    P2P_ASSIGN(const auto kept, folder.kept());
    ids.insert(kept.begin(), kept.end());
    std::erase_if(
        ids, [&](const ContentId& id) { return !id.hex().starts_with(bare) || !folder.has(id); });
    if (ids.size() == 1) return NamedRelease{*ids.begin(), std::nullopt};
  }
  P2P_ASSIGN(const Link link, is_prefix ? link_or_content(bare, options) : read_link(text));
  return NamedRelease{link.content, link};
}

// The name and the time of its installation; empty if this user cannot read the records.
std::string details_of(const release::ReleasesFolder& folder, const ContentId& id) {
  const auto manifest = release::load_release_manifest(folder, id).value_or(nullptr);
  struct stat saved {};
  if (!manifest || stat(folder.manifest_of(id).c_str(), &saved) != 0) return "";
  return absl::StrCat("  ", date_text(saved.st_mtime), "  ", net::terminal_text(manifest->name));
}

Status print_history(const release::ReleasesFolder& folder, bool json) {
  P2P_ASSIGN(const auto previous, folder.previous());
  if (json) {
    print_json({{"current", folder.current()}, {"previous", previous}});
    return {};
  }

  const bool is_terminal = isatty(STDOUT_FILENO) != 0;
  const auto text_of = [&](const ContentId& id) {
    return id.hex() + (is_terminal ? details_of(folder, id) : "");
  };
  for (const ContentId& id : previous)
    print(is_terminal ? "before  " : "before ", text_of(id), "\n");
  const auto current = folder.current();
  print("current ", current ? text_of(*current) : "(none)", "\n");
  return {};
}

// An engine would blame the link, although the command may have none, or rely on its agent's key.
Status check_access(const Result<release::Backend>& backend, const std::optional<Link>& link,
                    NetworkOptions options) {
  if (link && link->secret) return {};
  if (const auto agent = backend ? backend->engine_agent() : std::nullopt) {
    if (link || !agent->status().key_hints.empty()) return {};
    return malformed_error("the agent does not have it, and fetching it from peers needs its link");
  }

  if (link) use_joined_cluster(options, *link);
  if (!options.cluster_key.empty()) return {};
  if (!backend) return malformed_error("the agent is down: ", backend.error().message);
  if (!link)
    return malformed_error("no agent is in use, and fetching it from peers needs its link");
  return malformed_error(
      "no agent is in use, which would have the cluster key for this link. Start the agent, pass "
      "--cluster-key FILE, or copy the whole link with its secret");
}

// Runs a Deployment and shows its progress.
class DeployRun {
 public:
  DeployRun(const DeployCommandOptions& options, release::ReleasesFolder folder)
      : options_(options), folder_(std::move(folder)) {}

  Status install(NamedRelease named) {
    P2P_ASSIGN(release::DeployOptions how, options_.for_deployment());
    const bool must_fetch = !folder_.has(named.id);
    auto chosen = choose_backend(
        options_, net::Loop::now() + (must_fetch ? kAgentStartTimeout : Duration::zero()));
    if (!chosen && (must_fetch || chosen.error().code != ErrorCode::kUnreachable))
      return chosen.error();
    how.overwrite = options_.overwrite;
    how.needs_pin = options_.pin;
    how.refuses_private = options_.private_entries == "refuse";
    how.allows_empty = options_.allows_empty;
    how.prune = chosen.has_value();
    if (!chosen)
      net::log_warn("keeping old releases, because they cannot be unpinned: " +
                    chosen.error().message);
    release::Backend backend = chosen ? *chosen : release::Backend();
    if (must_fetch && options_.pin && !backend.uses_agent)
      return unreachable_error(Cause::kNoAgent, "--pin needs an agent; start one, or omit --pin");
    if (!named.link && (must_fetch || backend.uses_agent)) {  // a repair needs the link too
      const auto found = must_fetch ? link_or_content(named.id.hex(), options_)
                                    : link_or_stored(named.id.hex(), options_.agent);
      if (!found && must_fetch)
        return backend.uses_agent
                   ? found.error()
                   : found.error().reworded("release ", named.id.short_hex(), " is not in ",
                                            folder_.path().string(), "; pass its link to fetch it");
      if (found) named.link = *found;
    }
    const Link link = named.link.value_or(Link{named.id});
    use_joined_cluster(network_, link);
    backend.own_engine = engine_.finder(link.members);
    may_linger_ = !backend.uses_agent;
    if (!may_linger_) warn_of_no_effect("--linger", "with an agent, which keeps seeding");
    release::DeployEvents handlers = events();
    if (may_linger_)
      handlers.on_moved = [this, backend, link](const ContentId&) { serve_again(backend, link); };
    deployment_.emplace(loop_, thread_, folder_, backend, std::move(how), std::move(handlers));
    const Status access = check_access(chosen, named.link, options_);
    deployment_->install(named.id, [=](const ContentId&) -> Result<release::Supply> {
      P2P_TRY(access);
      return release::Supply{backend, link};
    });
    return run();
  }

  Status roll_back(const NamedRelease& bad) {
    P2P_ASSIGN(release::DeployOptions how, options_.for_deployment());
    deployment_.emplace(loop_, thread_, folder_, release::Backend(), std::move(how), events());
    deployment_->roll_back(bad.id, std::bind_front(&DeployRun::find_supply, this, bad.link));
    return run();
  }

 private:
  // A rollback looks for the agent only if files are missing. Under a cluster key, the trackers of
  // the bad release know the earlier one too.
  Result<release::Supply> find_supply(const std::optional<Link>& bad, const ContentId& id) {
    const auto chosen = choose_backend(options_, net::Loop::now());
    release::Supply supply{chosen ? *chosen : release::Backend(), Link{id}};
    std::optional<Link> known;
    if (supply.backend.uses_agent)
      if (const auto stored = link_or_stored(id.hex(), options_.agent)) known = *stored;
    P2P_TRY(check_access(chosen, known, options_));

    if (known) {
      supply.link = *known;
    } else if (bad) {
      supply.link.trackers = bad->trackers;
      supply.link.members = bad->members;
    }
    supply.backend.own_engine = engine_.finder(supply.link.members);
    return supply;
  }

  Status run() {
    on_interrupt(loop_, [this] { end({}); });
    loop_.run();
    return result_;
  }

  release::DeployEvents events() {
    release::DeployEvents events;
    events.on_progress = [this](const auto& progress) { line_.on_progress(progress); };
    events.on_waiting = [this](const auto& wait) { line_.on_waiting(wait); };
    events.on_fetched = [this](std::unique_ptr<engine::Handle> handle,
                               const engine::FetchProgress& done) {
      fetched_ = std::move(handle);
      courtesy_ = done.courtesy;
      show_fetched(done);
    };
    events.on_done = [this](const Result<release::Outcome>& outcome) { on_done(outcome); };
    return events;
  }

  void serve_again(const release::Backend& backend, const Link& link) {
    if (!fetched_) return;
    Job job = backend.job_for(link);
    job.request.link()->local_copy = {folder_.served_path(link.content), fetched_->manifest()->name,
                                      folder_.manifest_of(link.content)};

    // The engine forgets the old path in a task that the handle posts as it closes.
    fetched_.reset();
    loop_.post([this, job, own = backend.own_engine] {
      if (deployment_) fetched_ = job.open(loop_, job.routes(loop_, own), {});
    });
  }

  void show_fetched(const engine::FetchProgress& done) {
    line_.wipe();
    if (options_.json) {
      nlohmann::json totals = done;
      totals.update(
          {{"event", prints_only_json(options_) ? "fetched" : "done"}, {"peers", done.peers_met}});
      print_json(totals);
    } else if (net::logs(net::LogLevel::kInfo)) {
      tell(done_text(done));
    }
  }

  void print_outcome(bool has_switched) const {
    const bool is_rollback = options_.action == "rollback";
    const auto current = folder_.current();
    if (prints_only_json(options_))
      return print_json({{"event", "done"},
                         {"outcome", !has_switched ? "unchanged"
                                     : is_rollback ? "rolled_back"
                                                   : "released"},
                         {"current", current}});
    print(!has_switched ? "unchanged "
          : is_rollback ? "rolled back to "
                        : "released ",
          current ? current->hex() : "(nothing is current)", "\n");
  }

  void on_done(const Result<release::Outcome>& outcome) {
    if (!outcome) {
      result_ = outcome.error();
      return end({});
    }
    print_outcome(*outcome == release::Outcome::kSwitched);
    result_ = flush_answer();
    if (!fetched_ || !may_linger_ || !options_.linger_seconds) return end(courtesy_);
    linger_timer_.arm(net::Loop::now() + from_seconds(*options_.linger_seconds));
  }

  void end(Duration drain) {
    line_.wipe();
    deployment_.reset();
    engine_.stop(drain, [this] { loop_.stop(); });
    fetched_.reset();
  }

  const DeployCommandOptions& options_;
  release::ReleasesFolder folder_;
  FetchLine line_;
  net::Loop loop_;
  net::JobThreads thread_{loop_, 1, release::kFolderJobsTimeout};
  NetworkOptions network_ = options_;
  OwnEngine engine_{loop_, network_};
  std::unique_ptr<engine::Handle> fetched_;
  std::optional<release::Deployment> deployment_;
  bool may_linger_ = false;
  Duration courtesy_ = peer::kLeastCourtesy;  // applies without --linger
  net::Timer linger_timer_{loop_, [this] { end({}); }};
  Status result_ = interrupted_error("interrupted; run the same command to resume");
};

Result<int> deploy(const DeployCommandOptions& options) {
  std::error_code failure;
  const release::ReleasesFolder folder(std::filesystem::absolute(options.folder, failure));
  if (failure) return system_error("find", options.folder, failure.value());
  if (options.action == "status") {
    if (!options.link.empty()) return usage_error("status takes no link");
    P2P_TRY(print_history(folder, prints_only_json(options)));
    return kOk;
  }
  if (options.action == "rollback" && options.link.empty())
    return usage_error(
        "the link or id of a release is missing: rollback takes the bad release, not the "
        "one to return to; `p2p deploy DIR status` lists the ids");
  P2P_ASSIGN(const NamedRelease named, read_release(options, folder));
  if (options.action == "path") {
    const std::string path = folder.path_of(named.id).string();
    prints_only_json(options) ? print_json({{"id", named.id.hex()}, {"path", path}})
                              : print(path + "\n");
    return kOk;
  }
  DeployRun change(options, folder);
  P2P_TRY(options.action == "release" ? change.install(named) : change.roll_back(named));
  return kOk;
}

}  // namespace

void add_deploy(CommandSpec& app, Run& run) {
  const auto [command, options] = add_command(
      app, run, "deploy", deploy, "Install a release in a folder of this host, or roll it back");
  add_option(*command, "FOLDER", options->folder,
             "The folder that holds `releases` and the symlink `current`")
      ->required();
  add_option(*command, "ACTION", options->action,
             "release: fetch LINK and switch to it. rollback: if LINK is current, switch to the "
             "previous release. status: list the history. path: print where LINK is installed")
      ->required()
      ->one_of({"release", "rollback", "status", "path"});
  add_option(*command, "LINK", options->link, "A link or a content id, or - to read it from stdin");
  // P2P_THEN and P2P_KEEP are meant for the host's follower.
  add_own_option(
      *command, "--then COMMAND", &options->then,
      "Shell command to run after the switch; if it fails, repeat the command to retry it");
  add_own_option(*command, "--keep", &options->keep, "Releases to keep, including the current one")
      ->show_default()
      ->range(1, UINT_MAX);
  add_install_options(*command, *options);
  add_flag_option(*command, "--linger", options->linger_seconds,
                  "Without an agent: keep seeding for this long after the fetch, like 5m")
      ->time(seconds_from(0))
      ->inherits("fetch")
      ->group(FlagGroup::kNetwork);
  add_flag_option(*command, "--overwrite", options->overwrite,
                  "Restore published files that were edited, and move the edited ones aside; also "
                  "replace an incomplete copy of the release")
      ->inherits("fetch")
      ->group(FlagGroup::kWriting);
  add_own_option(*command, "--private MODE", &options->private_entries,
                 "For a link with private files: `keep` them private (the default), or `refuse` it")
      ->one_of({"keep", "refuse"})
      ->group(FlagGroup::kWriting);
  add_option(*command, "--allow-empty", options->allows_empty, "Install a release without files")
      ->group(FlagGroup::kWriting);
  add_flag_option(*command, "--pin", options->pin,
                  "Require the agent, and space in its store, where it pins every kept release")
      ->inherits("fetch")
      ->group(FlagGroup::kAgent);
  add_json_flag(*command, options->json)->from_environment()->inherits("fetch");
  command->footer(
      "Example:\n"
      "  p2p deploy /srv/app release 'p2p://...#...' --then 'systemctl reload app'\n"
      "  p2p deploy /srv/app release LINK --shared log --before './manage.py migrate'\n"
      "  p2p deploy /srv/app status\n\n"
      "The commands of --before and --then get P2P_RELEASE_PATH and P2P_PREVIOUS_RELEASE_PATH.");
}

}  // namespace p2p::cli
