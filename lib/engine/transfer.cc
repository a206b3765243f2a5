#include "engine/transfer.h"

#include <malloc.h>

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/units.h"
#include "content/verified_chunks.h"
#include "content/zeros.h"
#include "engine/access.h"
#include "engine/cache/cache.h"
#include "engine/cache/evictor.h"
#include "engine/network.h"
#include "engine/path_access.h"
#include "engine/siblings/siblings.h"
#include "engine/url/sync/check_notes.h"
#include "net/jobs.h"
#include "net/log.h"
#include "os/state_file.h"
#include "storage/scan/scan.h"

namespace p2p::engine {
namespace {

using Ending = Download::Outcome::Kind;
using After = Situation::Event;

bool awaits_result(const Consumer& consumer) {
  return consumer.is_waiting() && !consumer.is_passive();
}

bool expects_full_store(const Consumer& consumer) { return consumer.notes.expects_full_store; }

std::function<void()> posting(net::Loop& loop, std::function<void()> task) {
  return [&loop, task = std::move(task)] { loop.post(task); };
}

bool serves_data(const node::HostedSwarm* swarm) {
  return swarm != nullptr && swarm->session().core().running() && !swarm->session().is_unloaded();
}

// A swarm never offers a chunk again that it once found changed.
bool serves_all(const node::HostedSwarm* swarm) {
  return serves_data(swarm) && swarm->session().core().swarm().complete();
}

// They look at the entry later, so a call in unhost() also covers the step that follows it.
void tell_siblings(Context& context, const EntryRecord& record) {
  if (context.siblings != nullptr && record.is_blob()) context.siblings->on_changed(record.content);
}

// Opens the chunks of a download that has ended. Blocks.
Result<std::shared_ptr<net::ContentIo>> open_part(const Catalog& catalog,
                                                  const EntryRecord& record) {
  P2P_ASSIGN(Held held, catalog.load_manifest(record));
  P2P_ASSIGN(auto files, FileSet::open(held.manifest, catalog.partial_data_of(record.content),
                                       FileSet::Mode::kRead));
  const Layout layout = held.manifest->layout();
  auto verified = std::make_shared<VerifiedChunks>(VerifiedChunks::Config{
      layout, [manifest = held.manifest](ChunkIndex i) { return manifest->chunk_hashes[i]; },
      std::move(files)});
  return std::make_shared<net::ContentIo>(net::ContentIo{
      held.manifest, layout, std::move(verified), nullptr, std::move(held.encoded_manifest)});
}

Request own_request(const Context& context, const EntryRecord& record) {
  Request request{StoredSource()};
  if (!record.is_blob()) {
    Link link = context.network.link_of(record);
    link.trackers = record.trackers;
    link.seeders = record.seeders;
    link.members = record.members;
    request.source = std::move(link);
    request.timeout = Duration::zero();
  }
  request.limits = record.detached_limits;
  return request;
}

std::shared_ptr<Consumer> detached(Context& context, const EntryRecord& record, PartPatterns part) {
  Request request = own_request(context, record);
  request.part = std::move(part);
  request.detach = true;
  return std::make_shared<Consumer>(context.loop, std::move(request), Events());
}

// Saves what the next start is to fetch.
void save_intent(EntryEditor& edit, const Consumers& consumers) {
  const auto is_detached = [](const Consumer& each) {
    return each.request.detach && each.is_waiting();
  };
  std::vector<PartPatterns> parts;
  for (const auto& consumer : consumers.all(is_detached))
    if (const PartPatterns& part = consumer->request.part;
        !part.empty() && std::ranges::find(parts, part) == parts.end())
      parts.push_back(part);
  // The next start could not reach the target of an only copy, and must not fill the store.
  const bool is_whole = !edit.entry().is_complete() &&
                        consumers.selection(std::not_fn(&Consumer::wants_only_copy)).whole;
  if (edit.set_intent(is_whole, std::move(parts), consumers.limits(is_detached))) edit.save();
}

std::string summary_of(const FetchProgress& done) {
  return absl::StrCat(format_bytes(done.bytes_total), " in ", format_duration(done.elapsed),
                      " from ", sources_text(done),
                      done.bytes_older == 0 ? ""
                                            : absl::StrCat(", ", format_bytes(done.bytes_older),
                                                           " reused from older versions"));
}

}  // namespace

Transfer::Transfer(Context& context, std::shared_ptr<Storage> storage, const ContentId& id,
                   EntryKind kind, std::function<void()> remove)
    : context_(context),
      storage_(std::move(storage)),
      remove_(std::move(remove)),
      edit_(id, std::move(kind), std::bind_front(&Storage::save, storage_)),
      consumers_(entry_, posting(context.loop, lifetime_.guard([this] {
                   if (download_) download_->steer();
                 })),
                 posting(context.loop, lifetime_.guard([this] { update(); }))) {}

Transfer::~Transfer() {
  on_wake_ = nullptr;
  unhost();
}

// ---- requests ----

void Transfer::attach(const std::shared_ptr<Consumer>& consumer, bool is_new) {
  wake();
  const Request& request = consumer->request;
  const bool wants_data = consumer->demand != Demand::kManifest;
  const bool needs_work = wants_data || entry_.manifest_or_sample() == nullptr;
  const bool has_new_peers = needs_work && choice_.adopt(request, consumer->blob);
  consumer->on_close = consumer->on_demand_changed = [this] { update(); };
  consumer->on_interrupt = [this, &self = *consumer] {
    if (self.is_waiting() && stage_.is(Step::kFetching)) return download_->interrupt(self);
    if (self.is_waiting() && download_ && self.request.target) return;  // it is in place already
    self.fail(interrupted_error("interrupted"));
    update();
  };
  consumer->on_abandon = [this, &self = *consumer](const Error& why) {
    stage_.is(Step::kFetching) ? download_->give_up(self, why) : self.fail(why);
  };
  is_only_for_replicas_ = request.is_replica && (is_only_for_replicas_ || !consumers_.any());
  only_reopens_part_ &= !wants_data;
  if (consumer->notes.has_closed_source) edit_.expose(true);
  consumers_.add(consumer);
  list_timer_.on_used();
  if (consumer->is_passive() && entry_.has_damaged_target())
    consumer->fail(corrupt_error(entry_.problem.text));
  if (!needs_work || stage_.is(Step::kServing)) load_list();
  if (!needs_work) return update();

  if (entry_.is_complete() && !unverified_.empty())
    consumer->warn(entry_.record.name + ": " + unverified_);
  consumer->has_pinned = edit_.on_request(consumer->pins);
  if (wants_data && context_.cache && !entry_.record.is_seeded()) edit_.set_transient(false);
  if (wants_data && !consumer->is_passive() && !request.verifies) edit_.set_superseded(false);
  edit_.touch(context_.store_time());
  const bool lacks_chunks = download_ && !(consumers_.is_readable() && consumers_.have().all());
  if (stage_.is(Step::kIdle))
    is_new ? download(true) : look();
  else if (lacks_chunks && (has_new_peers || only_copies_.takes_over(*consumer)))
    restart();
  else if (stage_.is(Step::kServing) && !consumer->is_passive())
    check_stamps();
  update();
  if (!consumer->is_passive()) edit_.flush();
}

void Transfer::restore() {
  is_saved_complete_ = entry_.is_complete();
  // The origin of a blob is not saved, so it resumes with its next request.
  const EntryRecord& record = entry_.record;
  if (record.state == EntryRecord::State::kWanted && !record.is_blob())
    consumers_.add(detached(context_, record, {}));
  for (const PartPatterns& part : record.detached_parts)
    consumers_.add(detached(context_, record, part));
  save_intent(edit_, consumers_);
  look();
}

void Transfer::on_moved() {
  if (!stage_.is(Step::kServing) || !serves_all(swarm_)) return restore();

  is_saved_complete_ = true;
  consumers_.suspend();
  edit_.begin_look();
  storage_->look(entry_.record, net::guarded(stage_.begin(Step::kLooking), [this](Found found) {
                   const bool is_intact = found.files && !found.has_suspects && !must_check_;
                   is_intact ? on_looked(std::move(found)) : look();
                 }));
}

// Brings everything in line with the consumers.
void Transfer::update() {
  wake();
  add_users();
  if (entry_.manifest) consumers_.apply_manifest(context_.cache != nullptr);
  // Most requests end in the second in which their completion was saved.
  if (consumers_.prune()) {
    edit_.set_touched(net::Loop::now());
    if (entry_.record.last_used != wall_clock_seconds()) edit_.touch(context_.store_time());
  }
  if (context_.is_stopping()) return;
  const bool has_left_update = entry_.former_target && entry_.former_target->is_updated;
  if (has_left_update && stage_.is(Step::kServingPart) && !consumers_.any())
    only_copies_.return_to_target();
  if (swarm_ != nullptr) swarm_->session().set_limits(consumers_.limits());
  if (stage_.is(Step::kFetching) || stage_.is(Step::kServingPart)) {
    download_->update();
    if (download_->needs_restart()) restart();
  } else if (consumers_.is_readable()) {
    // Readers need not wait for the stamps: a chunk of a changed file is hashed when it is read.
    for (const auto& consumer : consumers_.all())
      if (!consumer->has_handle() || consumer->demand != Demand::kNow) consumers_.open(*consumer);
  }
  save_intent(edit_, consumers_);
  remove_if_disposable();
}

void Transfer::add_users() {
  const EntryRecord& record = entry_.record;
  if (!record.is_restricted()) return;
  for (const auto& consumer : consumers_.all()) {
    // The listing of a bucket needs no permission to read its objects.
    const bool is_unchecked =
        consumer->awaits_access() || (record.is_blob() && consumer->demand == Demand::kManifest);
    if (!is_unchecked && consumer->may_read(record)) edit_.add_user(consumer->request.user);
  }
}

void Transfer::supersede(const std::string& path) {
  edit_.set_superseded(true);
  edit_.touch(context_.store_time());
  const TargetCopy* const target = entry_.record.target();
  if (target != nullptr && entry_.is_complete() && target->path == path)
    only_copies_.leave("an update has replaced it");
}

void Transfer::remove_if_disposable() {
  const auto is_disposable = [this] {
    return entry_.record.is_transient && !context_.is_kept(entry_.record) && !consumers_.any() &&
           !context_.is_stopping();
  };
  if (is_disposable())
    context_.loop.post(lifetime_.guard([is_disposable, remove = remove_] {
      if (is_disposable()) remove();
    }));
}

// Readers without a handle leave unannounced.
void Transfer::tick() {
  if (consumers_.prune()) update();
  handle_damage();
  if (choice_.follow_requests()) restart();
  remove_if_disposable();
  paths_.return_to_path();

  if (list_timer_.has_expired(is_list_idle(), entry_.listed_entries(), net::Loop::now()))
    unload_list();
  // The cache indexes in the background, and may finish later.
  if (entry_.unloaded) context_.cache->files().unload(entry_.record.content);
}

void Transfer::wake() {
  was_woken_ = true;
  if (on_wake_) std::exchange(on_wake_, nullptr)();
}

bool Transfer::flush() {
  if (consumers_.prune()) update();
  edit_.flush();
  if (std::exchange(was_woken_, false) || needs_timers()) return false;
  if (!download_ || !context_.is_daemon) return true;

  // A finished download takes more memory than a content that is served from the store.
  if (!swarm_->session().has_connections() && !context_.is_stopping()) look();
  return false;
}

bool Transfer::needs_timers() const {
  const EntryRecord& record = entry_.record;
  if (!stage_.is(entry_.is_complete() ? Step::kServing : Step::kIdle)) return true;
  if (consumers_.any(&Consumer::needs_list) || !entry_.borrowed.empty()) return true;
  if (record.is_transient || entry_.is_unreadable || is_suspect_) return true;
  if (record.expires() && !context_.is_kept(record)) return true;
  if (entry_.manifest && entry_.listed_entries() >= kMinUnloadedEntries) return true;

  // Files outside the store change without notice.
  if (!record.in_store() || !record.spare_paths.empty() || entry_.is_linked) return true;
  return std::ranges::any_of(record.pins,
                             [](const auto& pin) { return pin.first.starts_with(kFolderOwner); });
}

void Transfer::stop() {
  const Error why = context_.stopping_error();
  consumers_.fail(why, [](const Consumer& each) {
    return !each.request.detach && (each.has_handle() || awaits_result(each));
  });
  save_intent(edit_, consumers_);
  stop_check_.request_stop();
  if (stage_.is(Step::kFetching)) download_->cancel(why);
  if (swarm_ != nullptr && context_.is_daemon) swarm_->stop_announcing();
}

// ---- stored data ----

Situation Transfer::situation(Situation::Event event, const Error& why) const {
  using enum Situation::Place;
  const EntryRecord& record = entry_.record;
  return {.event = event,
          .code = why.code,
          .cause = why.cause,
          .place = record.in_store()    ? kStore
                   : record.is_seeded() ? kSeededPath
                                        : kTarget,
          .is_stopping = context_.is_stopping(),
          .has_cache = context_.cache != nullptr,
          .is_complete = record.is_complete(),
          .has_manifest = entry_.manifest != nullptr,
          .has_consumers = consumers_.any(),
          .is_kept = context_.is_kept(entry_.record),
          .is_served = serves_data(swarm_),
          .is_suspect = is_suspect_,
          .may_repair = repairs_ < kMaxRepairs,
          .is_readable = consumers_.is_readable(),
          .is_blob = record.is_blob()};
}

void Transfer::look() {
  unhost();
  edit_.begin_look();
  if (entry_.is_complete()) host();  // peers wait for a slow disk, and are not refused
  storage_->look(entry_.record, net::guarded(stage_.begin(Step::kLooking), [this](Found found) {
                   // At the start, the lists of all entries would otherwise be in memory together.
                   context_.loop.post(lifetime_.guard([this] {
                     if (!list_timer_.expects_more_uses() && is_list_idle()) unload_list();
                   }));
                   on_looked(std::move(found));
                 }));
}

void Transfer::on_looked(Found found) {
  if (context_.is_stopping()) return fail({}, context_.stopping_error());
  const EntryRecord& record = entry_.record;
  const bool has_completed = edit_.on_found(found);
  if (found.files) {
    if (has_completed || !context_.cache->files().contains(record.content))
      context_.cache->index(entry_, nullptr);
    if (has_completed) edit_.save();
    // A user's files are never repaired, so their intact chunks are served in any case.
    const bool must_check = std::exchange(must_check_, false);
    if (record.target() == nullptr && (must_check || (found.has_suspects && !record.is_seeded())))
      return check();
    serve(std::move(found.files), std::move(found.held.encoded_manifest));
    if (must_check || found.has_suspects) return verify();
    // The target may have changed while it was not served. A waiting request compares it anyway.
    return record.has_updated_target() && !consumers_.any(awaits_result) ? check_files() : void();
  }
  update();
  Situation now = situation(After::kLooked, found.problem);
  now.has_data = found.has_data;
  const Recovery next = recovery_for(now);
  if (next == Recovery::kRest) return unhost();
  if (next == Recovery::kWait) return fail_unreadable(found.problem);
  if (next == Recovery::kLeaveTarget) return only_copies_.lose(found.problem.message);
  if (next == Recovery::kCheck) return check();
  if (next == Recovery::kSetAside) context_.cache->set_aside_damaged(edit_);
  if (next == Recovery::kSetAside || next == Recovery::kDownload) return download(false);
  Error why = entry_.manifest ? io_error(Cause::kNotFound,
                                         "the seeded path " + record.source() + " no longer exists")
                              : found.problem;
  if (next == Recovery::kLeavePath && paths_.leave(why)) return;
  if (entry_.manifest) return fail({Problem::Kind::kMissing, why.message}, why);
  if (record.is_seeded())
    why = {ErrorCode::kCorrupt, why.message + "; run `p2p seed` on " + record.source() + " again"};
  fail({Problem::Kind::kUnreadable, why.message}, why);
}

// The swarm goes on meanwhile: it hashes each chunk of a changed file before it sends it.
void Transfer::check() {
  if (entry_.unloaded) {
    must_check_ = true;
    return load_list();
  }
  // The store has the chunks that an update has brought, and falls back to them.
  if (entry_.record.has_updated_target() && !consumers_.any(&Consumer::must_verify))
    return only_copies_.leave("its files have changed, or cannot be read");
  if (entry_.record.target() != nullptr) return check_target();

  for (const auto& consumer : consumers_.all()) consumer->must_verify = false;
  stop_check_ = std::stop_source();
  const HashJob job{.stop = stop_check_.get_token()};
  net::log_info("verifying " + entry_.title());
  const std::filesystem::path path = storage_->data_of(entry_.record);
  const auto hash = [manifest = entry_.manifest, path, record = entry_.record, job,
                     catalog = context_.cache ? context_.cache->catalog() : nullptr,
                     on_suspects = context_.on_suspects]() -> Result<std::vector<FileStamp>> {
    // Before any hashing, so that the retries for an unreadable file cost little.
    if (!record.is_seeded()) P2P_TRY(check_readable(*manifest, path));
    // The stamps come first, so that sealing notices a change during the hashing.
    const FileSet::Mode mode = read_mode(record.tree());
    const auto before = FileSet::open(manifest, path, mode, record.parts());
    auto stamps = before ? (*before)->take_stamps() : before.error();
    Bitfield bad;
    const auto checked = open_checked_source(manifest, path, job, mode, record.parts(), &bad);
    if (checked) return stamps;
    if (catalog && !bad.none())
      if (const auto sealed = catalog->open_files(record, manifest))
        on_suspects((*sealed)->suspects_in(bad));
    return checked.error();
  };
  run_job(
      context_.loop, path, net::Loop::Job::kLong, hash,
      net::guarded(stage_.begin(Step::kChecking), std::bind_front(&Transfer::on_checked, this)));
}

void Transfer::check_target() {
  using enum TargetCheck::Hashes;
  // What is known to be damaged is hashed again only for a request. Each read is verified anyway.
  const bool is_known = entry_.has_damaged_target() && !consumers_.any(awaits_result);
  const bool verifies = consumers_.any(&Consumer::must_verify);
  TargetCheck check{entry_.manifest,
                    data_path(),
                    {},
                    verifies   ? kAll
                    : is_known ? kNothing
                               : kChanged};
  for (const auto& consumer : consumers_.all()) consumer->must_verify = false;
  if (check.hashes != kNothing) net::log_info("verifying " + entry_.title());
  stop_check_ = std::stop_source();
  check.job.stop = stop_check_.get_token();

  const auto job = [check, catalog = context_.cache->catalog(), id = entry_.record.content,
                    has_failed_read = is_suspect_]() mutable -> Result<TargetState> {
    P2P_TRY(check_readable(*check.manifest, check.path));
    check.sealed = catalog->load_hashes(id).value_or({}).files;
    P2P_ASSIGN(TargetState state, engine::check_target(check));
    if (!has_failed_read || !state.example.empty() || check.hashes == kAll) return state;
    check.hashes = kAll;  // no edit explains that failure
    return engine::check_target(check);
  };
  run_job(context_.loop, check.path, net::Loop::Job::kLong, job,
          net::guarded(stage_.begin(Step::kChecking),
                       std::bind_front(&Transfer::on_target_checked, this, check.hashes)));
}

void Transfer::on_target_checked(TargetCheck::Hashes hashes, Result<TargetState> state) {
  if (!state) return on_checked(state.error());
  if (!state->suspects.empty()) context_.on_suspects(state->suspects);
  const bool is_partial_look = hashes == TargetCheck::Hashes::kNothing;
  if (is_partial_look && consumers_.any(awaits_result)) return check_target();
  if (state->example.empty() && !is_partial_look) return seal(std::move(state->stamps));
  if (context_.is_stopping()) return fail({}, context_.stopping_error());

  const Error why =
      corrupt_error(state->example.empty() ? entry_.problem.text
                                           : state->example.string() + " was changed or removed");
  Bitfield rest = serves_data(swarm_) ? swarm_->session().core().swarm().have()
                                      : Bitfield(state->lost.size(), true);
  (rest -= state->lost) -= zero_chunks(*entry_.manifest);
  if (rest.none()) return only_copies_.lose(why.message);
  must_check_ = !serves_data(swarm_) || !only_copies_.keep_rest(why);  // if it returns there
  if (must_check_) return only_copies_.leave(why.message);

  if (!entry_.has_damaged_target())
    net::log_info("serving only a part of ", entry_.title(), ": ", why.message);
  is_suspect_ = false;
  stage_.begin(Step::kServing);
  edit_.set_problem({Problem::Kind::kDamaged, why.message});
  swarm_->session().tell(&peer::Session::drop_chunks, state->lost);
  swarm_->refresh(context_.network.node().owner_service());
  tell_siblings(context_, entry_.record);
}

void Transfer::on_checked(Result<std::vector<FileStamp>> outcome) {
  if (outcome) return seal(*std::move(outcome));
  const Error& why = outcome.error();
  const Recovery next = recovery_for(situation(After::kCheckFailed, why));
  if (next == Recovery::kStop) return fail({}, context_.stopping_error());
  if (next == Recovery::kServeOn) return fail_and_serve_on(entry_.problem, why);
  must_check_ |= next == Recovery::kLeaveTarget;
  if (next == Recovery::kLeaveTarget) return only_copies_.lose(why.message);
  if (why.cause != Cause::kOutOfResources)
    net::log_warn(entry_.title(),
                  proves_loss(why) ? " has changed on disk: " : " cannot be read: ", why.message);
  if (next == Recovery::kSetAside) return set_aside();
  must_check_ |= next == Recovery::kWait && why.cause == Cause::kPermissionDenied;
  if (next == Recovery::kWait) return fail_unreadable(why);
  if (paths_.leave(why)) return;
  if (!serves_data(swarm_))
    return proves_loss(why) ? fail(Problem::of(why), why) : fail_unreadable(why);
  stage_.begin(Step::kServing);  // its intact chunks
  edit_.set_problem(Problem::of(why));
  consumers_.fail(why, awaits_result);
}

void Transfer::set_aside() {
  context_.counters.damaged_copies += entry_.problem.kind != Problem::Kind::kDamaged;
  const auto repair = [this](const Found& left) {
    edit_.set_damaged(left.has_damaged);
    edit_.set_stored(left.partial_bytes);
    edit_.set_problem({});
    entry_.is_complete() || consumers_.any() ? download(false) : unhost();
  };
  const auto reopen = [this, repair] {
    unhost();
    context_.cache->reopen(entry_, net::guarded(stage_.begin(Step::kChecking), repair));
  };
  if (!context_.is_kept(entry_.record) || entry_.record.is_blob()) return reopen();
  // Data that is set aside may be evicted for its own repair, and this may have the last intact
  // chunks. So on a full disk it stays where it is.
  const auto reopened = std::make_shared<Status>();
  context_.cache->change(
      [reopened, id = entry_.record.content, manifest = entry_.manifest,
       is_shared = context_.cache->files().shared_bytes(entry_.record.content) >
                   0](const Catalog& catalog) {
        *reopened = catalog.reopen(id, *manifest, is_shared);
        return Status();
      },
      net::guarded(stage_.begin(Step::kChecking), [this, reopened, repair, reopen](const Status&) {
        if (*reopened) {
          unhost();
          return context_.cache->look(entry_.record,
                                      net::guarded(stage_.begin(Step::kChecking), repair));
        }
        if (reopened->error().code != ErrorCode::kDiskFull) return reopen();
        const Error full =
            reopened->error().prefixed("the stored copy is corrupt, and its repair needs space: ");
        if (!serves_data(swarm_)) return fail({Problem::Kind::kDamaged, full.message}, full);
        is_suspect_ = false;
        fail_and_serve_on({Problem::Kind::kDamaged, full.message}, full);
      }));
}

void Transfer::verify() {
  if (stage_.is(Step::kServing)) check();
}

void Transfer::on_suspected() {
  if (seeded_chunks_) seeded_chunks_->verify_uploads();
  check_files();
}

void Transfer::on_target_failed(const Error& why, bool is_gone) {
  if (entry_.record.target() == nullptr || !proves_loss(why)) return;
  if (!is_gone && !entry_.record.has_updated_target()) return check_files();
  if (stage_.is(Step::kServing) || stage_.is(Step::kChecking)) on_checked(why);
}

void Transfer::check_stamps() {
  const auto verifies = [](const Consumer& each) { return each.must_verify && each.is_waiting(); };
  if (consumers_.any(verifies) ||
      (!entry_.record.is_seeded() && entry_.problem.kind == Problem::Kind::kDamaged))
    return check();
  const auto needs_check = [](const Consumer& each) {
    return each.is_waiting() && !each.request.follows_scan;
  };
  if (entry_.record.is_seeded() && !consumers_.any(needs_check))
    return complete_consumers(consumers_.next_number());
  storage_->check_stamps(
      entry_, net::guarded(stage_.turn(), [this, until = consumers_.next_number()](bool unchanged) {
        unchanged ? complete_consumers(until) : check();
      }));
}

void Transfer::check_files() {
  if (!stage_.is(Step::kServing)) return;
  if (entry_.has_damaged_target()) return check();
  if (entry_.problem.kind != Problem::Kind::kNone) return;
  storage_->check_stamps(entry_, net::guarded(stage_.turn(), [this](bool unchanged) {
                           if (!unchanged) check();
                         }));
}

// ---- damage ----

// The result may be called on any thread.
std::function<void(const Error&)> Transfer::watch_damage() {
  is_suspect_ = false;
  return damage_watch_.emplace(context_.loop).sender<Error>([this](const Error& why) {
    if (entry_.record.is_seeded()) {  // the user's own files are never repaired
      if (why.code == ErrorCode::kCorrupt) edit_.set_problem(Problem::of(why));
      return;
    }
    if (entry_.record.in_store())
      net::log_warn("a read of ", entry_.title(), " from the store failed verification");
    is_suspect_ = true;
    handle_damage();
  });
}

// A step that is about to end is left to finish, and tick() comes back to it.
void Transfer::handle_damage() {
  if (!is_suspect_ || context_.is_stopping()) return;
  if (stage_.is(Step::kServing)) return check();
  if (stage_.is(Step::kServingPart) || (stage_.is(Step::kFetching) && !consumers_.have().all())) {
    ++context_.counters.damaged_copies;
    restart();
  }
}

// Prepares the download of an entry that was complete. False: this transfer is destroyed instead.
bool Transfer::begin_repair() {
  const EntryRecord& record = entry_.record;
  if (record.is_blob() && !context_.is_kept(entry_.record) && !consumers_.any()) {
    net::log_warn("dropping ", entry_.title(), "; its next request fetches it again");
    std::function<void()>{remove_}();
    return false;
  }
  net::log_info("repairing " + entry_.title());
  edit_.begin_repair();
  // The peers of the first download may be long gone. But no link opens a closed content.
  for (const auto& consumer : consumers_.all())
    if (const auto* const link = consumer->request.link();
        link != nullptr && (record.has_link_secret || !link->secret))
      choice_.adopt(consumer->request);
  if (!consumers_.selection().whole) consumers_.add(detached(context_, record, {}));
  edit_.save();
  return true;
}

// ---- downloads ----

void Transfer::download(bool is_new) {
  const EntryRecord& record = entry_.record;
  if (context_.is_stopping()) return fail({}, context_.stopping_error());
  if (!context_.is_daemon && !record.is_blob() && !entry_.manifest &&
      !context_.network.can_find_peers(record))
    return fail({},
                {ErrorCode::kUnreachable,
                 "cannot find peers for this content: the link has no seeder or tracker address; "
                 "pass --tracker HOST:PORT, or a cluster member with --join HOST:PORT"});
  unhost();
  if (entry_.is_complete() && !begin_repair()) return;
  consumers_.close_unchecked_readers(
      {ErrorCode::kCorrupt, "the download had to start over; run the command again"});
  auto blob = blob_attempts_.next(context_, entry_, consumers_);
  if (!blob) return fail(Problem::of(blob.error()), blob.error());
  // Cache reads are verified anyway, so a mount or a later download need not hash what it resumes.
  const auto is_mount = [](const Consumer& each) { return each.demand != Demand::kNow; };
  const bool trusts = !is_suspect_ && (consumers_.have().size() > 0 || consumers_.any(is_mount));
  const Resume resume = is_new ? Resume::kNothing : trusts ? Resume::kTrust : Resume::kVerify;
  const auto recipient = only_copies_.next_recipient();
  edit_.begin_download(recipient != nullptr);
  stage_.begin(Step::kFetching);
  choice_.on_download();
  blob_ = *std::move(blob);
  download_ = std::make_unique<Download>(
      context_, *storage_, edit_, consumers_, recipient, blob_.get(), resume,
      context_.cache ? watch_damage() : nullptr,
      [this](const Download::Outcome& outcome) {
        if (blob_) context_.counters.origin_bytes += blob_->origin_bytes();
        if (outcome.kind == Ending::kComplete || outcome.kind == Ending::kPart)
          return on_downloaded(outcome.kind == Ending::kPart);
        on_download_failed(outcome);
      },
      [this] { return only_copies_.offering_recipient(); });
  swarm_ = &download_->swarm();
  swarm_->session().set_limits(consumers_.limits());
}

// Only a download knows which chunks are stored. One that selects none ends at once, and serves
// them.
void Transfer::serve_part() {
  const auto consumer =
      std::make_shared<Consumer>(context_.loop, own_request(context_, entry_.record), Events());
  consumer->notes.chunk_ranges = {{0, 0}};
  consumers_.add(consumer);
  only_reopens_part_ = true;
  look();
}

// The next download is posted, since the caller may be another transfer's reservation.
void Transfer::restart() {
  unhost();
  context_.loop.post(net::guarded(stage_.begin(Step::kLooking),
                                  [this] { consumers_.any() ? download(false) : unhost(); }));
}

bool Transfer::evict_chunks() {
  std::vector<ChunkIndex> oldest = consumers_.evictable();
  if (oldest.empty()) return false;
  oldest.resize((oldest.size() + 1) / 2);
  Bitfield chunks(consumers_.have().size());
  for (const ChunkIndex chunk : oldest) chunks.set(chunk);
  net::log_debug("evicting ", chunks.count(), " chunks of ", entry_.title());
  consumers_.remove_chunks(chunks);
  edit_.forget_former_target();  // or the next download would copy the same chunks from it again
  restart();
  context_.cache->evict_chunks(edit_, chunks,
                               context_.network.wait_until_closed(entry_.record.content));
  return true;
}

void Transfer::on_downloaded(bool is_part) {
  const FetchProgress done = download_->progress();
  const bool is_fetch = !std::exchange(only_reopens_part_, false);
  context_.counters.fetched += is_fetch;
  repairs_ = 0;
  older_bytes_ = done.bytes_older;
  context_.counters.older_bytes += done.bytes_older;
  if (context_.is_daemon && is_fetch)
    net::log_info("fetched ", is_part ? "a part of " : "", done.name, " (",
                  entry_.record.content.short_hex(), "): ", summary_of(done));
  if (download_->takes_only_part()) return only_copies_.on_part_placed();
  if (is_part) {
    stage_.begin(Step::kServingPart);
    return update();
  }
  if (blob_) unverified_ = blob_->warning();
  if (blob_ && context_.cache) blob_attempts_.on_complete(*blob_, edit_, *context_.cache);
  inherited_verification_ = download_->inherited_verification();
  edit_.on_downloaded(download_->recipient() ? done.path : "");
  if (download_->recipient()) edit_.set_placed_by(download_->recipient()->request.user);
  seal();
}

void Transfer::on_download_failed(const Download::Outcome& outcome) {
  list_timer_.expect_more_uses();
  const Error why = storage_->explain(outcome.error);
  if (blob_ && why.code == ErrorCode::kCorrupt)
    for (const auto& consumer : consumers_.all())
      consumer->earlier = consumer->with_earlier(download_->progress());
  const auto recovery = [&](Situation::Event event) {
    Situation now = situation(event, why);
    const bool keeps_partial_data =
        entry_.partial_bytes > 0 && (!now.is_readable || outcome.keeps_data);
    now.has_data = keeps_partial_data || (now.is_kept && entry_.is_repairing);
    now.was_cancelled = outcome.kind != Ending::kFailed;
    now.lacks_chunks = !now.is_readable || !consumers_.have().all();
    return recovery_for(now);
  };
  if (blob_ && blob_->is_mismatch()) {
    context_.mismatches.add(entry_.record.content);
    consumers_.close_unchecked_readers(why);  // a mirror's download goes on for the client's retry
    if (!blob_->awaits_check())
      consumers_.fail(
          why, [](const Consumer& each) { return each.reader() && each.reader()->was_read(); });

    const bool is_still_wanted = !context_.is_stopping() && consumers_.any(awaits_result);
    // Resumed chunks may be the cause, and the wrong ones are discarded by now.
    const bool suspects_resumed_data = outcome.has_resumed && !outcome.keeps_data;
    if (is_still_wanted &&
        (suspects_resumed_data || blob_attempts_.may_retry(*blob_, entry_.record.name, why)))
      return download(false);
  } else if (recovery(After::kDownloadFailed) == Recovery::kLook) {
    ++repairs_;
    net::log_warn("retrying ", entry_.title(), " after a store error: ", why.message);
    context_.counters.damaged_copies += why.cause != Cause::kOutOfResources;
    is_suspect_ = true;
    return look();
  }
  // A missing replica is reported by its request, and only as long as that exists.
  const bool is_missing_replica =
      is_only_for_replicas_ && Problem::of(why).kind == Problem::Kind::kNotFetched;
  // The request is repeated with a new listing.
  const bool is_outdated = why.cause == Cause::kSourceChanged && blob_ && blob_->listing().bucket;
  const bool falls_back = is_store_full(with_side(why)) && consumers_.any(expects_full_store);
  const bool is_repeated = is_outdated || falls_back;
  const bool is_fault = outcome.kind != Ending::kDismissed && !is_missing_replica && !is_repeated;
  context_.counters.failed += is_fault;
  if (is_fault && context_.is_daemon)
    net::log_warn("the fetch of ", entry_.title(), " failed: ", why.message);
  // The requests that fail with the download are not counted again.
  if (is_fault)
    for (const auto& consumer : consumers_.all()) consumer->report_failure = nullptr;
  download_->fail_consumers(why);
  const Recovery next = recovery(After::kDownloadEnded);
  if (next == Recovery::kLook) {
    if (outcome.kind == Ending::kFailed && !download_->recipient() && consumers_.is_readable()) {
      if (why.code == ErrorCode::kDiskFull && evict_chunks()) return;
      consumers_.fail_reads(why);
    }
    return look();
  }
  if (download_->recipient() && entry_.record.spare_paths.empty() &&
      (download_->has_opened_target() || entry_.partial_bytes == 0))
    edit_.set_transient(true);
  fail(is_fault ? Problem::of(why) : Problem(), why);
  if (only_copies_.return_to_target()) return;
  if (next == Recovery::kRemove) std::function<void()>{remove_}();
}

// ---- complete data ----

void Transfer::serve_updated(const std::string& path, const Link& link,
                             std::shared_ptr<const Manifest> manifest, const Requester& user,
                             OnDone done) {
  if (!accepts_updated_target()) return edit_.save(std::move(done));

  // A repeated update must not disconnect the peers.
  const EntryRecord& record = entry_.record;
  const bool is_served = stage_.is(Step::kServing) && record.target()->path == path &&
                         is_same_swarm(record, link, context_.network);
  if (!is_served) {
    unhost();
    choice_.adopt({link});
    // A later fetch must not put a large content into the store.
    edit_.use_target({path, std::nullopt, !is_large(*manifest) || entry_.partial_bytes > 0});
  }
  edit_.set_placed_by(user);
  must_check_ = false;
  edit_.set_manifest(std::move(manifest), true);
  edit_.add_user(user);
  edit_.set_transient(false);
  edit_.touch(context_.store_time());
  if (!is_served) net::log_info("serving ", entry_.title(), " from ", path);

  // The save comes after the pending removal of an earlier entry, which would take the stamps
  // along.
  edit_.save([this, turn = stage_.begin(Step::kSealing), done](const Status& saved) {
    if (turn.expired()) return done(saved);
    storage_->seal(entry_, std::nullopt,
                   [this, turn, done, until = consumers_.next_number()](auto sealed) {
                     if (turn.expired()) return done({});
                     on_sealed(until, std::move(sealed));
                     context_.cache->change(nullptr, done);
                   });
  });
}

void Transfer::seal(std::optional<std::vector<FileStamp>> as_checked) {
  storage_->seal(
      entry_, std::move(as_checked),
      net::guarded(stage_.begin(Step::kSealing),
                   std::bind_front(&Transfer::on_sealed, this, consumers_.next_number())));
}

void Transfer::on_sealed(std::uint64_t until, Result<std::unique_ptr<FileSet>> sealed) {
  if (!sealed) {
    const Error& why = sealed.error();
    const Recovery next = recovery_for(situation(After::kSealFailed, why));
    if (next == Recovery::kLeaveTarget) {
      if (const auto recipient = download_ ? download_->recipient() : nullptr;
          recipient && recipient->is_waiting()) {
        recipient->warn("the agent cannot serve this copy to other hosts: " + why.message);
        recipient->complete(entry_.record.target()->path);
      }
      return only_copies_.lose(why.message);
    }
    repairs_ += next == Recovery::kCheck && why.code == ErrorCode::kIo;
    if (next == Recovery::kCheck) return check();
    if (next == Recovery::kServeOn) {
      stage_.begin(Step::kServing);
      return complete_consumers(until);
    }
    fail(Problem::of(why), why);
    return next == Recovery::kLook ? look() : void();
  }
  // A download into a user's copy is complete before it is sealed.
  const bool is_new_target = download_ && entry_.record.target() != nullptr;
  const bool is_added = (!entry_.is_complete() || is_new_target) && !entry_.is_repairing;
  edit_.seal(
      std::exchange(inherited_verification_, {}).value_or(context_.store_time().value_or(0)));
  tell_siblings(context_, entry_.record);
  if (context_.on_sealed) context_.on_sealed(entry_.record);
  if (context_.cache) context_.cache->remove_damaged(edit_);
  if (context_.cache) context_.cache->index(entry_, blob_ ? blob_->ids() : nullptr);
  if (is_added && context_.evictor != nullptr) context_.evictor->on_added();
  if (*sealed && (is_suspect_ || !serves_all(swarm_))) {
    edit_.save();
    return context_.is_stopping() ? fail({}, context_.stopping_error())
                                  : serve(*std::move(sealed), encode_manifest(*entry_.manifest));
  }
  stage_.begin(Step::kServing);
  complete_consumers(until);
  if (consumers_.next_number() > until) check_stamps();
}

// Consumers from number `until` on arrived after the files were last examined.
void Transfer::complete_consumers(std::uint64_t until) {
  if (consumers_.any(awaits_result)) edit_.touch(context_.store_time());
  add_users();
  edit_.save(net::guarded(stage_.turn(), [this, until](const Status& saved) {
    const auto is_due = [until](const Consumer& each) {
      return each.is_waiting() && each.number < until;
    };
    is_saved_complete_ |= saved.has_value();
    if (!saved)
      consumers_.fail(saved.error(), [&](const Consumer& each) {
        return is_due(each) && each.demand == Demand::kNow && (each.pins || !is_saved_complete_);
      });
    std::filesystem::path path =
        download_ ? download_->progress().path : storage_->data_of(entry_.record);
    // Seeded paths from several folders do not form one tree that could be copied.
    for (const auto& [name, place] : entry_.record.parts())
      if (name != place) path.clear();
    const bool moves = entry_.record.target() != nullptr && only_copies_.needs_store();
    for (const auto& consumer : consumers_.all(is_due)) {
      if (moves && !(download_ && download_->recipient() == consumer)) continue;
      consumers_.open(*consumer);
      consumer->complete(path);
    }
    if (moves && consumers_.any(awaits_result))
      return only_copies_.leave("a request needs it in the store");
    update();
  }));
}

void Transfer::serve(std::shared_ptr<const FileSet> files, Bytes encoded_manifest) {
  // Peers may be waiting in the swarm of look() or load_list(), or fetching in that of on_moved().
  const bool is_reloaded = stage_.is(Step::kLooking) && swarm_ != nullptr &&
                           (swarm_->session().is_unloaded() || (!download_ && serves_all(swarm_)));
  if (!is_reloaded && (swarm_ == nullptr || download_ || swarm_->session().core().running())) {
    unhost();
    host();
  }
  edit_.set_problem({});
  if (context_.cache) context_.cache->remove_damaged(edit_);  // left by a crash
  const Layout layout = entry_.manifest->layout();
  const bool is_cached = context_.cache && !entry_.record.is_seeded();
  VerifiedChunks::Config config{
      layout,
      [manifest = entry_.manifest](ChunkIndex chunk) { return manifest->chunk_hashes[chunk]; },
      files, nullptr, watch_damage()};
  seeded_chunks_ =
      is_cached ? nullptr : std::make_shared<SeededChunks>(files, config, context_.on_suspects);
  const auto verified =
      is_cached ? std::make_shared<VerifiedChunks>(std::move(config)) : seeded_chunks_->verified();
  consumers_.resume(
      verified, Bitfield(layout.chunk_count(), true),
      {is_cached, nullptr, context_.mismatches.count(entry_.record.content),
       [manifest = entry_.manifest](ChunkIndex i) { return manifest->chunk_hashes[i]; }});
  std::shared_ptr<const ChunkReader> uploaded = verified;
  if (seeded_chunks_) uploaded = seeded_chunks_;
  net::ContentIo io{
      entry_.manifest, layout,       std::move(uploaded), nullptr, std::move(encoded_manifest),
      nullptr,         entry_.proofs};
  if (is_reloaded)
    swarm_->session().reload(std::make_shared<net::ContentIo>(std::move(io)));
  else
    node::start_offer(context_.network.node(), *swarm_, std::move(io),
                      context_.network.owners_of(entry_.record));
  stage_.begin(Step::kServing);
  tell_siblings(context_, entry_.record);
  if (is_reloaded && entry_.record.is_blob()) context_.check_notes->update_offers();
  update();
  if (consumers_.any(awaits_result)) check_stamps();
}

// ---- the file list ----

bool Transfer::is_list_idle() const {
  if (!context_.is_daemon || !context_.cache || context_.is_stopping()) return false;
  // The download of a part holds descriptors, however short its list is.
  const bool is_worth_it =
      entry_.listed_entries() >= kMinUnloadedEntries || stage_.is(Step::kServingPart);
  if (!entry_.manifest || !is_worth_it) return false;
  if (consumers_.any(&Consumer::needs_list) || is_suspect_) return false;
  if (swarm_ != nullptr && swarm_->session().has_connections()) return false;

  // A content with a problem needs its list to recover.
  if (stage_.is(Step::kServing))
    return entry_.problem.kind == Problem::Kind::kNone &&
           swarm_->session().core().swarm().complete();
  if (entry_.is_complete() || entry_.is_repairing) return false;
  return stage_.is(Step::kIdle) || (stage_.is(Step::kServingPart) && !entry_.record.is_blob());
}

void Transfer::unload_list() {
  net::log_debug("unloading the file list of ", entry_.title());
  // A download holds the list in many places, and its swarm ends with it.
  if (download_) {
    Bitfield have = swarm_->session().core().swarm().have();
    if (!entry_.is_complete()) have -= zero_chunks(*entry_.manifest);  // they are not stored
    unhost();
    host();
    swarm_->session().start(std::make_shared<net::ContentIo>(
                                net::ContentIo{entry_.manifest, entry_.manifest->layout()}),
                            have, have.all() ? Bitfield() : have);
    context_.network.node().announce(*swarm_, context_.network.owners_of(entry_.record));
    if (entry_.is_complete()) stage_.begin(Step::kServing);
  }

  if (swarm_ != nullptr) swarm_->session().unload();
  for (const auto& consumer : consumers_.all()) consumer->forget_list();
  consumers_.suspend();
  damage_watch_.reset();
  blob_attempts_.reset();
  edit_.unload_list();
  context_.cache->files().unload(entry_.record.content);

  // Closing seeded files may wait for their disk. glibc keeps small freed blocks unless it is
  // asked.
  context_.loop.work(
      storage_->data_of(entry_.record), net::Loop::Job::kShort,
      [seeded = std::move(seeded_chunks_)]() mutable {
        seeded.reset();
        malloc_trim(0);
      },
      [] {});
}

void Transfer::load_list() {
  if (!entry_.unloaded || stage_.is(Step::kLooking)) return;
  net::log_debug("loading the file list of ", entry_.title());
  list_timer_.expect_more_uses();
  if (swarm_ == nullptr) return look();
  if (entry_.is_complete())
    return storage_->look(entry_.record, net::guarded(stage_.begin(Step::kLooking),
                                                      std::bind_front(&Transfer::on_looked, this)));

  run_job(
      context_.loop, storage_->data_of(entry_.record), net::Loop::Job::kShort,
      [catalog = context_.cache->catalog(), record = entry_.record] {
        return open_part(*catalog, record);
      },
      net::guarded(stage_.begin(Step::kIdle),
                   [this](const Result<std::shared_ptr<net::ContentIo>>& io) {
                     if (!io) return look();
                     edit_.set_manifest((*io)->manifest, false);
                     swarm_->session().reload(*io);
                     update();
                   }));
}

// ---- the swarm ----

void Transfer::host() {
  node::SessionHandlers handlers;
  handlers.on_source_failed = [this](const Error& why) {
    if (!entry_.record.is_seeded()) return;  // see watch_damage()
    if (!context_.network.config().expects_changes) net::log_warn(why.message);
    if (why.code == ErrorCode::kCorrupt) edit_.set_problem(Problem::of(why));  // others may pass
  };
  handlers.on_fetcher_gone = std::bind_front(context_.on_fetcher_gone, entry_.record.content);
  handlers.find_older = std::bind_front(context_.find_older, entry_.record.content);
  handlers.on_banned = [this] {
    if (seeded_chunks_) seeded_chunks_->verify_uploads();
  };
  handlers.on_needed = posting(context_.loop, lifetime_.guard([this] { load_list(); }));
  swarm_ = &node::host_offer(context_.network.node(),
                             context_.network.session_config(entry_.record), std::move(handlers));
  swarm_->session().set_limits(consumers_.limits());
}

// Ends the current step. Consumers notice nothing, and their reads wait.
void Transfer::unhost() {
  if (is_replica()) context_.on_replica_changed(entry_.record.content);
  stage_.begin(Step::kIdle);
  stop_check_.request_stop();
  consumers_.fail({}, [](const Consumer& each) { return each.pending_failure.has_value(); });
  consumers_.suspend();
  damage_watch_.reset();
  seeded_chunks_.reset();
  if (!download_ && swarm_ != nullptr) context_.network.node().drop(swarm_->id());
  download_.reset();
  blob_.reset();
  edit_.end_download();
  is_saved_complete_ &= entry_.is_complete();
  swarm_ = nullptr;
  tell_siblings(context_, entry_.record);
}

void Transfer::fail(Problem problem, const Error& why) {
  unhost();
  edit_.set_problem(std::move(problem));
  repairs_ = 0;
  paths_.reset();
  blob_attempts_.reset();
  consumers_.fail(why);
  update();
}

void Transfer::fail_and_serve_on(Problem problem, const Error& why) {
  if (is_replica()) context_.on_replica_changed(entry_.record.content);
  stage_.begin(Step::kServing);
  edit_.set_problem(std::move(problem));
  consumers_.fail_reads(why);
  consumers_.fail(why, awaits_result);
}

void Transfer::fail_unreadable(const Error& why) {
  fail({Problem::Kind::kUnreadable, why.message}, why);
  edit_.mark_unreadable();
}

}  // namespace p2p::engine
