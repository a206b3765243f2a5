// p2p cp: copies to many hosts, which it reaches by ssh.
#include <unistd.h>

#include <algorithm>
#include <map>
#include <memory>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "base/counted.h"
#include "base/units.h"
#include "content/pasted_link.h"
#include "copy/coordinator.h"
#include "copy/host_list.h"
#include "copy/remote_shell.h"
#include "net/log.h"
#include "net/terminal_text.h"
#include "origin/url.h"
#include "os/private_file.h"
#include "os/remove_tree.h"
#include "os/temp_folder.h"
#include "tools/p2p/fetch_command.h"
#include "tools/p2p/fetch_progress.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/tree_flags.h"

namespace p2p::cli {
namespace {

constexpr Duration kCopyJsonInterval = std::chrono::milliseconds(500);
constexpr std::size_t kBarColumns = 20, kBarNameColumns = 24;
constexpr std::size_t kStageHashDigits = 16;
constexpr std::size_t kMaxHostWarnings = 100;

struct CopyOptions : WriteOptions {
  SourceOptions source;
  std::string destination, hosts_file, rsh, cluster_key;
  AgentOptions agent;
  TreeFlags tree_flags;
  PartPatterns part;
  unsigned port = 0;
  double timeout_seconds = 30;
  bool is_copy_itself = false, json = false;
};

// Shows one run of a Coordinator, and connects it to the shells.
class CopyRun {
 public:
  CopyRun(const CopyOptions& options, const copy::Coordinator::Plan& plan,
          const copy::Bootstrap& bootstrap, copy::ShellProcesses& processes)
      : options_(options),
        names_(plan.names),
        bootstrap_(bootstrap),
        processes_(processes),
        coordinator_(
            plan,
            {std::bind_front(&CopyRun::start, this), [this](std::size_t i) { shells_[i]->kill(); },
             [this](std::size_t i, const copy::Frame& frame) { shells_[i]->send(frame); },
             std::bind_front(&CopyRun::on_change, this),
             std::bind_front(&CopyRun::on_outcome, this),
             [this](const std::string& text) { net::log_warn(text); }},
            began_) {}

  Status run() {
    on_interrupt(loop_, [this] { loop_.stop(); });
    timer_.arm(began_);
    loop_.run();
    shells_.clear();
    line_.wipe();
    if (!options_.json)
      for (const auto& [number, why] : failures_)
        net::log_error(names_[number] + ": " + why.message);
    if (const auto& why = coordinator_.source_failure())
      return names_[0].empty() ? *why : why->prefixed(names_[0] + ": ");
    const copy::Coordinator::Totals totals = coordinator_.totals();
    if (totals.done + totals.failed < totals.hosts)
      return Error{ErrorCode::kInterrupted,
                   absl::StrCat("interrupted with ", totals.done, " of ",
                                counted(totals.hosts, "host"), " done; run it again to resume")};
    if (!failures_.empty()) return failure(totals);
    tell_result(totals);
    return {};
  }

 private:
  void start(std::size_t number) {
    const auto stop_if_finished = [this] {
      if (coordinator_.is_finished()) loop_.stop();
    };
    copy::RemoteShell::Handlers handlers{
        [this, number] { coordinator_.on_activity(number, net::Loop::now()); },
        [this, number] { coordinator_.on_ready(number, net::Loop::now()); },
        [=, this](copy::Frame frame) {
          coordinator_.on_frame(number, std::move(frame), net::Loop::now());
          stop_if_finished();
        },
        [this, number](const std::string& text) {
          // Most hosts have the same to say.
          if (warnings_.size() < kMaxHostWarnings && warnings_.insert(text).second)
            net::log_warn(names_[number].empty() ? text : names_[number] + ": " + text);
        },
        [=, this](const Error& why) {
          coordinator_.on_closed(number, why);
          stop_if_finished();
        }};
    const std::string& name = names_[number];
    shells_.push_back(std::make_unique<copy::RemoteShell>(
        loop_, processes_, bootstrap_,
        name.empty() ? std::vector<std::string>() : copy::shell_command(options_.rsh, name),
        std::move(handlers)));
  }

  void tick() {
    const Time now = net::Loop::now();
    coordinator_.on_timeout(now);
    if (coordinator_.is_finished()) return loop_.stop();
    timer_.arm(now + copy::kCoordinatorTick);
    const copy::Coordinator::Totals totals = coordinator_.totals();
    if (!options_.json) return line_.draw(bar_text(totals));
    if (!coordinator_.source() || now < next_json_) return;
    next_json_ = now + kCopyJsonInterval;
    print_json_event({{"event", "progress"},
                      {"bytes_total", totals.total},
                      {"bytes_verified", totals.bytes},
                      {"hosts", totals.hosts},
                      {"done", totals.done},
                      {"failed", totals.failed}});
  }

  std::string bar_text(const copy::Coordinator::Totals& totals) const {
    const auto& source = coordinator_.source();
    if (!source)
      return absl::StrCat("hashing: ", format_bytes(totals.bytes), " of ",
                          format_bytes(totals.total));
    const double share = totals.total == 0 ? 0 : double(totals.bytes) / double(totals.total);
    std::string bar(static_cast<std::size_t>(share * kBarColumns), '#');
    bar.resize(kBarColumns, '.');
    return absl::StrFormat("%s  [%s] %.1f %%  %d of %s done%s",
                           net::shortened(net::terminal_text(source->name), kBarNameColumns), bar,
                           100 * share, totals.done, counted(totals.hosts, "host"),
                           totals.failed == 0 ? "" : absl::StrCat(", ", totals.failed, " failed"));
  }

  void on_change(std::size_t number, const copy::PendingChange& change) {
    if (!options_.json)
      return print(absl::StrFormat("%s: %-8s %s%s\n", names_[number], change.change,
                                   net::terminal_text(change.path),
                                   change.detail.empty() ? "" : " (" + change.detail + ")"));
    nlohmann::json json = {{"event", "change"},
                           {"host", names_[number]},
                           {"change", change.change},
                           {"path", change.path}};
    if (!change.detail.empty()) json["detail"] = change.detail;
    print_json_event(json);
  }

  void on_outcome(std::size_t number, const Result<copy::Done>& outcome) {
    nlohmann::json json = {{"event", "host"}, {"host", names_[number]}, {"ok", bool(outcome)}};
    if (outcome) {
      unchanged_ += outcome->updated == UpdateCounts();
      json.update({{"path", outcome->path}, {"bytes_fetched", outcome->bytes_fetched}});
      if (outcome->updated) json["updated"] = *outcome->updated;
      const UpdateCounts counts = outcome->updated.value_or(UpdateCounts());
      changes_ = {changes_.added + counts.added, changes_.replaced + counts.replaced,
                  changes_.metadata + counts.metadata, changes_.deleted + counts.deleted};
    } else {
      const Error& why = failures_.emplace(number, outcome.error()).first->second;
      json.update({{"message", why.message},
                   {"exit_code", exit_code_of(why.code)},
                   {"cause", json_cause(exit_code_of(why.code), why.cause)}});
    }
    if (options_.json) print_json_event(json);
  }

  // It has the hosts' code and cause, if they agree.
  Error failure(const copy::Coordinator::Totals& totals) const {
    Error all = failures_.begin()->second;
    for (const auto& [number, why] : failures_) {
      if (why.code != all.code) all.code = ErrorCode::kIo;
      if (why.cause != all.cause) all.cause = Cause::kUnknown;
    }
    return all.reworded(
        absl::StrCat(totals.failed, " of ", counted(totals.hosts, "host"), " failed",
                     all.code == ErrorCode::kUnreachable ? "; run it again to resume" : ""));
  }

  void tell_result(const copy::Coordinator::Totals& totals) const {
    const copy::Seeding& source = *coordinator_.source();
    const Duration took = net::Loop::now() - began_;
    if (options_.json)
      return print_json({{"event", "done"},
                         {"name", source.name},
                         {"bytes", source.bytes},
                         {"hosts", totals.hosts},
                         {"unchanged", unchanged_},
                         {"dry_run", options_.dry_run},
                         {"seconds", to_seconds(took)}});
    if (!net::logs(net::LogLevel::kInfo)) return;
    (void)flush_answer();
    const std::string hosts = counted(totals.hosts, "host");
    if (unchanged_ == totals.hosts) return tell(source.name + " is up to date on " + hosts);
    if (options_.dry_run)
      return tell(absl::StrCat("dry run, nothing was changed; ", source.name, " differs on ",
                               totals.hosts - unchanged_, " of ", hosts));
    tell(absl::StrCat("copied ", source.name, " (", format_bytes(source.bytes), ") to ", hosts,
                      " in ", format_duration(took),
                      unchanged_ == 0 ? "" : absl::StrCat("; ", unchanged_, " had it already"),
                      changes_ == UpdateCounts() ? "" : "; in all " + update_text(changes_)));
  }

  const CopyOptions& options_;
  const std::vector<std::string> names_;  // that of the source is empty if it is this host
  const copy::Bootstrap& bootstrap_;
  copy::ShellProcesses& processes_;
  const Time began_ = net::Loop::now();
  ProgressLine line_;
  net::Loop loop_;
  copy::Coordinator coordinator_;
  std::vector<std::unique_ptr<copy::RemoteShell>> shells_;
  net::Timer timer_{loop_, [this] { tick(); }};
  std::map<std::size_t, Error> failures_;
  std::set<std::string> warnings_;
  std::size_t unchanged_ = 0;
  UpdateCounts changes_;  // of all hosts together
  Time next_json_;
};

// The local copy of a URL or link. It stays after a failure, so that the same command resumes.
struct Stage {
  std::filesystem::path folder;
  Fd lock;
};

Result<Stage> stage_source(const CopyOptions& options, copy::SeedJob& seed) {
  const std::string command =
      absl::StrCat(options.source.text, "\n", options.destination, "\n", options.hosts_file);
  const std::filesystem::path folder =
      TemporaryFolder::place() /
      absl::StrCat("p2p-cp-", geteuid(), "-",
                   chunk_digest(bytes_of(command)).hex().substr(0, kStageHashDigits));
  P2P_TRY(make_folder(folder, 0700));
  if (struct stat found{};
      lstat(folder.c_str(), &found) != 0 || found.st_uid != geteuid() || !S_ISDIR(found.st_mode))
    return Error{ErrorCode::kExists, folder.string() + " belongs to another user; set TMPDIR"};
  auto lock = lock_file(folder / "lock");
  if (!lock && lock.error().code == ErrorCode::kExists)
    return lock.error().reworded("the same copy is running in another process");
  if (!lock) return lock.error();
  FetchOptions fetching;
  fetching.source = options.source;
  fetching.output = seed.path = folder / "data";
  fetching.part = options.part;
  fetching.placement = {.updates = true, .deletes = true};
  fetching.same_owner = options.same_owner;
  fetching.timeout_seconds = options.timeout_seconds;
  fetching.linger_seconds = 0;
  // Only a closed link may need this host's agent, which has the cluster key.
  const auto link = parse_pasted_link(options.source.text);
  fetching.agent.never = true;
  if (!origin::is_url(options.source.text) && !(link && link->secret)) {
    fetching.agent = options.agent;
    fetching.cluster_key = options.cluster_key;
  }
  fetching.on_open = [&](const Manifest& manifest) {
    seed.name = manifest.name;
    seed.tree.archive = manifest.archive.has_value();
  };
  if (const auto fetched = fetch(fetching); !fetched) {
    if (std::error_code ignored;
        std::distance(std::filesystem::directory_iterator(folder, ignored), {}) == 1)
      (void)remove_tree(folder);  // it has only the lock
    return fetched.error();
  }
  return Stage{folder, *std::move(lock)};
}

Status check_remote_path(const std::string& path) {
  if (!path.starts_with('~') || path == "~" || path.starts_with("~/")) return {};
  return Error{ErrorCode::kUsage, "'" + path + "': only ~/ is expanded; write the whole path"};
}

// Sets all but the path of a source that must be staged.
Result<copy::Coordinator::Plan> plan_copy(const CopyOptions& options, bool is_staged) {
  P2P_TRY(check_write_options(options));
  P2P_TRY(check_patterns(options.part));
  const auto destination = copy::split_remote_path(options.destination);
  if (!destination)
    return Error{
        ErrorCode::kUsage,
        "the destination must be HOSTS:PATH, like 'gpu[01-16]:/data', or :PATH with --hosts"};
  P2P_TRY(check_remote_path(destination->path));
  copy::HostList hosts, source_host;
  P2P_TRY(hosts.add(destination->hosts));
  if (!options.hosts_file.empty()) {
    P2P_ASSIGN(const std::string text,
               read_flag_file("--hosts", options.hosts_file, copy::kMaxHostFileBytes));
    if (const Status added = hosts.add_file(text); !added)
      return added.error().prefixed("--hosts: " + options.hosts_file + ": ");
  }
  if (hosts.names().empty())
    return Error{ErrorCode::kUsage,
                 "no hosts: name them before the colon, or in the file of --hosts"};

  const auto port = static_cast<std::uint16_t>(options.port);
  copy::Coordinator::Plan plan{
      {""},
      {.path = options.source.text, .rehash = options.placement.rehashes, .port = port},
      {{},
       destination->path,
       options.is_copy_itself,
       options.part,
       options.placement,
       options.same_owner,
       options.overwrite,
       options.dry_run,
       port},
      options.timeout_seconds == 0
          ? Duration::zero()
          : std::max(from_seconds(options.timeout_seconds), 3 * copy::kPingInterval)};
  plan.names.insert(plan.names.end(), hosts.names().begin(), hosts.names().end());
  std::error_code failure;
  const bool is_local = !is_staged && exists(std::filesystem::status(plan.seed.path, failure));
  if (!is_local && !is_staged) {
    const auto remote = copy::split_remote_path(options.source.text);
    if (!remote) return system_error("read", plan.seed.path, failure.value());
    P2P_TRY(check_remote_path(remote->path));
    P2P_TRY(source_host.add(remote->hosts));
    if (source_host.names().size() != 1)
      return Error{ErrorCode::kUsage, "a source of the form HOST:PATH has one host"};
    plan.names[0] = source_host.names().front();
    plan.seed.path = remote->path;
  }
  P2P_ASSIGN(plan.seed.tree,
             read_tree_flags(options.tree_flags, std::vector(is_local ? 1 : 0, plan.seed.path)));
  plan.seed.tree.archive = true;
  // As in rsync, what is excluded is not deleted either. Only an update can keep it.
  if (auto& except = plan.fetch.part.except; options.placement.deletes || options.overwrite)
    except.insert(except.begin(), plan.seed.tree.excludes.begin(), plan.seed.tree.excludes.end());
  if (options.overwrite && !plan.fetch.part.empty()) {
    plan.fetch.overwrite = false;
    plan.fetch.placement.updates = plan.fetch.placement.deletes = true;
  }
  return plan;
}

Result<int> copy_to_hosts(const CopyOptions& given) {
  CopyOptions options = given;
  const bool reads_link = options.source.text == "-" || names_link_file(options.source.text);
  if (reads_link) {
    P2P_ASSIGN(options.source.text, read_link_text(given.source.text));
  }
  const bool is_staged = reads_link || (options.source.text.find("://") != std::string::npos &&
                                        access(options.source.text.c_str(), F_OK) != 0);
  if (!is_staged)
    for (const char* flag : {"--sha256", "--release", "--header", "--no-sign-request"})
      warn_of_no_effect(flag, "on a path");
  P2P_ASSIGN(copy::Coordinator::Plan plan, plan_copy(options, is_staged));
  std::optional<Stage> stage;
  if (is_staged) {
    P2P_ASSIGN(stage, stage_source(options, plan.seed));
  }
  P2P_ASSIGN(const copy::Bootstrap bootstrap, copy::Bootstrap::make(plan.timeout));
  P2P_ASSIGN(auto processes, copy::ShellProcesses::make());
  const Status copied = CopyRun(options, plan, bootstrap, *processes).run();
  processes.reset();
  if (stage && !copied)
    net::log_info("the download is kept for the next run in " + stage->folder.string());
  P2P_TRY(copied);
  if (stage) P2P_TRY(remove_tree(stage->folder));
  return kOk;
}

}  // namespace

void add_cp(CommandSpec& app, Run& run) {
  auto options = std::make_shared<CopyOptions>();
  CommandSpec* command = app.add_subcommand("cp", "Copy a file or folder to many hosts by ssh");
  command
      ->add_option("SOURCE", options->source.text,
                   "A path; HOST:PATH; a link; or an https://, s3://, gs://, az:// or hf:// URL")
      ->required();
  command
      ->add_option(
          "HOSTS:PATH", options->destination,
          "Hosts like a,user@b,gpu[01-16]. A folder becomes PATH/NAME; a file does if PATH "
          "is a folder or ends in a slash")
      ->required();
  command->add_option("--hosts", options->hosts_file, "Also copy to the hosts in this file")
      ->type_name("FILE");
  command
      ->add_option("--rsh", options->rsh,
                   "Use this shell command in place of ssh. It gets the host and sh as arguments")
      ->type_name("COMMAND");
  command
      ->add_option("--port", options->port,
                   "The TCP port on which the hosts serve each other; any free one by default")
      ->range(1, UINT16_MAX)
      ->type_name("PORT");
  command->add_flag("-T,--no-target-directory", options->is_copy_itself,
                    "Make PATH the copy itself, and not its parent");
  add_write_options(*command, *options);
  add_selection_flags(*command, options->tree_flags);
  command
      ->add_flag("-a,--archive", options->tree_flags.archive,
                 "The default for a path: modes, times, hard links and attributes are preserved")
      ->group(FlagGroup::kSelection);
  add_part_options(*command, options->part,
                   "Copy only the files that match this .gitignore pattern",
                   "Neither copy nor delete the matching files");
  add_source_options(*command, options->source, "P2P_CP_");
  add_file_option(*command, "--cluster-key", options->cluster_key,
                  "For a link of a closed cluster as the source; the key stays on this host")
      ->group(FlagGroup::kNetwork);
  add_agent_options(*command, options->agent, true);
  add_stall_timeout_option(*command, options->timeout_seconds,
                           "Give up on a host that is silent for this long; 0 waits forever");
  add_json_flag(*command, options->json, kJsonEventsHelp);
  command->footer(
      "Example:\n"
      "  p2p cp ./model 'gpu[01-16]:/scratch/'\n"
      "  p2p cp hf://org/model user@a,user@b:/data --update --delete\n"
      "  p2p cp s3://bucket/data/ :/tmp --hosts nodes --rsh 'srun -N1 -w' --port 7100");
  command->callback([options, &run] { run = body_of(options, copy_to_hosts); });
}

}  // namespace p2p::cli
