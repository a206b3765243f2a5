// p2p mount and p2p umount: a content as a folder, at once.
#include <algorithm>
#include <cstdlib>
#include <nlohmann/json.hpp>
#include <string>

#include "client/mount_cache.h"
#include "client/store_client.h"
#include "engine/attempts/driver.h"
#include "engine/url/on_demand/served_chunks.h"
#include "mount/mount_point.h"
#include "mount/tree.h"
#include "mount/tree_mount.h"
#include "net/log.h"
#include "origin/url.h"
#include "os/service_notify.h"
#include "storage/files/folders.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/engine_choice.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/joined_cluster.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/replicas/replica_call.h"
#include "tools/p2p/transfer/concurrent_mount.h"
#include "tools/p2p/transfer/fetch_progress.h"

namespace p2p::cli {
namespace {

struct MountCommandOptions : NetworkOptions {
  SourceOptions source;
  PartPatterns part;
  std::vector<std::string> older;
  double timeout_seconds = 30;
  std::string folder, cache, min_free = engine::kDefaultMinFree;
  bool on_demand = false, allow_others = false, same_owner = false, json = false;
};

constexpr std::size_t kShownIdDigits = 12;
constexpr Duration kUnmountPoll = std::chrono::milliseconds(250);

Result<std::filesystem::path> cache_folder(const std::string& given) {
  if (!given.empty()) return std::filesystem::path(given);
  if (const char* xdg = std::getenv("XDG_CACHE_HOME"); xdg && *xdg == '/')
    return std::filesystem::path(xdg) / "p2p" / "mounts";
  if (const char* home = std::getenv("HOME"); home && *home == '/')
    return std::filesystem::path(home) / ".cache" / "p2p" / "mounts";
  return usage_error("no cache folder, because HOME is not set; pass --cache FOLDER");
}

std::string shown_name_of(const ContentId& id) {
  return "p2p:" + id.hex().substr(0, kShownIdDigits);
}

// Shows a handle as a folder until it is unmounted, or until a signal. A joiner lasts as long as
// the other process's mount, which a signal to it leaves alone, and needs a handle only for --json.
class MountRun {
 public:
  MountRun(const MountCommandOptions& options, const Job& job, std::filesystem::path folder,
           mount::MountOptions how, MountTurn& turn, MountTurn::Role role)
      : options_(options),
        job_(job),
        folder_(std::move(folder)),
        how_(std::move(how)),
        turn_(turn),
        joins_(role == MountTurn::Role::kJoiner) {}

  Status run() {
    P2P_ASSIGN(const auto min_free, engine::DiskReserve::parse(options_.min_free));
    if (job_.agent)
      warn_of_no_effect("--min-free", "with an agent, whose store has its own reserve");

    engine::Routes routes = job_.routes(loop_, [this, min_free] { return own_engine(min_free); });
    // Without an agent, the engine may be that of another mount, which can end.
    routes.fallbacks.reconnect = engine::Reconnect::kHandle;
    if (!joins_ || options_.json) handle_ = job_.open(loop_, std::move(routes), events());
    if (joins_) unmount_timer_.arm(net::Loop::now());
    on_interrupt(loop_, [this] {
      if (!was_mounted_) outcome_ = interrupted_error("interrupted");
      end(outcome_);
    });
    if (!handle_) join();
    loop_.run();
    return outcome_;
  }

 private:
  Result<engine::Engine*> own_engine(const engine::DiskReserve& min_free) {
    if (!cache_) {
      P2P_ASSIGN(const std::filesystem::path folder, cache_folder(options_.cache));
      if (job_.agent || bypasses_agent_unasked()) warn_of_own_cache(folder);
      cache_.emplace(
          loop_, folder, job_.request.source, [this, min_free](engine::EngineConfig config) {
            config.limits.min_free = min_free;
            return start_local_engine(loop_, options_, job_.members(), std::move(config));
          });
    }
    return cache_->find_engine();
  }

  bool bypasses_agent_unasked() const {
    const bool is_asked = !options_.cache.empty() || options_.agent.never;
    return job_.request.url() != nullptr && !is_asked && agent_listens(options_.agent);
  }

  void warn_of_own_cache(const std::filesystem::path& folder) const {
    const bool could_be_on_demand = !options_.on_demand && !job_.is_blob;
    net::log_warn(
        "this mount keeps its data in ", folder.string(), ", outside the agent's store",
        could_be_on_demand ? ". To download only what programs read, pass --on-demand" : "");
  }

  engine::Events events() {
    engine::Events events;
    if (!job_.is_blob) events.on_open = [this] { mount(); };
    if (!options_.on_demand && !joins_)
      events.on_progress = [this](const auto& progress) { line_.on_progress(progress); };
    events.on_waiting = [this](const auto& wait) { line_.on_waiting(wait); };
    events.on_complete = [this](const auto&) {
      line_.wipe();
      net::log_info("download complete; all data is on this disk");
      if (options_.json) print_json_event({{"event", "complete"}});
      if (job_.is_blob) mount();
    };
    events.on_failed = [this](const Error& why) { joins_ ? join_without_handle(why) : end(why); };
    return events;
  }

  void join() {
    if (std::exchange(was_mounted_, true)) return;
    nlohmann::json event = {{"event", "mounted"}, {"path", folder_.string()}, {"joined", true}};
    // The source may have changed since the other process has listed it.
    if (handle_ && mount::source_at(folder_) == shown_name_of(handle_->content()))
      event.update({{"id", handle_->content().hex()}, {"name", handle_->manifest()->name}});
    else
      handle_.reset();

    line_.wipe();
    net::log_info("the same source is mounted at ", folder_.string(),
                  " by another process; unmount with `p2p umount`");
    if (options_.json) print_json_event(event);
    notify_service(ServiceState::kReady);
  }

  void join_without_handle(const Error& why) {
    net::log_warn("cannot follow the download of the mount: ", why.message);
    handle_.reset();
    join();
  }

  // It reads only the table of mounts: a request to the folder could make `umount` fail as busy.
  void check_for_unmount() {
    if (std::ranges::count(mount::mounted_folders(), folder_) == 0) return end({});
    unmount_timer_.arm(net::Loop::now() + kUnmountPoll);
  }

  void mount() {
    if (joins_) return join();
    how_.shown_name = shown_name_of(handle_->content());
    how_.times = handle_->object_times();
    const std::int64_t newest = how_.times.empty() ? 0 : std::ranges::max(how_.times);
    how_.time = newest != 0 ? newest : mount::time_of(handle_->content());
    if (handle_->part() != nullptr) how_.shown = handle_->part()->chosen;
    how_.on_unmounted = [this] { loop_.post([this] { end({}); }); };
    auto mounted = mount::TreeMount::open(handle_->manifest(), *handle_->bytes(), folder_, how_);
    if (!mounted) return end(mounted.error());
    mount_ = *std::move(mounted);
    was_mounted_ = true;
    turn_.on_mounted();
    join_timer_.arm(net::Loop::now() + kJoinTime);
    line_.wipe();
    net::log_info(handle_->manifest()->name, " is mounted at ", folder_.string(),
                  "; unmount with Ctrl-C or `p2p umount`");
    if (options_.json)
      print_json_event({{"event", "mounted"},
                        {"id", handle_->content().hex()},
                        {"name", handle_->manifest()->name},
                        {"path", folder_.string()}});
    notify_service(ServiceState::kReady);
  }

  void end(const Status& outcome) {
    if (std::exchange(has_ended_, true)) return;
    outcome_ = outcome;
    if (was_mounted_) notify_service(ServiceState::kStopping);
    turn_.end_joining();
    mount_.reset();
    handle_.reset();
    cache_ ? cache_->stop([this] { loop_.stop(); }) : loop_.stop();
  }

  const MountCommandOptions& options_;
  const Job& job_;
  const std::filesystem::path folder_;
  mount::MountOptions how_;
  MountTurn& turn_;
  const bool joins_;
  FetchLine line_;
  net::Loop loop_;
  net::Timer join_timer_{loop_, [this] { turn_.end_joining(); }};
  net::Timer unmount_timer_{loop_, [this] { check_for_unmount(); }};
  std::optional<client::MountCache> cache_;
  std::unique_ptr<engine::Handle> handle_;
  std::unique_ptr<mount::TreeMount> mount_;
  bool was_mounted_ = false, has_ended_ = false;
  Status outcome_;
};

bool needs_key_of_agent(const Link& link, const MountCommandOptions& options) {
  return !link.secret && options.cluster_key.empty();
}

// A cache that is named, or that has the content already, is used in place of the agent's store.
Status prefer_own_cache(const MountCommandOptions& options, Job& job) {
  if (!options.cache.empty()) {
    if (job.needs_agent())
      return usage_error(
          "--cache and --agent cannot be combined: a mount through the agent uses its store");
    if (std::holds_alternative<engine::StoredSource>(job.request.source))
      P2P_SET(job.request.source, link_or_content(options.source.text, options));
    const auto* const link = job.request.link();
    if (link != nullptr && needs_key_of_agent(*link, options))
      net::log_warn(
          "--cache is ignored: only the agent has the cluster key, so the data goes to its store");
    else
      job.bypass_agent("--cache is set");
    return {};
  }
  const auto* const link = job.request.link();
  const auto folder = cache_folder("");
  if (job.needs_agent() || !folder || link == nullptr || needs_key_of_agent(*link, options))
    return {};
  std::error_code ignored;
  if (const auto kept = *folder / link->content.hex();
      std::filesystem::exists(kept, ignored) &&
      !client::find_content(*job.agent, link->content.hex()))
    job.bypass_agent("an earlier mount cached this content in " + kept.string());
  return {};
}

Result<int> mount_link(const MountCommandOptions& given) {
  MountCommandOptions options = given;
  engine::Request request{
      .part = options.part,
      .demand = options.on_demand ? engine::Demand::kOnRead : engine::Demand::kBackground,
      .reads = true};
  request.older = engine::older_at({options.older.begin(), options.older.end()});
  request.timeout = from_seconds(options.timeout_seconds);
  P2P_ASSIGN(Job job,
             plan_job(options.source, std::move(request), options, AgentUse::kIfCompatible));
  if (job.agent) P2P_TRY(prefer_own_cache(options, job));
  use_joined_cluster(options, job.request);
  // No later check can reject what a bucket has sent, so its objects are shown at once.
  if (const auto* const url = std::get_if<engine::UrlSource>(&job.request.source))
    job.is_blob = url->sha256 || !origin::scheme_traits(url->url).is_object_store;
  if (job.is_blob) job.request.demand = engine::Demand::kNow;
  if (job.request.url() != nullptr && job.request.demand == engine::Demand::kOnRead)
    P2P_SET(job.request.url()->served, engine::create_served_file());

  mount::MountOptions how{.allow_others = options.allow_others};
  if (options.same_owner) how.restore = Restore::kAll;
  P2P_TRY(mount::TreeMount::check_host(how));
  MountTurn turn(options.folder, job, how);
  P2P_ASSIGN(const MountTurn::Role role, turn.take());
  const bool joins = role == MountTurn::Role::kJoiner;
  bool was_stale = false;
  P2P_ASSIGN(const std::filesystem::path folder,
             joins ? real_path(options.folder) : mount::make_ready(options.folder, was_stale));
  if (was_stale) net::log_info("removed a stale mount whose process had died");

  P2P_TRY(MountRun(options, job, folder, how, turn, role).run());
  if (joins && std::ranges::count(mount::mounted_folders(), folder) > 0) return kOk;
  if (options.json) print_json({{"event", "unmounted"}, {"path", folder.string()}});
  return kOk;
}

struct UnmountOptions {
  std::string folder;
  bool json = false;
};

Result<int> unmount_folder(const UnmountOptions& options) {
  P2P_TRY(mount::unmount(options.folder));
  if (options.json) print_json({{"event", "unmounted"}, {"path", options.folder}});
  return kOk;
}

}  // namespace

void add_mount(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "mount", mount_link,
                  "Mount a content as a read-only folder, before it is downloaded");
  add_option(*command, "LINK", options->source.text,
             "A link, a URL, a name or id from `p2p list`, or - or @/PATH to read a link "
             "from stdin or a file")
      ->required();
  add_option(*command, "DIR", options->folder, "The mount point: an empty or new folder")
      ->required()
      ->type_name("FOLDER");
  add_flag_option(*command, "--on-demand", options->on_demand,
                  "Fetch only the data that is read, with some read-ahead; by default the rest "
                  "follows in the background");
  add_flag_option(*command, "--cache FOLDER", options->cache,
                  "Keep the data here instead of in the agent's store; without an agent "
                  "~/.cache/p2p/mounts by default")
      ->group(FlagGroup::kStore);
  add_flag_option(*command, "--min-free SIZE", options->min_free,
                  "Without an agent: disk space to keep free by evicting unused mount caches, like "
                  "50GiB or 10%; 0 for none")
      ->show_default()
      ->group(FlagGroup::kStore);
  add_stall_timeout_option(
      *command, options->timeout_seconds,
      "Fail a read if no peer has its data for this long, like 5m; 0 waits forever");
  add_flag_option(*command, "--allow-others", options->allow_others,
                  "Let other users read the mount. Users other than root need user_allow_other in "
                  "/etc/fuse.conf");
  add_own_option(*command, "--same-owner", &options->same_owner,
                 "Show an archive's owners, setuid and setgid bits, capabilities and ACLs. They "
                 "take effect if root mounts");
  // P2P_ONLY and the like are for `fetch`, and must not change the mounts of existing scripts.
  add_source_options(*command, options->source, "P2P_MOUNT_");
  add_part_options(*command, options->part, "Mount only the matching files, as in `p2p fetch`",
                   "Hide the matching files", Variables::kOwn);
  add_own_option(
      *command, "--from PATH", &options->older,
      "Reuse data from an older version on this disk; it is copied before the mount appears")
      ->group(FlagGroup::kStore);
  add_json_flag(*command, options->json, kJsonEventsHelp);
  add_network_options(*command, *options);
  add_origin_options(*command, *options);
  command->footer(
      "Example:\n"
      "  p2p mount 'p2p://...#...' /srv/model\n"
      "  p2p mount @/run/grant /srv/model --agent tcp://node:7950\n\n"
      "The second form takes a link from `p2p grant`. "
      "The command runs until `p2p umount` or Ctrl-C, and seeds what it has fetched.");
}

void add_umount(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "umount", unmount_folder, "Unmount a folder of `p2p mount`");
  add_option(*command, "DIR", options->folder, "The mount point")->required()->type_name("FOLDER");
  add_json_flag(*command, options->json);
  command->footer("Example:\n  p2p umount /srv/model");
}

}  // namespace p2p::cli
