#include "release/deployment.h"

#include <algorithm>
#include <cstdlib>
#include <iterator>

#include "absl/strings/str_cat.h"
#include "base/hex_id.h"
#include "base/shell_word.h"
#include "base/units.h"
#include "client/shared_disk.h"
#include "engine/cache/entry_record.h"
#include "net/jobs.h"
#include "net/log.h"
#include "os/remove_tree.h"
#include "os/state_file.h"
#include "release/hook_changes.h"
#include "release/service_access.h"
#include "storage/download/part_record.h"

namespace p2p::release {
namespace {

using Before = ReleasesFolder::Before;

// Two cover the fix for a bad release.
constexpr std::size_t kReusedReleases = 2;
// A rollback must not wait long for peers while it has a usable copy.
constexpr Duration kRestoreTimeout = std::chrono::seconds(5);

// Returns zeros for what cannot be read, such as a file of mode 0000. That is safe, since all
// reused data is verified.
class TolerantReader : public ChunkReader {
 public:
  explicit TolerantReader(std::shared_ptr<const ChunkReader> reader) : reader_(std::move(reader)) {}

  Status read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const override {
    if (!reader_->read(chunk, offset, out)) std::ranges::fill(out, 0);
    return {};
  }
  bool is_hole(ChunkIndex chunk) const override { return reader_->is_hole(chunk); }
  const MountPoint& mount() const override { return reader_->mount(); }

 private:
  const std::shared_ptr<const ChunkReader> reader_;
};

// An application may have written into its release. That must not block the next one, so an
// unreadable release is skipped, unlike a path that the user named.
OpenOldSources older_versions(std::vector<std::filesystem::path> named,
                              std::vector<std::filesystem::path> releases) {
  if (releases.empty()) return engine::older_at(std::move(named));
  return [open_named = engine::older_at(std::move(named)), releases = std::move(releases)] {
    Result<std::vector<OldSource>> sources = open_named ? open_named() : std::vector<OldSource>();
    if (!sources) return sources;
    for (const std::filesystem::path& path : releases) {
      if (const auto source = OldContents::source_at(path))
        sources->push_back(
            {source->layout, std::make_shared<TolerantReader>(source->reader), source->listing});
      else
        net::log_warn(source.error().message);
    }
    return sources;
  };
}

bool has_part(const std::filesystem::path& release, const PartPatterns& part) {
  const auto record = PartRecord::find(release);
  std::error_code ignored;
  return !part.empty() && record && std::filesystem::exists(release, ignored) &&
         std::ranges::count(record->fetches, part, &PartRecord::Fetch::patterns) > 0;
}

bool is_in_store(const std::vector<engine::ListedContent>& contents, const ContentId& id) {
  const auto listed = std::ranges::find(contents, id.hex(), &engine::ListedContent::id);
  return listed != contents.end() && listed->source.empty();
}

// A copy of the release itself comes first, and then the latest others.
Result<std::vector<std::filesystem::path>> related_folders(const ReleasesFolder& folder,
                                                           const ContentId& id) {
  P2P_ASSIGN(std::vector<ContentId> others, folder.kept());
  std::ranges::reverse(others);
  P2P_ASSIGN(const std::set<ContentId> obsolete, folder.obsolete());
  others.insert(others.end(), obsolete.begin(), obsolete.end());
  std::erase(others, id);

  std::vector<std::filesystem::path> paths = {folder.published_copy(id)};
  for (const ContentId& other : others) paths.push_back(folder.served_path(other));
  return paths;
}

HookFlags hooks_of(const DeployOptions& options) {
  return {!options.before.empty(), !options.command.empty()};
}

Duration short_timeout(Duration timeout) {
  return timeout == Duration::zero() ? kRestoreTimeout : std::min(timeout, kRestoreTimeout);
}

void warn_not_removed(const ContentId& id, const Error& why) {
  net::log_warn("cannot remove old release ", id.short_hex(), ": ", why.message);
}

}  // namespace

Deployment::Deployment(net::Loop& loop, net::JobThreads& thread, ReleasesFolder folder,
                       Backend backend, DeployOptions options, DeployEvents events)
    : loop_(loop),
      thread_(thread),
      folder_(std::move(folder)),
      backend_(std::move(backend)),
      options_(std::move(options)),
      events_(std::move(events)) {
  if (backend_.agent) agent_.emplace(loop_, *backend_.agent);
}

Deployment::~Deployment() {
  if (command_) {
    command_.reset();
    thread_.post(std::bind_front(end_hook, folder_, id_));
  }
  if (repair_) thread_.post([repair = repair_] { repair->undo(); });
  // A fetch that is already moving its files into place completes all the same.
  if (fetch_ && fetch_->manifest())
    thread_.post(
        [folder = folder_, id = id_, manifest = fetch_->manifest(), restore = options_.restore] {
          if (folder.has(id) && !may_exist(folder.manifest_of(id)))
            warn_unless(admit_service(folder, id, *manifest, restore));
          save_release_manifest(folder, id, *manifest);
        });
  thread_.post([lock = lock_] { *lock = Fd(); });
}

void Deployment::install(const ContentId& id, FindSupply supply) {
  id_ = id;
  supply_ = std::move(supply);
  const auto has_changed = std::make_shared<bool>(false);
  const auto admit = [has_changed, restore = options_.restore,
                      has_command = !options_.command.empty()](ReleasesFolder& folder) -> Status {
    P2P_SET(*has_changed, admit_new_owner(folder, restore, has_command));
    return {};
  };
  fail_unless(on_disk(admit, [this, has_changed] {
    repairs_current_ = *has_changed && folder_.current() == id_;
    return begin_install();
  }));
}

void Deployment::install(const Link& link) {
  install(link.content, [this, link](const ContentId&) { return Supply{backend_, link}; });
}

void Deployment::prefetch(const Link& link) {
  goal_ = Goal::kPrefetch;
  install(link);
}

void Deployment::roll_back(const ContentId& bad, FindSupply supply) {
  goal_ = Goal::kRollBack;
  supply_ = std::move(supply);
  options_.prune = false;
  if (!folder_.exists())
    return finish(
        io_error(Cause::kNotFound, "nothing was ever released to " + folder_.path().string()));
  fail_unless(on_disk(nullptr, [this, bad] { return begin_roll_back(bad); }));
}

bool Deployment::abandon_after_before() {
  if (before_hook_ == BeforeHook::kNotRunning) return false;
  before_hook_ = BeforeHook::kAbandoned;
  return true;
}

// Takes the folder's lock first. `job` may be null. Any error ends the deployment.
Status Deployment::on_disk(std::function<Status(ReleasesFolder&)> job,
                           std::function<Status()> then) {
  auto locked_job = [job = std::move(job), folder = folder_, lock = lock_]() mutable -> Status {
    if (!*lock) P2P_SET(*lock, folder.lock());
    return job ? job(folder) : Status();
  };
  run_job(thread_, locked_job, lifetime_.guard([this, then](const Status& status) {
    fail_unless(status ? then() : status);
  }));
  return {};
}

Status Deployment::begin_install() {
  P2P_TRY(path_exists(folder_.path_of(id_)));  // has() assumes so if it cannot tell
  replaced_ = folder_.current();
  if (replaced_ == id_) {
    const std::vector<ContentId> previous = folder_.previous().value_or({});
    replaced_ = previous.empty() ? std::nullopt : std::optional(previous.back());
  }

  if (goal_ != Goal::kPrefetch) P2P_TRY(inherit_sharing());
  P2P_ASSIGN(const Before before, folder_.before(id_));
  if (before == Before::kStarted && folder_.has(id_) && folder_.current() != id_) {
    net::log_info("installing release ", id_.short_hex(),
                  " anew, since its --before command has not succeeded");
    P2P_ASSIGN(damaged_, folder_.set_aside(id_));
    return fetch();
  }

  // Fetching a part again verifies it.
  if (!folder_.has(id_) && (!has_part(folder_.path_of(id_), options_.part) ||
                            (!options_.restores && has_suspect_files(folder_, id_))))
    return fetch();
  if (goal_ == Goal::kPrefetch) return on_staged();
  if (folder_.current() != id_) return lacks_manifest() ? fetch_manifest() : verify();

  if (!options_.before.empty() && !options_.restores) {
    if (before == Before::kDone)
      log_skipped_before("it has already succeeded in this release");
    else
      net::log_warn("--before does not run, since this release is current already");
  }
  const bool is_in_doubt =
      has_suspect_files(folder_, id_) || (!options_.restores && has_changed_files(folder_, id_));
  return is_in_doubt ? verify() : keep_current({});
}

// A follower must go on following, and its checks tell whether the application works.
Status Deployment::tolerate_if_following(const Status& status) const {
  if (status || !options_.restores) return status;
  net::log_warn(status.error().message);
  return {};
}

Status Deployment::keep_current(const Status& intact) {
  // A new copy would take the files from a running application.
  if (!intact)
    P2P_TRY(tolerate_if_following(intact.error().reworded(
        "the current ", intact.error().message, ". To repair it, run `p2p fetch LINK --update -o ",
        folder_.path_of(id_).string(), "`")));
  return collect_for_use();
}

Status Deployment::prepare_current() {
  return link_shared([this](const Status& linked) -> Status {
    P2P_TRY(tolerate_if_following(linked));
    if (skipped_command_) return run_command();
    if (!will_run_command()) {
      if (!options_.command.empty() && !options_.restores)
        net::log_info("skipping --then, since this release is current already");
      restore_pins([this] { finish(repairs_current_ ? Outcome::kSwitched : Outcome::kUnchanged); });
      return {};
    }

    const auto begin = [id = id_, command = options_.command](ReleasesFolder& folder) {
      begin_hook(folder, id, command);
      return Status();
    };
    return on_disk(begin, [this] { return run_command(); });
  });
}

Status Deployment::begin_roll_back(const ContentId& bad) {
  if (folder_.current() != bad) return resume_roll_back(bad);
  P2P_ASSIGN(const std::vector<ContentId> previous, folder_.previous());
  if (previous.empty()) return switch_current();  // it has the error
  id_ = previous.back();
  replaced_ = bad;
  P2P_TRY(inherit_sharing());
  return verify();
}

// `bad` need not be the release that was left: a script cannot expand a short id that is not
// current.
Status Deployment::resume_roll_back(const ContentId& bad) {
  const std::optional<ContentId> current = folder_.current();
  if (!current || options_.command.empty() || !folder_.is_rollback_pending()) {
    finish(Outcome::kUnchanged);
    return {};
  }
  id_ = *current;
  if (folder_.has(bad)) replaced_ = bad;
  P2P_TRY(inherit_sharing());
  return collect_for_use();
}

Status Deployment::inherit_sharing() {
  const bool stays = folder_.current() == id_;
  auto sharing = inherit_shared_paths(folder_, options_.sharing, hooks_of(options_),
                                      goal_ == Goal::kInstall && !stays);
  if (sharing) {
    sharing_ = *std::move(sharing);
    return {};
  }

  has_failed_to_link_ = !stays;
  return stays ? tolerate_if_following(sharing.error()) : sharing.error();
}

// As after a kill at the end of the fetch. A kept release may be used without one on purpose.
bool Deployment::lacks_manifest() const {
  const auto kept = folder_.kept();
  return folder_.has(id_) && !may_exist(folder_.manifest_of(id_)) && kept &&
         std::ranges::count(*kept, id_) == 0;
}

// verify() then saves the other records, or warns if nobody had the manifest.
Status Deployment::fetch_manifest() {
  const Result<Supply> supply = supply_(id_);
  if (!supply) return verify();

  client::Job job = supply->backend.job_for(supply->link);
  job.request.demand = engine::Demand::kOnRead;
  job.request.reads = true;
  job.request.timeout = short_timeout(options_.timeout);

  const auto end = [this] {
    const auto ended = std::move(fetch_);
    const auto save = [id = id_, manifest = ended->manifest(),
                       restore = options_.restore](ReleasesFolder& folder) -> Status {
      if (!manifest) return {};
      P2P_TRY(admit_service(folder, id, *manifest, restore));
      save_release_manifest(folder, id, *manifest);
      return {};
    };
    fail_unless(on_disk(save, [this] { return verify(); }));
  };
  engine::Events events{.on_waiting = events_.on_waiting};
  events.on_open = end;
  events.on_failed = [end](const Error&) { end(); };
  if (events_.on_invalidate) events_.on_invalidate(id_);
  fetch_ = job.open(loop_, job.routes(loop_, supply->backend.own_engine), std::move(events));
  return {};
}

Status Deployment::verify() {
  if (!folder_.can_verify(id_)) return on_verified({});
  net::run_job(loop_, folder_.path(), net::Loop::Job::kLong,
               std::bind_front(check_release, folder_, id_),
               lifetime_.guard([this](const Result<ReleaseChanges>& checked) {
                 if (checked) return fail_unless(on_verified(*checked));

                 const Error& why = checked.error();
                 if (why.cause == Cause::kOutOfResources) return finish(why);
                 fail_unless(on_unusable(
                     why.code == ErrorCode::kCorrupt
                         ? why
                         : why.prefixed("release " + id_.short_hex() + " cannot be verified: ")));
               }));
  return {};
}

ReleaseUse Deployment::intended_use() const {
  using enum ReleaseUse::Action;
  ReleaseUse use{options_.restores ? kFollow : kRelease};
  if (goal_ == Goal::kRollBack) use.action = kRollback;

  const bool has_shared_files = folder_.served_path(id_) != folder_.path_of(id_);
  use.has_then = !options_.command.empty();
  use.has_before = !options_.before.empty();
  use.has_shared = !options_.sharing.paths.empty() || (has_shared_files && !sharing_.paths.empty());
  use.overwrites = options_.overwrite && use.action == kRelease;
  use.was_prepared =
      has_shared_files || folder_.before(id_).value_or(Before::kUnused) == Before::kDone;
  use.is_current = folder_.current() == id_;
  use.has_tried_new_copy = has_tried_new_copy_;
  return use;
}

Status Deployment::on_verified(const ReleaseChanges& changes) {
  const std::string release = "release " + id_.short_hex();
  const std::string modified = release + " was modified after its installation, at or after ";
  const ReleaseUse use = intended_use();
  const auto [verdict, path] = judge_kept_release(changes, use);
  switch (verdict) {
    case Verdict::kPutBackMissing:
      if (!std::exchange(has_put_back_, true)) return put_back_missing();
      [[fallthrough]];
    case Verdict::kNeedNewCopy:
      return on_unusable(corrupt_error(release, " lacks ", path.string(),
                                       changes.missing ? "" : ", and --then may need it"));
    case Verdict::kPreferNewCopy:
      is_only_rewritten_ = true;
      return replace(modified + path.string());
    case Verdict::kRefuseEdit:
      return edit_error(id_, path.string());
    case Verdict::kRefuseHook:
      return refuse_hook(*changes.linked_to_output);
    case Verdict::kRestoreEmptyFiles:
      to_restore_.empty_files = changes.empty_files;
      break;
    case Verdict::kUse:
      break;
  }

  to_restore_.overwrites = use.overwrites;
  if (changes.edited && use.action == ReleaseUse::Action::kRelease)
    to_restore_.edited = changes.edited->entries;
  else if (changes.edited)
    net::log_warn(modified, changes.edited->path.string(), "; the changes are kept");
  return collect_for_use();
}

Status Deployment::refuse_hook(const ReleaseChanges::LinkedToOutput& linked) {
  const Error why = corrupt_error(
      linked.path.string(),
      " is a symlink to a file that --then writes, so running the hook again could empty that "
      "file. To go on, leave out --then, and do its work yourself, or deploy a new release");
  if (!options_.restores) return why;

  // After the switch nothing else would show the danger to the follower's retries.
  const auto blame = [id = id_, command = options_.command, entries = linked.entries,
                      were_published = options_.before.empty()](ReleasesFolder& folder) {
    return blame_hook(folder, id, command, entries, were_published);
  };
  skipped_command_ = why;
  return on_disk(blame, [this] { return collect_for_use(); });
}

// The message of `why` begins with "release ID".
Status Deployment::on_unusable(const Error& why) {
  if (goal_ == Goal::kRollBack) return refusal_of_rollback(why);
  return folder_.current() == id_ ? keep_current(why) : replace(why.message);
}

Error Deployment::refusal_of_rollback(const Error& why) const {
  return why.reworded("the previous ", why.message, ". To repair it, release its link or its id ",
                      id_.hex(), " again; to use it as it is, remove ",
                      folder_.manifest_of(id_).string());
}

Status Deployment::put_back_missing() {
  const auto then = [this](const Result<ReleaseRepair::Pointer>& repair) -> Status {
    if (repair) {
      repair_ = *repair;
      repairs_current_ |= repair_ && folder_.current() == id_;
      return apply_repair([this] {
        repair_.reset();
        return verify();
      });
    }

    const Error& why = repair.error();
    if (goal_ == Goal::kRollBack) return refusal_of_rollback(corrupt_error(why.message));
    return why.reworded(why.message, ". To use it as it is, remove ",
                        folder_.manifest_of(id_).string());
  };
  return collect({.missing = true, .overwrites = intended_use().overwrites}, options_.timeout,
                 then);
}

bool Deployment::will_run_command() const {
  return !options_.command.empty() && !skipped_command_ &&
         (has_fetched_ || repairs_current_ || folder_.current() != id_ ||
          folder_.is_command_pending());
}

// The release does not change until all the data is there.
Status Deployment::collect_for_use() {
  P2P_SET(sharing_.ended, begin_unsharing(folder_, id_, sharing_.ended, hooks_of(options_)));
  repairs_current_ |= folder_.current() == id_ && would_change_links(folder_, id_, sharing_);

  RepairOrder order = to_restore_;
  if (will_run_command()) order.then = options_.command;
  for (const SharedPath& each : sharing_.paths) order.shared.push_back(each.path);
  order.unshared = sharing_.ended;
  if (order.is_empty()) return on_collected({nullptr});

  // A follower can do without the data, and a mere check for edits should not hang.
  const bool is_brief = options_.restores || (!order.edited.empty() && !order.overwrites);
  return collect(std::move(order), is_brief ? short_timeout(options_.timeout) : options_.timeout,
                 std::bind_front(&Deployment::on_collected, this));
}

Status Deployment::on_collected(const Result<ReleaseRepair::Pointer>& repair) {
  if (!repair && options_.restores && will_run_command()) {
    skipped_command_ = repair.error();
    return collect_for_use();
  }

  const bool stays = folder_.current() == id_ && !has_fetched_;
  if (stays && repair && *repair && (*repair)->has_changes()) {
    const bool has_planned_command = will_run_command();
    repairs_current_ = true;
    if (!has_planned_command && will_run_command()) return collect_for_use();
  }
  if (repair) {
    repair_ = *repair;
  } else {
    P2P_TRY(stays ? tolerate_if_following(repair.error()) : repair.error());
    sharing_.ended.clear();
  }
  if (stays) return apply_repair([this] { return prepare_current(); });
  return goal_ == Goal::kRollBack ? prepare() : on_staged();
}

Status Deployment::collect(RepairOrder order, Duration timeout, OnCollected then) {
  const auto plan = [folder = folder_, id = id_,
                     order = std::move(order)]() -> Result<ReleaseRepair::Pointer> {
    P2P_ASSIGN(const auto repair, ReleaseRepair::plan(folder, id, order));
    if (!repair) return repair;
    P2P_ASSIGN(const auto others, related_folders(folder, id));
    P2P_TRY(repair->take_from_folders(others));
    if (repair->has_all_data()) P2P_TRY(repair->check_edits());
    return repair;
  };
  net::run_job(loop_, folder_.path(), net::Loop::Job::kLong, plan,
               lifetime_.guard([this, timeout, then = std::move(then)](
                                   const Result<ReleaseRepair::Pointer>& repair) {
                 const bool lacks_data = repair && *repair && !(*repair)->has_all_data();
                 fail_unless(lacks_data ? fetch_for(*repair, timeout, then) : then(repair));
               }));
  return {};
}

Status Deployment::fetch_for(const ReleaseRepair::Pointer& repair, Duration timeout,
                             const OnCollected& then) {
  const Result<Supply> supply = supply_(id_);
  if (!supply) return then(repair->lack_error(supply.error()));

  client::Job job = supply->backend.job_for(supply->link);
  job.request.link()->known_manifest =
      std::make_shared<const Bytes>(encode_manifest(*repair->manifest()));
  job.request.demand = engine::Demand::kOnRead;
  job.request.reads = true;
  job.request.timeout = timeout;

  const auto end = [this, repair, then](const Status& fetched) {
    const auto ended = std::move(fetch_);
    fail_unless(fetched ? then(repair) : then(fetched.error()));
  };
  // Once the handle is open, its failure fails the reads, whose job alone may touch the repair.
  const auto is_open = std::make_shared<bool>(false);
  engine::Events events{.on_waiting = events_.on_waiting};
  events.on_failed = [repair, end, is_open](const Error& why) {
    if (!*is_open) end(repair->lack_error(why));
  };
  events.on_open = [this, repair, end, is_open] {
    *is_open = true;
    const auto take = [repair, content = fetch_->bytes()]() -> Status {
      const Status taken = repair->take_from(*content);
      return taken ? repair->check_edits() : repair->lack_error(taken.error());
    };
    net::run_job(loop_, folder_.path(), net::Loop::Job::kLong, take, lifetime_.guard(end));
  };
  if (events_.on_invalidate) events_.on_invalidate(id_);
  fetch_ = job.open(loop_, job.routes(loop_, supply->backend.own_engine), std::move(events));
  return {};
}

Status Deployment::apply_repair(std::function<Status()> then) {
  if (!repair_) return then();
  if (events_.on_invalidate) events_.on_invalidate(id_);
  const auto apply = [repair = repair_, restore = options_.restore, folder = folder_,
                      needs_command =
                          repairs_current_ && !options_.command.empty()]() mutable -> Status {
    if (needs_command) P2P_TRY(folder.mark_command_pending());
    return repair->apply(restore);
  };
  run_job(thread_, apply, lifetime_.guard([this, then = std::move(then)](const Status& applied) {
    const bool may_skip = options_.restores && repair_->is_only_for_hook();
    if (!applied && may_skip) skipped_command_ = applied.error();
    fail_unless(applied || may_skip ? then() : applied);
  }));
  return {};
}

Status Deployment::replace(const std::string& reason) {
  P2P_ASSIGN(damaged_, folder_.set_aside(id_));
  net::log_warn(reason, ". Fetching it again; its old files are in ", damaged_.string());
  return fetch();
}

Status Deployment::fetch() {
  const Result<Supply> supply = supply_(id_);
  if (!supply) return on_fetch_failed(supply.error());

  P2P_ASSIGN(const std::vector<ContentId> kept, folder_.kept());
  std::vector<std::filesystem::path> latest(std::min(kept.size(), kReusedReleases));
  for (std::size_t i = 0; i < latest.size(); ++i)
    latest[i] = folder_.served_path(kept[kept.size() - 1 - i]);
  if (!damaged_.empty())
    latest = {may_exist(folder_.published_copy(id_)) ? folder_.published_copy(id_) : damaged_};

  client::Job job = supply->backend.job_for(supply->link);
  engine::Request& request = job.request;
  // If the old folder still has the data, no peer is needed.
  if (const auto known =
          damaged_.empty() ? nullptr : load_release_manifest(folder_, id_).value_or(nullptr))
    request.link()->known_manifest = std::make_shared<const Bytes>(encode_manifest(*known));
  request.part = options_.part;
  request.target = {folder_.path_of(id_), options_.overwrite, options_.copy, {options_.restore}};
  request.target->placement.is_release = true;
  request.target->placement.allows_empty = options_.allows_empty;
  if (options_.refuses_private) request.target->placement.private_entries = PrivateEntries::kRefuse;
  request.timeout = is_only_rewritten_ ? short_timeout(options_.timeout) : options_.timeout;
  request.older = older_versions(options_.older, std::move(latest));
  if (job.agent && job.agent->is_remote()) request.older = nullptr;  // a grant port takes none

  engine::Events events;
  events.on_progress = events_.on_progress;
  events.on_waiting = events_.on_waiting;
  events.on_complete =
      [this, has_added = may_exist(folder_.path_of(id_))](const engine::FetchProgress& progress) {
        fail_unless(on_fetched(progress, has_added));
      };
  // A handle that was passed on may fail later, which is not a failure of the deployment.
  events.on_failed = lifetime_.guard([this](const Error& why) {
    if (fetch_) fail_unless(on_fetch_failed(why));
  });
  if (events_.on_invalidate) events_.on_invalidate(id_);
  fetch_ = job.open(loop_, routes_for(job, supply->backend), std::move(events));
  return {};
}

engine::Routes Deployment::routes_for(const client::Job& job, const Backend& backend) {
  engine::Routes routes = job.routes(loop_, backend.own_engine);
  routes.fallbacks.skips_store &= !options_.needs_pin;
  // A usable copy is worth no other release's pin.
  if (!job.agent || is_only_rewritten_) return routes;

  routes.fallbacks.frees_space = true;
  routes.shares_disk = client::may_share_disk(job.agent->status().store, *job.request.target);
  routes.free_space = [this](const Error& why, const auto& done) {
    fail_unless(free_space(why, done));
  };
  return routes;
}

// `has_added`: the fetch has added files to a part, in which hooks may have run.
Status Deployment::on_fetched(const engine::FetchProgress& progress, bool has_added) {
  fetched_ = std::move(fetch_);
  has_fetched_ = true;
  // The fetch that makes a part whole has verified all of its files.
  const bool keeps_records = has_added && !folder_.has(id_);
  const auto record = [id = id_, damaged = damaged_, keeps_records, restore = options_.restore,
                       manifest = fetched_->manifest(),
                       before = options_.before.empty() ? Before::kUnused : Before::kPending](
                          ReleasesFolder& folder) -> Status {
    // Each retry of a hook leaves a folder.
    if (!damaged.empty() && folder.before(id).value_or(Before::kUnused) == Before::kStarted)
      (void)remove_tree(damaged);
    // An earlier folder of this release may have left its records.
    const Status marked = folder.set_before(id, before);
    // Without records, the next attempt does this again.
    if (manifest) P2P_TRY(admit_service(folder, id, *manifest, restore));
    if (manifest && !keeps_records) record_installation(folder, id, manifest);
    return marked ? remove_tree(folder.published_copy(id)) : marked;
  };

  return on_disk(record, [this, progress, keeps_records] {
    auto handle = std::move(fetched_);
    const bool is_stored = handle->route() == engine::Route::kStore;
    if (events_.on_fetched) events_.on_fetched(std::move(handle), progress);
    const auto go_on = [this, keeps_records] {
      return keeps_records && goal_ == Goal::kInstall ? collect_for_use() : on_staged();
    };
    if (!is_stored) return go_on();
    pin(go_on);
    return Status();
  });
}

Status Deployment::on_fetch_failed(const Error& why) {
  fetch_.reset();
  const Error failure = why.reworded(id_.short_hex(), " could not be fetched: ", why.message);
  if (is_only_rewritten_) {
    net::log_warn(failure.message + "; using the modified copy");
    std::error_code not_renamed;
    std::filesystem::rename(damaged_, folder_.path_of(id_), not_renamed);
    has_tried_new_copy_ = true;
    return not_renamed ? failure : verify();
  }
  if (!damaged_.empty() && folder_.before(id_).value_or(Before::kStarted) != Before::kStarted)
    net::log_warn("to use release ", id_.short_hex(), " as it is, remove ",
                  folder_.manifest_of(id_).string());
  undo_unpinning([this, failure] { finish(failure); });
  return {};
}

// Unpins one release. First come those that the folder no longer has, which an
// agent cannot tell if it does not see the folder. A follower serves the others from the folder.
Status Deployment::free_space(const Error& why, const std::function<void(bool)>& done) {
  P2P_ASSIGN(const std::set<ContentId> obsolete, folder_.obsolete());
  std::vector<ContentId> spare(obsolete.begin(), obsolete.end());
  if (why.code == ErrorCode::kLimit && options_.unpins_for_space) {
    P2P_ASSIGN(const std::vector<ContentId> kept, folder_.kept());
    spare.insert(spare.end(), kept.begin(), kept.end());
  }
  list(spare, [this, done, spare](const std::vector<engine::ListedContent>& contents) {
    std::vector<ContentId> ids;
    for (const engine::ListedContent& content : contents)
      if (const auto id = id_of_hex<ContentId>(content.id);
          id && content.pins.contains(owner()) && !may_exist(folder_.path_of(*id)))
        ids.push_back(*id);
    std::ranges::copy_if(spare, std::back_inserter(ids),
                         [&](const ContentId& id) { return is_in_store(contents, id); });
    const auto next = std::ranges::find_if(ids, [&](const ContentId& id) {
      return id != id_ && !unpinned_.contains(id) && std::ranges::count(options_.retain, id) == 0;
    });
    if (next == ids.end()) return undo_unpinning([done] { done(false); });
    const auto listed = std::ranges::find(contents, next->hex(), &engine::ListedContent::id);
    if (listed != contents.end() &&
        (listed->pins.contains(owner()) || listed->pins.contains(engine::kLegacyOwner)) &&
        may_exist(folder_.path_of(*next)))
      ended_pins_.insert(*next);
    unpinned_.insert(*next);
    net::log_info("unpinning release ", next->short_hex(),
                  ", since the agent's store has no space for ", id_.short_hex());
    if (events_.on_invalidate) events_.on_invalidate(*next);
    set_pinned(*next, false, [done](const auto&) { done(true); });
  });
  return {};
}

// The space was freed in vain. The agent may have evicted some of the releases meanwhile.
void Deployment::undo_unpinning(const std::function<void()>& then) {
  if (ended_pins_.empty()) return then();
  const ContentId id = ended_pins_.extract(ended_pins_.begin()).value();
  set_pinned(id, true, [this, id, then](const auto& pinned) {
    if (pinned)
      net::log_info("pinned release ", id.short_hex(), " again");
    else
      net::log_warn("cannot pin release ", id.short_hex(), " again: ", pinned.error().message,
                    "; its files stay in ", folder_.path_of(id).string());
    undo_unpinning(then);
  });
}

// Not part of the request, so that a failed fetch leaves no pin behind.
void Deployment::pin(std::function<Status()> then) {
  set_pinned(id_, true, [this, then = std::move(then)](const auto& pinned) {
    if (!pinned)
      net::log_warn("cannot pin release ", id_.short_hex(), ": ", pinned.error().message);
    fail_unless(then());
  });
}

Status Deployment::on_staged() {
  if (goal_ == Goal::kInstall && !events_.on_staged) return prepare();
  goal_ == Goal::kPrefetch ? prune() : events_.on_staged();
  return {};
}

void Deployment::resume() {
  std::error_code ignored;
  fail_unless(std::filesystem::exists(folder_.path_of(id_), ignored)
                  ? prepare()
                  : io_error(folder_.path_of(id_).string() + " was removed before the switch"));
}

Status Deployment::link_shared(std::function<Status(const Status&)> then) {
  const bool has_flags = !options_.sharing.paths.empty() || !options_.sharing.ended.empty();
  const bool has_paths = !sharing_.paths.empty() || !sharing_.ended.empty();
  if (folder_.current() == id_ && !(has_flags && has_paths)) return then({});
  run_job(
      thread_,
      [folder = folder_, id = id_, sharing = sharing_, restore = options_.restore,
       needs_command = repairs_current_ && !options_.command.empty()]() mutable -> Status {
        if (needs_command) P2P_TRY(folder.mark_command_pending());
        return link_shared_paths(folder, id, sharing, restore);
      },
      lifetime_.guard(
          [this, then = std::move(then), served = folder_.served_path(id_)](const Status& linked) {
            if (events_.on_moved && folder_.served_path(id_) != served) events_.on_moved(id_);
            fail_unless(then(linked));
          }));
  return {};
}

Status Deployment::prepare() {
  return apply_repair([this] {
    return link_shared([this](const Status& linked) {
      has_failed_to_link_ = !linked;
      return linked ? run_before() : linked;
    });
  });
}

Status Deployment::run_before() {
  if (options_.before.empty()) return switch_current();
  P2P_ASSIGN(const Before state, folder_.before(id_));
  P2P_ASSIGN(const std::vector<ContentId> kept, folder_.kept());
  const bool has_run_without = state == Before::kUnused && std::ranges::count(kept, id_) > 0;
  if (state == Before::kDone || has_run_without) {
    log_skipped_before(has_run_without ? "this release has been current without it"
                                       : "it has already succeeded in this release");
    return switch_current();
  }

  // A release may be a single file.
  static constexpr char kEnter[] =
      R"(cd "$P2P_RELEASE_PATH" 2>/dev/null || { test -f "$P2P_RELEASE_PATH" && cd "${P2P_RELEASE_PATH%/*}"; } || exit; )";
  const auto on_done = [this]() -> Status {
    if (std::exchange(before_hook_, BeforeHook::kNotRunning) == BeforeHook::kRunning)
      return switch_current();
    finish(Outcome::kUnchanged);
    return {};
  };
  return mark_before(Before::kStarted, [this, on_done] {
    before_hook_ = BeforeHook::kRunning;
    return run_hook(
        kEnter + options_.before,
        id_.hex() + " is not current, since its --before command failed: " + options_.before,
        [this, on_done] { return mark_before(Before::kDone, on_done); });
  });
}

void Deployment::log_skipped_before(const char* reason) const {
  std::filesystem::path place = folder_.path_of(id_);
  if (std::error_code ignored; !std::filesystem::is_directory(place, ignored))
    place = place.parent_path();

  std::string command = "cd " + shell_word(place.string()) + " &&";
  for (const auto& [name, value] : hook_environment())
    if (name.starts_with("P2P_")) absl::StrAppend(&command, " ", name, "=", shell_word(value));
  net::log_info("skipping --before, since ", reason, ". To run it again: ", command, " sh -c ",
                shell_quoted(options_.before));
}

// A follower has set the paths from its memory, together with the releases' numbers. Without
// `before`, a script may pass its own.
std::map<std::string, std::string> Deployment::hook_environment() const {
  auto variables = options_.command_options.child.environment;
  const auto set = [&](const char* name, const std::string& path) {
    if (!options_.before.empty() || std::getenv(name) == nullptr) variables.try_emplace(name, path);
  };
  set("P2P_RELEASE_PATH", folder_.path_of(id_));
  set("P2P_PREVIOUS_RELEASE_PATH", replaced_ ? folder_.path_of(*replaced_) : "");
  return variables;
}

Status Deployment::mark_before(Before state, std::function<Status()> then) {
  const auto mark = [id = id_, state](ReleasesFolder& folder) -> Status {
    P2P_TRY(folder.set_before(id, state));
    if (state == Before::kStarted) begin_hook(folder, id, std::nullopt);
    return {};
  };
  return on_disk(mark, std::move(then));
}

// The hook is begun before the switch, so that it follows the switch at once.
Status Deployment::switch_current() {
  const auto change = [id = id_, how = options_, goal = goal_,
                       runs_command = will_run_command()](ReleasesFolder& folder) {
    if (runs_command) begin_hook(folder, id, how.command);
    const bool has_command = !how.command.empty();
    Status switched = goal == Goal::kRollBack
                          ? folder.roll_back(has_command)
                          : folder.switch_to(id, how.keep, has_command, how.retain);
    if (runs_command && !switched) end_hook(folder, id);
    return switched;
  };
  return on_disk(change, [this] { return run_command(); });
}

Status Deployment::run_command() {
  repair_.reset();
  if (skipped_command_)
    return skipped_command_->prefixed(id_.hex() + " is now current, but its command was skipped: ");
  if (options_.command.empty()) {
    prune();
    return {};
  }

  if (events_.on_command) events_.on_command();
  return run_hook(options_.command,
                  id_.hex() + " is now current, but its command failed: " + options_.command,
                  [this]() -> Status {
                    P2P_TRY(folder_.mark_command_done());
                    prune();
                    return {};
                  });
}

Status Deployment::run_hook(const std::string& script, std::string failure,
                            std::function<Status()> then) {
  CommandOptions how = options_.command_options;
  how.child.environment = hook_environment();

  const auto on_end = [this, failure = std::move(failure),
                       then = std::move(then)](const CommandResult& result) -> Status {
    command_.reset();
    if (result.has_succeeded()) return then();

    failed_command_ = result;
    return io_error(failure, " (",
                    result.exit_code
                        ? absl::StrCat("exit code ", *result.exit_code)
                        : "timed out after " + format_duration(options_.command_options.timeout),
                    ")");
  };
  command_.emplace(loop_, thread_, std::move(how), [this, on_end](const CommandResult& result) {
    thread_.post(std::bind_front(end_hook, folder_, id_),
                 lifetime_.guard([this, on_end, result] { fail_unless(on_end(result)); }));
  });
  return command_->start(script);
}

// Failures from here on are warnings: the next deployment tries again.
void Deployment::prune() {
  if (replaced_ && goal_ != Goal::kPrefetch)
    thread_.post(
        std::bind_front(warn_of_lost_links, folder_, *replaced_, id_, options_.sharing.ended));
  if (options_.prune) {
    auto obsolete = folder_.obsolete();
    obsolete ? obsolete_.swap(*obsolete) : net::log_warn(obsolete.error().message);
  }
  if (goal_ == Goal::kPrefetch) obsolete_.erase(id_);
  restore_pins([this] { prune_next(); });
}

// A kept release lacks this folder's pin if a version before 0.3.0 made it, a deployment was
// killed, or the folder was moved. A follower may have unpinned all but the current one for space.
void Deployment::restore_pins(const std::function<void()>& then) {
  const std::vector<ContentId> kept = folder_.kept().value_or({});
  list(kept, [this, then, kept](const std::vector<engine::ListedContent>& contents) {
    for (const engine::ListedContent& content : contents) {
      const auto id = id_of_hex<ContentId>(content.id);
      if (!id || std::ranges::count(kept, *id) == 0 || unpinned_.contains(*id)) continue;
      const bool is_wanted = content.state == "complete" && content.source.empty() &&
                             (!options_.unpins_for_space || id == folder_.current());
      if (content.pins.contains(engine::kLegacyOwner) ||
          (is_wanted && !content.pins.contains(owner())))
        lacking_pins_.insert(*id);
    }
    pin_next(then);
  });
}

void Deployment::pin_next(const std::function<void()>& then) {
  if (lacking_pins_.empty()) return then();
  set_pinned(lacking_pins_.extract(lacking_pins_.begin()).value(), true,
             [this, then](const auto&) { pin_next(then); });
}

void Deployment::prune_next() {
  if (obsolete_.empty())
    return finish(goal_ == Goal::kPrefetch ? Outcome::kUnchanged : Outcome::kSwitched);
  const ContentId id = obsolete_.extract(obsolete_.begin()).value();
  set_pinned(id, false, [this, id](const auto& unpinned) {
    // The files make the next deployment try again. These two errors mean that there is no pin to
    // end: the agent lacks the content, or its record is corrupt.
    if (unpinned || unpinned.error().code == ErrorCode::kUsage ||
        unpinned.error().code == ErrorCode::kMalformed)
      return remove(id);
    warn_not_removed(id, unpinned.error().prefixed("it cannot be unpinned: "));
    prune_next();
  });
}

void Deployment::remove(const ContentId& id) {
  if (events_.on_invalidate) events_.on_invalidate(id);
  const auto paths = std::make_shared<Result<std::vector<std::filesystem::path>>>(Error{});
  const auto erase = [id, paths] {
    if (!*paths) return warn_not_removed(id, paths->error());
    for (const std::filesystem::path& path : **paths)
      if (const Status removed = remove_tree(path); !removed) warn_not_removed(id, removed.error());
  };
  thread_.post([id, paths, folder = folder_]() mutable { *paths = folder.retire(id); },
               lifetime_.guard([this, erase] {
                 loop_.work(folder_.path(), net::Loop::Job::kLong, erase,
                            lifetime_.guard([this] { prune_next(); }));
               }));
}

void Deployment::finish(const Result<Outcome>& outcome) {
  thread_.post(
      [lock = lock_, folder = folder_, id = id_, damaged = damaged_,
       repair = std::exchange(repair_, nullptr)]() mutable {
        if (repair) std::exchange(repair, nullptr)->undo();
        if (std::error_code ignored; !damaged.empty() && !folder.has(id))
          std::filesystem::rename(damaged, folder.path_of(id), ignored);
        *lock = Fd();
      },
      lifetime_.guard([outcome, on_done = events_.on_done] { on_done(outcome); }));
}

void Deployment::fail_unless(const Status& status) {
  if (!status) finish(status.error());
}

// The folder may be named through a symlink one time, and directly the next.
std::string Deployment::owner() const {
  std::error_code failure;
  const std::filesystem::path real = std::filesystem::canonical(folder_.path(), failure);
  return std::string(engine::kFolderOwner) + (failure ? folder_.path() : real).string();
}

void Deployment::set_pinned(const ContentId& id, bool pinned, const engine::OnChanged& done) {
  if (!agent_) return done(engine::Changed());
  agent_->set_pinned(id.hex(), {pinned, owner()}, done);
}

void Deployment::list(std::vector<ContentId> ids,
                      const std::function<void(const std::vector<engine::ListedContent>&)>& done) {
  if (!agent_) return done({});
  agent_->list(std::move(ids), [done](auto contents) { done(std::move(contents).value_or({})); });
}

}  // namespace p2p::release
