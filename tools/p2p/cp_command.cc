// p2p cp: copies to many hosts, which it reaches by ssh.
#include <unistd.h>

#include <algorithm>
#include <deque>
#include <map>
#include <memory>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "base/counted.h"
#include "base/units.h"
#include "content/name_pattern.h"
#include "content/pasted_link.h"
#include "copy/coordinator.h"
#include "copy/host_list.h"
#include "copy/jump_host.h"
#include "copy/remote_shell.h"
#include "copy/rsync_patterns.h"
#include "copy/ssh_command.h"
#include "copy/target_choice.h"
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
#include "tools/p2p/limit_options.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/tree_flags.h"

namespace p2p::cli {
namespace {

constexpr Duration kCopyJsonInterval = std::chrono::milliseconds(500);
constexpr Duration kRateWindow = std::chrono::seconds(5);
constexpr std::size_t kBarColumns = 10, kBarNameColumns = 16;
constexpr std::size_t kStageHashDigits = 16;
constexpr std::size_t kMaxHostWarnings = 100, kMaxNamedPaths = 3;

struct CopyOptions : WriteOptions {
  std::vector<std::string> sources;
  SourceOptions source;  // the first
  std::string destination, hosts_file, cluster_key;
  copy::SshCommand ssh;
  LimitOptions limits;
  AgentOptions agent;
  TreeFlags tree_flags;
  PartPatterns part;
  unsigned port = 0;
  double timeout_seconds = 30;
  bool is_copy_itself = false, as_root = false, json = false;
  bool is_habit = false;  // a flag of scp or rsync that asks for the default
};

void add_to(UpdateCounts& sum, const UpdateCounts& more) {
  sum = {sum.added + more.added, sum.replaced + more.replaced, sum.metadata + more.metadata,
         sum.deleted + more.deleted};
}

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
            began_),
        shells_(names_.size()) {}

  Status run() {
    on_interrupt(loop_, [this] { loop_.stop(); });
    timer_.arm(began_);
    loop_.run();
    shells_.clear();
    line_.wipe();
    if (!options_.json)
      for (const auto& [number, why] : failures_) net::log_error(named(number, why.message));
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
  std::string named(std::size_t number, const std::string& text) const {
    return names_[number].empty() ? text : names_[number] + ": " + text;
  }

  void start(std::size_t number) {
    const auto stop_if_finished = [this] {
      if (coordinator_.is_finished()) loop_.stop();
    };
    copy::RemoteShell::Handlers handlers{
        [this, number] { coordinator_.on_activity(number, net::Loop::now()); },
        [=, this](bool is_earlier) {
          coordinator_.on_ready(number, net::Loop::now(), is_earlier);
          stop_if_finished();
        },
        [=, this](copy::Frame frame) {
          coordinator_.on_frame(number, std::move(frame), net::Loop::now());
          stop_if_finished();
        },
        [this, number](const std::string& text) {
          // Most hosts have the same to say.
          if (warnings_.size() < kMaxHostWarnings && warnings_.insert(text).second)
            net::log_warn(named(number, text));
        },
        [=, this](const Error& why) {
          coordinator_.on_closed(number, why);
          stop_if_finished();
        }};
    const std::string& name = names_[number];
    const bool as_root = options_.as_root && number > 0;
    const std::vector<std::string> command = !name.empty()
                                                 ? options_.ssh.shell_on(name)
                                                 : std::vector<std::string>(as_root ? 1 : 0, "sh");
    shells_[number] = std::make_unique<copy::RemoteShell>(loop_, processes_, bootstrap_, command,
                                                          as_root, std::move(handlers));
  }

  void tick() {
    const Time now = net::Loop::now();
    coordinator_.on_timeout(now);
    if (coordinator_.is_finished()) return loop_.stop();
    timer_.arm(now + copy::kCoordinatorTick);
    const copy::Coordinator::Totals totals = coordinator_.totals();
    if (coordinator_.source() && totals.bytes > 0)
      history_.emplace_back(now, totals.total - totals.bytes);
    while (!history_.empty() && now - history_.front().first > kRateWindow) history_.pop_front();
    if (!options_.json) return line_.enabled() ? line_.draw(bar_text(totals)) : void();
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
    std::size_t uploads = 0;
    double sent = 0;
    for (const auto& shell : shells_)
      if (const auto share = shell ? shell->uploaded() : std::nullopt) ++uploads, sent += *share;
    if (uploads > 0 && (!source || totals.bytes == 0))
      return absl::StrFormat("sending p2p to %s: %.0f %%", counted(uploads, "host"),
                             100 * sent / double(uploads));
    if (!source)
      return absl::StrCat("hashing: ", format_bytes(totals.bytes), " of ",
                          format_bytes(totals.total));
    const double share = totals.total == 0 ? 0 : double(totals.bytes) / double(totals.total);
    std::string bar(static_cast<std::size_t>(share * kBarColumns), '#');
    bar.resize(kBarColumns, '.');
    std::string text = absl::StrFormat(
        "%s [%s] %.0f %%", net::shortened(net::terminal_text(source->name), kBarNameColumns), bar,
        100 * share);
    if (!history_.empty() && history_.front().second > history_.back().second) {
      const double rate = double(history_.front().second - history_.back().second) /
                          to_seconds(history_.back().first - history_.front().first);
      const std::size_t working =
          std::max<std::size_t>(totals.hosts - totals.done - totals.failed, 1);
      absl::StrAppend(&text, " ", format_rate(rate / double(working)), ", ",
                      format_duration(from_seconds(double(history_.back().second) / rate)),
                      " left");
    }
    absl::StrAppend(
        &text, "; ", totals.done, " of ", totals.hosts, " done",
        totals.failed == 0 ? "" : absl::StrCat(", ", totals.failed, " failed"),
        totals.hosts > 1 && totals.slowest > 0 ? "; slowest: " + names_[totals.slowest] : "");
    return text;
  }

  void on_change(std::size_t number, const copy::PendingChange& change) {
    if (!options_.json) {
      const std::string line =
          named(number, absl::StrFormat("%-8s %s%s", change.change, net::terminal_text(change.path),
                                        change.detail.empty() ? "" : " (" + change.detail + ")"));
      line_.wipe();
      return options_.dry_run ? print(line + "\n") : tell(line);
    }
    nlohmann::json json = {{"event", "change"},
                           {"host", names_[number]},
                           {"change", change.change},
                           {"path", change.path}};
    if (!change.detail.empty()) json["detail"] = change.detail;
    print_json_event(json);
  }

  void on_outcome(std::size_t number, const Result<std::vector<copy::Done>>& outcome) {
    nlohmann::json json = {{"event", "host"}, {"host", names_[number]}, {"ok", bool(outcome)}};
    if (outcome) {
      UpdateCounts counts;
      std::uint64_t fetched = 0;
      for (const copy::Done& done : *outcome) {
        add_to(counts, done.updated.value_or(done.written.value_or(UpdateCounts())));
        fetched += done.bytes_fetched;
      }
      const auto has_existed = [](const copy::Done& done) { return done.updated.has_value(); };
      unchanged_ += counts == UpdateCounts() && std::ranges::all_of(*outcome, has_existed);
      const std::filesystem::path first = outcome->front().path;
      const std::string path = outcome->size() == 1 ? first : first.parent_path() / "";
      json.update({{"path", path}, {"bytes_fetched", fetched}});
      if (std::ranges::any_of(*outcome, has_existed)) json["updated"] = counts;
      paths_.insert(net::terminal_text(path));
      add_to(changes_, counts);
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
    std::vector<std::string> failed;
    for (const auto& [number, why] : failures_) failed.push_back(names_[number]);
    const std::string list = copy::host_ranges(failed);
    return all.reworded(
        absl::StrCat(totals.failed, " of ", counted(totals.hosts, "host"), " failed",
                     list.empty() ? "" : ": '" + list + "'",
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
    const std::string where = absl::StrCat(
        absl::StrJoin(
            paths_.begin(),
            std::next(paths_.begin(), std::ptrdiff_t(std::min(paths_.size(), kMaxNamedPaths))),
            ", "),
        paths_.size() > kMaxNamedPaths ? " and others" : "");
    const std::string hosts = counted(totals.hosts, "host");
    if (unchanged_ == totals.hosts) return tell(absl::StrCat(where, " is up to date on ", hosts));
    const std::string counts = absl::StrCat(
        changes_.added, " added, ", changes_.replaced, " replaced, ", changes_.deleted, " deleted",
        changes_.metadata == 0 ? "" : absl::StrCat(", ", changes_.metadata, " with new metadata"));
    if (options_.dry_run)
      return tell(absl::StrCat("dry run, nothing was changed; ", where, " differs on ",
                               totals.hosts - unchanged_, " of ", hosts, ": ", counts));
    tell(absl::StrCat("copied ", source.name, " (", format_bytes(source.bytes), ") to ", where,
                      " on ", hosts, " in ", format_duration(took),
                      unchanged_ == 0 ? "" : absl::StrCat("; ", unchanged_, " had it already"),
                      totals.hosts > 1 ? "; in all " : ": ", counts));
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
  std::set<std::string> warnings_, paths_;
  std::size_t unchanged_ = 0;
  UpdateCounts changes_;                                // of all hosts together
  std::deque<std::pair<Time, std::uint64_t>> history_;  // of the bytes that the hosts lack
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

// Returns the source's host, which is empty for this one, and its path.
Result<std::pair<std::string, std::string>> locate_source(const std::string& text) {
  std::error_code failure;
  if (exists(std::filesystem::status(text, failure))) return std::pair(std::string(), text);
  const auto remote = copy::split_remote_path(text);
  if (!remote) return system_error("read", text, failure.value());
  P2P_TRY(check_remote_path(remote->path));
  copy::HostList host;
  P2P_TRY(host.add(remote->hosts));
  if (host.names().size() != 1)
    return Error{ErrorCode::kUsage, "a source of the form HOST:PATH has one host"};
  return std::pair(host.names().front(), remote->path);
}

// Sets the source's host, and the jobs for it.
Status plan_sources(const CopyOptions& options, bool is_staged, copy::Coordinator::Plan& plan) {
  const bool has_several = options.sources.size() > 1;
  if (has_several && options.is_copy_itself)
    return Error{ErrorCode::kUsage,
                 "-T makes PATH the copy of one source, so it takes no second one"};
  std::vector<std::string> paths(is_staged ? 1 : 0);
  for (std::size_t i = 0; !is_staged && i < options.sources.size(); ++i) {
    P2P_ASSIGN(const auto place, locate_source(options.sources[i]));
    if (std::exchange(plan.names[0], place.first) != place.first && i > 0)
      return Error{ErrorCode::kUsage, "several sources must be on one host"};
    paths.push_back(place.second);
  }
  const bool is_local = !is_staged && plan.names[0].empty();
  P2P_ASSIGN(TreeOptions tree,
             read_tree_flags(options.tree_flags, is_local ? paths : std::vector<std::string>()));
  P2P_ASSIGN(tree.excludes, copy::accept_rsync_spellings(tree.excludes));
  tree.archive = true;
  plan.fetch.excludes = tree.excludes;
  P2P_ASSIGN(NamePatterns excluded, NamePatterns::parse(tree.excludes));
  for (const std::string& path : paths) {
    const std::string name = copy::typed_name(path);
    // A shell's glob knows nothing of the excludes.
    if (std::error_code ignored;
        has_several && !name.empty() &&
        excluded.match(name, !is_local || std::filesystem::is_directory(path, ignored)))
      continue;
    plan.seeds.push_back({path, "", tree, options.placement.rehashes, plan.fetch.port,
                          !is_staged && (path.ends_with('/') || name.empty()),
                          plan.fetch.up_limit});
  }
  if (plan.seeds.empty()) return Error{ErrorCode::kUsage, "all sources are excluded"};
  return {};
}

// Sets all but the path of a source that must be staged.
Result<copy::Coordinator::Plan> plan_copy(const CopyOptions& options, bool is_staged) {
  WriteOptions checked = options;
  checked.dry_run &= !options.overwrite;
  P2P_TRY(check_write_options(checked));
  P2P_TRY(check_patterns(options.part));
  P2P_TRY(options.ssh.check(origins().words));
  P2P_ASSIGN(const net::BandwidthLimits limits, parse_limits(options.limits));
  copy::Coordinator::Plan plan{
      {""},
      {},
      {.is_copy_itself = options.is_copy_itself,
       .part = options.part,
       .placement = options.placement,
       .same_owner = options.same_owner,
       .overwrite = options.overwrite,
       .dry_run = options.dry_run,
       .port = static_cast<std::uint16_t>(options.port),
       .up_limit = limits.up,
       .lists = net::logs(net::LogLevel::kDebug) && !options.json},
      options.timeout_seconds == 0
          ? Duration::zero()
          : std::max(from_seconds(options.timeout_seconds), 3 * copy::kPingInterval)};
  auto destination = copy::split_remote_path(options.destination);
  // With a local source, a forgotten colon must not make a local copy.
  const bool is_download = !destination && !is_staged && options.hosts_file.empty() &&
                           options.sources.size() == 1 &&
                           access(options.source.text.c_str(), F_OK) != 0;
  if (is_download) destination = {"", options.destination};
  if (!destination)
    return Error{
        ErrorCode::kUsage,
        "the destination must be HOSTS:PATH, like 'gpu[01-16]:/data', or :PATH with --hosts"};
  P2P_TRY(check_remote_path(destination->path));
  copy::HostList hosts;
  P2P_TRY(hosts.add(destination->hosts));
  if (!options.hosts_file.empty()) {
    P2P_ASSIGN(const std::string text,
               read_flag_file("--hosts", options.hosts_file, copy::kMaxHostFileBytes));
    if (const Status added = hosts.add_file(text); !added)
      return added.error().prefixed("--hosts: " + options.hosts_file + ": ");
  }
  if (hosts.names().empty() && !is_download)
    return Error{ErrorCode::kUsage,
                 "no hosts: name them before the colon, or in the file of --hosts"};

  plan.names.insert(plan.names.end(), hosts.names().begin(), hosts.names().end());
  if (is_download) plan.names.emplace_back();
  plan.fetch.path = destination->path;
  if (options.sources.size() > 1 && !plan.fetch.path.empty() && !plan.fetch.path.ends_with('/'))
    plan.fetch.path += '/';
  P2P_TRY(plan_sources(options, is_staged, plan));
  // As in rsync, what is excluded is not deleted either. Only an update can keep it.
  if (auto& except = plan.fetch.part.except; options.placement.deletes || options.overwrite)
    except.insert(except.begin(), plan.fetch.excludes.begin(), plan.fetch.excludes.end());
  if (options.overwrite && (options.dry_run || !plan.fetch.part.empty())) {
    plan.fetch.overwrite = false;
    plan.fetch.placement.updates = plan.fetch.placement.deletes = true;
  }
  return plan;
}

Result<int> copy_to_hosts(const CopyOptions& given) {
  CopyOptions options = given;
  if (options.sources.size() < 2) {
    P2P_TRY(options.ssh.check(origins().words));
    return Error{ErrorCode::kUsage, "HOSTS:PATH is required"};
  }
  options.destination = options.sources.back();
  options.sources.pop_back();
  options.source.text = options.sources.front();
  const auto is_url = [](const std::string& text) {
    return text.find("://") != std::string::npos && access(text.c_str(), F_OK) != 0;
  };
  if (options.sources.size() > 1 && std::ranges::any_of(options.sources, is_url))
    return Error{ErrorCode::kUsage, "a link or URL must be the only source"};
  const bool reads_link = options.sources.size() == 1 &&
                          (options.source.text == "-" || names_link_file(options.source.text));
  if (reads_link) {
    P2P_ASSIGN(options.source.text, read_link_text(options.sources.front()));
  }
  const bool is_staged = reads_link || is_url(options.source.text);
  if (!is_staged)
    for (const char* flag : {"--sha256", "--release", "--header", "--no-sign-request"})
      warn_of_no_effect(flag, "on a path");
  P2P_ASSIGN(copy::Coordinator::Plan plan, plan_copy(options, is_staged));
  std::optional<Stage> stage;
  if (is_staged) {
    P2P_ASSIGN(stage, stage_source(options, plan.seeds.front()));
  }
  P2P_ASSIGN(const auto jump,
             copy::JumpHost::open(options.ssh, {plan.names[1], plan.names[0], plan.names.back()}));
  plan.has_jump_host = jump != nullptr;
  if (jump && jump->failure().empty()) plan.login_attempts = copy::kLoginAttempts;
  if (jump && !jump->failure().empty()) net::log_warn(jump->failure());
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
      ->add_option(
          "SOURCE", options->sources,
          "Paths, or HOST:PATH; or one link, or an https://, s3://, gs://, az:// or hf:// URL")
      ->required();
  command
      ->add_option(
          "HOSTS:PATH", options->destination,
          "Hosts like a,user@b,gpu[01-16]. A folder becomes PATH/NAME; a file does if PATH "
          "is a folder or ends in a slash. For a source on a host, a plain PATH is on this host")
      ->required();
  command->add_option("--hosts", options->hosts_file, "Also copy to the hosts in this file")
      ->type_name("FILE");
  command
      ->add_option("--rsh", options->ssh.rsh,
                   "Use this shell command in place of ssh. It gets the host and sh as arguments")
      ->type_name("COMMAND");
  command->add_option("-i,--identity", options->ssh.identities, "For ssh: log in with this key")
      ->type_name("FILE")
      ->group(FlagGroup::kNetwork);
  command->add_option("-P,--ssh-port", options->ssh.port, "For ssh: the hosts' port")
      ->type_name("PORT")
      ->group(FlagGroup::kNetwork);
  command->add_option("-o,--ssh-option", options->ssh.options, "For ssh: an option, like User=root")
      ->type_name("OPTION")
      ->group(FlagGroup::kNetwork);
  command->add_option("-J,--jump", options->ssh.jump, "For ssh: connect through this jump host")
      ->type_name("HOST")
      ->group(FlagGroup::kNetwork);
  command->add_option("-F,--ssh-config", options->ssh.config, "For ssh: its configuration file")
      ->type_name("FILE")
      ->group(FlagGroup::kNetwork);
  command
      ->add_option("--port", options->port,
                   "The TCP port on which the hosts serve each other; any free one by default")
      ->range(1, UINT16_MAX)
      ->type_name("PORT");
  command
      ->add_option("--up-limit", options->limits.up,
                   "Limit what each host sends, the source too, like 50MB/s or 400Mbit")
      ->type_name("RATE")
      ->group(FlagGroup::kLimits);
  command->add_flag("--sudo", options->as_root, "Write as root, by `sudo -n` on each host");
  command->add_flag("-T,--no-target-directory", options->is_copy_itself,
                    "Make PATH the copy itself, and not its parent");
  add_write_options(*command, *options)->help =
      "Replace an existing copy as a whole, which deletes all other files in it";
  for (FlagSpec& flag : command->flags)
    if (flag.name == "--dry-run")
      flag.help = "With --update or --overwrite: only list what would change";
  add_selection_flags(*command, options->tree_flags);
  command
      ->add_flag("-a,--archive", options->tree_flags.archive,
                 "The default for a path: modes, times, hard links and attributes are preserved")
      ->group(FlagGroup::kSelection);
  for (const char* names : {"-r,--recursive", "-p,--preserve"})
    command->add_flag(names, options->is_habit, "The default, and accepted as in scp")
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
      "  p2p cp s3://bucket/data/ :/tmp --hosts nodes --rsh 'srun -u -N1 -n1 -w' --port 7100");
  command->callback([options, &run] { run = body_of(options, copy_to_hosts); });
}

}  // namespace p2p::cli
