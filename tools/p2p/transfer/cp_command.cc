// p2p cp: copies to many hosts, which it reaches by ssh.
#include <unistd.h>

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "content/pasted_link.h"
#include "copy/host_list.h"
#include "copy/jump_host.h"
#include "copy/source_plan.h"
#include "net/log.h"
#include "origin/url.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/limit_options.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/transfer/cp_run.h"
#include "tools/p2p/transfer/fetch_command.h"
#include "tools/p2p/tree_flags.h"

namespace p2p::cli {
namespace {

struct CopyOptions : WriteOptions, CopyRunOptions {
  std::vector<std::string> sources;
  SourceOptions source;  // the first
  std::string destination, hosts_file, cluster_key;
  LimitOptions limits;
  AgentOptions agent;
  TreeFlags tree_flags;
  PartPatterns part;
  unsigned port = 0, fanout = 0;
  double timeout_seconds = 30;
  bool is_copy_itself = false, skips_unreadable = false, as_is = false;
  bool is_habit = false;  // a flag of scp or rsync that asks for the default
};

Result<CopyStage> open_stage(const CopyOptions& options) {
  FetchOptions fetching;
  fetching.source = options.source;
  fetching.part = options.part;
  fetching.same_owner = options.same_owner;
  fetching.timeout_seconds = options.timeout_seconds;
  // Only a closed link may need this host's agent, which has the cluster key.
  const auto link = parse_pasted_link(options.source.text);
  fetching.agent.never = true;
  if (!origin::is_url(options.source.text) && !(link && link->secret)) {
    fetching.agent = options.agent;
    fetching.cluster_key = options.cluster_key;
  }
  return CopyStage::open(
      absl::StrCat(options.source.text, "\n", options.destination, "\n", options.hosts_file),
      std::move(fetching));
}

// Sets the source's host, and the jobs for it.
Status plan_sources(const CopyOptions& options, bool is_staged, copy::Coordinator::Plan& plan) {
  const bool has_several = options.sources.size() > 1;
  // Each source is copied by itself.
  for (const auto& [flag, is_given] :
       {std::pair("-T", options.is_copy_itself),
        {"--only", !options.part.only.empty()},
        {"--max-delete", options.placement.max_deletes != UINT64_MAX}})
    if (has_several && is_given)
      return usage_error(flag, " needs a single source; copy their folder instead");
  std::vector<std::string> paths(is_staged ? 1 : 0);
  for (std::size_t i = 0; !is_staged && i < options.sources.size(); ++i) {
    P2P_ASSIGN(const auto place, copy::locate_source(options.sources[i], options.skips_unreadable));
    if (std::exchange(plan.names[0], place.first) != place.first && i > 0)
      return usage_error("several sources must be on one host");
    paths.push_back(place.second);
  }
  const bool is_local = !is_staged && plan.names[0].empty();

  std::error_code ignored;
  const bool is_local_folder = is_local && std::filesystem::is_directory(paths.front(), ignored);
  copy::SeedJob job{.rehash = options.placement.rehashes,
                    .port = plan.fetch.port,
                    .up_limit = plan.fetch.up_limit,
                    .same_owner = options.same_owner,
                    .skips_unreadable = options.skips_unreadable,
                    .as_is = options.as_is};
  P2P_SET(job.tree, parse_tree_flags(options.tree_flags));
  job.tree.archive = true;
  job.gitignore = options.tree_flags.gitignore;

  using enum copy::SourcePlace;
  const copy::SourcePlace place = is_staged ? kStaged : is_local ? kLocal : kRemote;
  if (!has_several) {
    job.excludes_from_files = job.tree.excludes.size() - options.tree_flags.exclude.size();
    P2P_SET(plan.seeds.emplace_back(), copy::plan_single(job, paths.front(), place, plan.fetch));
    if (is_local && !is_local_folder) warn_of_no_effect("--exclude", "on a single file");
    return {};
  }
  for (std::string& pattern : std::exchange(plan.fetch.part.except, {}))
    job.tree.excludes.push_back(std::move(pattern));
  P2P_SET(plan.seeds, copy::plan_several(job, paths, place, plan.fetch));
  return {};
}

Result<std::string> read_hosts_file(const std::string& path) {
  if (path != "-") return read_flag_file("--hosts", path, copy::kMaxHostFileBytes);

  std::string text;
  for (bool has_more = true; has_more;) {
    const auto read = append_stdin_line(text, copy::kMaxHostFileBytes);
    if (text.size() > copy::kMaxHostFileBytes) break;  // the list refuses it
    if (!read) return read.error().prefixed("--hosts: ");
    has_more = *read;
  }
  return text;
}

bool has_one_remote_source(const CopyOptions& options) {
  return options.sources.size() == 1 && access(options.source.text.c_str(), F_OK) != 0;
}

// Sets all but the path of a source that must be staged.
Result<copy::Coordinator::Plan> plan_copy(const CopyOptions& options, bool is_staged) {
  WriteOptions checked = options;
  checked.dry_run &= !options.overwrite;
  P2P_ASSIGN(const Placement placement, read_write_options(checked));
  P2P_TRY(check_patterns(options.part));
  P2P_TRY(options.ssh.check(origins().words));
  P2P_ASSIGN(const net::BandwidthLimits limits, parse_limits(options.limits));
  copy::Coordinator::Plan plan{
      {""},
      {},
      {.is_copy_itself = options.is_copy_itself,
       .part = options.part,
       .placement = placement,
       .same_owner = options.same_owner,
       .overwrite = options.overwrite,
       .dry_run = options.dry_run,
       .port = static_cast<std::uint16_t>(options.port),
       .up_limit = limits.up,
       .lists = net::logs(net::LogLevel::kDebug) && !options.json,
       .uses_agent = !options.agent.never},
      options.timeout_seconds == 0
          ? Duration::zero()
          : std::max(from_seconds(options.timeout_seconds), 3 * copy::kPingInterval)};
  auto destination = copy::split_remote_path(options.destination);
  // With a local source, a forgotten colon must not make a local copy.
  const bool names_hosts = destination || !options.hosts_file.empty();
  const bool is_download = !names_hosts && !is_staged && has_one_remote_source(options);
  if (is_download) destination = {"", options.destination};
  if (!destination)
    return usage_error(
        "the destination must be HOSTS:PATH, like 'gpu[01-16]:/data', or :PATH with "
        "--hosts. A plain path needs one source on a host");
  P2P_TRY(copy::check_remote_path(*destination));
  copy::HostList hosts;
  P2P_TRY(hosts.add(destination->hosts));
  if (!options.hosts_file.empty()) {
    P2P_ASSIGN(const std::string text, read_hosts_file(options.hosts_file));
    if (const Status added = hosts.add_file(text); !added)
      return added.error().prefixed("--hosts: " + options.hosts_file + ": ");
  }
  if (hosts.names().empty() && !is_download)
    return usage_error("no hosts: name them before the colon, or in the file of --hosts");

  plan.names.insert(plan.names.end(), hosts.names().begin(), hosts.names().end());
  if (is_download) plan.names.emplace_back();
  plan.fetch.path = destination->path;
  if (options.sources.size() > 1 && !plan.fetch.path.empty() && !plan.fetch.path.ends_with('/'))
    plan.fetch.path += '/';
  P2P_TRY(plan_sources(options, is_staged, plan));
  return plan;
}

Result<int> copy_to_hosts(const CopyOptions& given) {
  CopyOptions options = given;
  if (options.sources.size() < 2) {
    P2P_TRY(options.ssh.check(origins().words));
    return usage_error("HOSTS:PATH is required");
  }
  options.destination = options.sources.back();
  options.sources.pop_back();
  if (options.destination.empty())
    return usage_error("the destination is empty; write . for the current folder");
  if (origin::is_url(options.destination))
    return usage_error(
        "cp cannot upload to a URL; write HOSTS:PATH, like 'gpu[01-16]:/data', or upload with the "
        "store's own tool, such as `aws s3 cp` or `rclone copy`");
  options.source.text = options.sources.front();
  const auto is_url = [](const std::string& text) {
    return text.find("://") != std::string::npos && access(text.c_str(), F_OK) != 0;
  };
  if (options.sources.size() > 1 && std::ranges::any_of(options.sources, is_url))
    return usage_error("a link or URL must be the only source");
  const bool reads_link = options.sources.size() == 1 &&
                          (options.source.text == "-" || names_link_file(options.source.text));
  if (options.source.text == "-" && options.hosts_file == "-")
    return usage_error("stdin can have the link or the hosts, but not both");
  if (reads_link) P2P_SET(options.source.text, read_link_text(options.sources.front()));
  const bool is_staged = reads_link || is_url(options.source.text);
  if (!is_staged)
    for (const char* flag : {"--sha256", "--release", "--header", "--no-sign-request"})
      warn_of_no_effect(flag, "on a path");
  if (!is_staged) warn_of_no_effect("--private", "on a path, whose modes are copied");
  P2P_ASSIGN(copy::Coordinator::Plan plan, plan_copy(options, is_staged));
  std::optional<CopyStage> stage;
  if (is_staged) P2P_SET(stage, open_stage(options));
  P2P_ASSIGN(const auto jump,
             copy::JumpHost::open(options.ssh, {plan.names[1], plan.names[0], plan.names.back()}));
  options.own_agent = options.agent.socket;
  options.has_proxy = jump != nullptr;
  if (jump)
    plan.logins = {copy::kHandshakesAtOnce, jump->failure().empty() ? copy::kLoginAttempts : 1};
  if (options.fanout > 0) plan.logins.fixed_width = options.fanout;
  if (jump && !jump->failure().empty()) net::log_warn(jump->failure());
  const Status copied = run_copy(std::move(plan), options, stage ? &*stage : nullptr);
  const Status closed = stage ? stage->close(copied.has_value()) : Status();
  P2P_TRY(copied ? closed : copied);
  return kOk;
}

}  // namespace

void add_cp(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "cp", copy_to_hosts, "Copy a file or folder to many hosts by ssh");
  add_option(*command, "SOURCE", options->sources,
             "Paths, or HOST:PATH; or one link, or an https://, s3://, gs://, az:// or hf:// URL")
      ->required();
  add_option(*command, "HOSTS:PATH", options->destination,
             "Hosts like a,user@b,gpu[01-16]. A folder becomes PATH/NAME; a file does if PATH "
             "is a folder or ends in a slash. For a source on a host, a plain PATH is on this host")
      ->required();
  add_option(*command, "--hosts FILE", options->hosts_file,
             "Also copy to the hosts in this file; - reads stdin");
  add_option(*command, "--rsh COMMAND", options->ssh.rsh,
             "Use this shell command in place of ssh. It gets the host and sh as arguments");
  const auto add_for_ssh = [spec = command](const char* names, auto& value,
                                            const std::string& help) {
    add_option(*spec, names, value, "For ssh: " + help)->group(FlagGroup::kNetwork);
  };
  add_for_ssh("-i,--identity FILE", options->ssh.identities, "log in with this key");
  add_for_ssh("-P,--ssh-port PORT", options->ssh.port, "the hosts' port");
  add_for_ssh("-o,--ssh-option OPTION", options->ssh.options, "an option, like User=root");
  add_for_ssh("-J,--jump HOST", options->ssh.jump, "connect through this jump host");
  add_for_ssh("-F,--ssh-config FILE", options->ssh.config, "its configuration file");
  add_own_option(*command, "--fanout N", &options->fanout,
                 "Log in to so many hosts at a time. By default cp starts with 10, and widens "
                 "while logins succeed")
      ->range(1, copy::kMaxCopyHosts)
      ->group(FlagGroup::kNetwork);
  add_option(
      *command, "--port PORT", options->port,
      "The TCP port on which hosts without an agent serve each other; any free one by default")
      ->range(1, UINT16_MAX);
  add_option(*command, "--up-limit RATE", options->limits.up,
             "Limit what each host sends, the source too, like 50MB/s or 400Mbit")
      ->group(FlagGroup::kLimits);
  add_option(*command, "--sudo", options->as_root, "Write as root, by `sudo -n` on each host");
  add_option(*command, "-T,--no-target-directory", options->is_copy_itself,
             "Make PATH the copy itself, and not its parent");
  add_write_options(*command, *options)->help =
      "Replace an existing copy as a whole, which deletes all other files in it";
  for (FlagSpec& flag : command->flags)
    if (flag.name == "--dry-run") flag.help = "Only list what --update or --overwrite would do";
  add_selection_flags(*command, options->tree_flags);
  add_option(*command, "-a,--archive", options->tree_flags.archive,
             "The default for a path: modes, times, hard links and attributes are preserved")
      ->group(FlagGroup::kSelection);
  for (const char* names : {"-r,--recursive", "-p,--preserve"})
    add_option(*command, names, options->is_habit, "The default, and accepted as in scp")
        ->group(FlagGroup::kSelection);
  add_part_options(*command, options->part,
                   "Copy only the files that match this .gitignore pattern",
                   "Neither copy nor delete the matching files");
  add_option(*command, "--skip-unreadable", options->skips_unreadable,
             "If some files cannot be read, copy the rest, delete nothing, and exit with 8")
      ->group(FlagGroup::kSelection);
  add_own_option(*command, "--as-is", &options->as_is,
                 "Copy open files as far as they are written, withhold no deletion for them, and "
                 "accept vanished files. This may replace or delete the last whole checkpoint")
      ->group(FlagGroup::kSelection);
  add_source_options(*command, options->source, "P2P_CP_");
  add_file_option(*command, "--cluster-key", options->cluster_key,
                  "For a link of a closed cluster as the source; the key stays on this host")
      ->group(FlagGroup::kNetwork);
  add_agent_options(*command, options->agent, true);
  for (FlagSpec& flag : command->flags)
    if (flag.name == "--no-agent")
      flag.help = "Use no host's agent, and so neither its port nor its limits";
  add_stall_timeout_option(*command, options->timeout_seconds,
                           "Give up on a host that is silent for this long; 0 waits forever");
  add_json_flag(*command, options->json, kJsonEventsHelp);
  command->footer(
      "Example:\n"
      "  p2p cp ./model 'gpu[01-16]:/scratch/'\n"
      "  p2p cp hf://org/model user@a,user@b:/data --update --delete\n"
      "  p2p cp s3://logs/day/ :/tmp --hosts nodes --rsh 'srun --overlap -u -N1 -n1 -w'");
}

}  // namespace p2p::cli
