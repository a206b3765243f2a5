#include "engine/download/download.h"

#include <algorithm>
#include <utility>

#include "base/units.h"
#include "engine/access.h"
#include "engine/cache/cache.h"
#include "engine/cache/evictor.h"
#include "engine/download/search_state.h"
#include "engine/network.h"
#include "engine/on_demand/object_demand.h"
#include "net/log.h"
#include "storage/update/update_plan.h"

namespace p2p::engine {
namespace {

using DiskState = Checkpointer::State;

constexpr Duration kProgressInterval = std::chrono::milliseconds(100);
// Beside on-demand readers, a part is fetched through a sliding window of this many chunks.
constexpr std::size_t kPartWindow = 256;
// A larger manifest would stall all other transfers for over a tenth of a second.
constexpr std::size_t kMaxDecodedOnLoopBytes = 8 * kMiB;
constexpr Duration kTargetTimeout = std::chrono::seconds(10);
// See tick_interval().
constexpr Duration kQuickTickInterval = std::chrono::milliseconds(5);

bool is_for_mounted_object(const Consumer& consumer) { return consumer.listed != nullptr; }

// Adds the missing chunks of the blocks that `chunks` touch.
void fill_blocks(std::vector<ChunkIndex>& chunks, const Layout& layout, Bitfield have) {
  const auto step =
      static_cast<ChunkIndex>(std::max<std::uint64_t>(kOnDemandBlockBytes / layout.chunk_bytes, 1));
  for (const ChunkIndex chunk : chunks) have.set(chunk);
  for (const ChunkIndex chunk : std::vector(chunks)) {
    const ChunkIndex first = chunk - chunk % step, end = std::min(first + step, have.size());
    for (ChunkIndex other = first; other < end; ++other)
      if (have.set(other)) chunks.push_back(other);
  }
}

bool offers_origin(const Consumer& consumer) {
  const auto* const blob = std::get_if<BlobSource>(&consumer.request.source);
  return blob != nullptr && !blob->origin.url.empty();
}

// It would give up, or keep a reader waiting, while a ramp tries one peer after another.
bool is_impatient(const Consumer& consumer) {
  const Request& request = consumer.request;
  return request.demand != Demand::kNow ||
         (request.timeout > Duration::zero() &&
          request.timeout <= peer::kRampDials * peer::kRampDataWait);
}

bool offers_older(const Consumer& consumer) {
  return consumer.is_waiting() && consumer.request.older;
}

// Readers that stream a content wait most of the time, so only a mount counts as blocked.
peer::Priority priority_of(const Consumers& consumers, const Reader::Need& need) {
  if (need.is_pressing) return peer::Priority::kBlocked;
  const auto is_foreground = [](const Consumer& each) {
    return each.is_waiting() && each.request.demand == Demand::kNow && !each.request.detach &&
           !each.request.is_background;
  };
  const bool is_awaited = need.is_blocked || !need.chunks.empty() || consumers.any(is_foreground);
  return is_awaited ? peer::Priority::kNormal : peer::Priority::kBackground;
}

// Returns Duration::max() if none of the requests has a timeout.
Duration shortest_timeout(auto&& consumers) {
  Duration shortest = Duration::max();
  for (const auto& consumer : consumers)
    if (consumer->request.timeout > Duration::zero())
      shortest = std::min(shortest, consumer->request.timeout);
  return shortest;
}

// The repair of a blob keeps its intact files.
FileSource damaged_copy(const CacheEntry& entry, const Catalog& catalog, const FileIds& ids) {
  const auto manifest = std::make_shared<Manifest>(*entry.manifest);
  manifest->chunk_hashes = entry.proofs->digests();
  const auto index = std::make_shared<FileIndex>(manifest->entries.size());
  for (std::size_t i = 0; ids && i < index->size(); ++i) (*index)[i].key = (*ids)[i].key;
  return {catalog.damaged_of(entry.record.content), manifest, index, true, true, true};
}

OpenStore opener_of(const Consumer& keeper) {
  return [target = keeper.request.remote_target, id = keeper.content,
          part = keeper.request.part_of_content()](const auto& manifest, StoreOptions options) {
    if (!part.empty()) options.part = part;
    return target->open(manifest, id, options);
  };
}

// Empty if it must be fetched.
Bytes known_manifest(const CacheEntry& entry, const Consumers& consumers, const BlobFetch* blob) {
  if (blob != nullptr) return encode_manifest(blob->manifest());
  if (entry.manifest) return encode_manifest(*entry.manifest);
  for (const auto& consumer : consumers.all())
    if (const auto* const link = consumer->request.link(); link != nullptr && link->known_manifest)
      return *link->known_manifest;
  return {};
}

}  // namespace

Download::Download(Context& context, const Storage& storage, EntryEditor& edit,
                   Consumers& consumers, std::shared_ptr<Consumer> keeper,
                   std::unique_ptr<BlobFetch> blob, Resume resume, Checkpointer::OnDamage on_damage,
                   OnEnd on_end)
    : context_(context),
      edit_(edit),
      consumers_(consumers),
      keeper_(std::move(keeper)),
      evictor_(keeper_ ? nullptr : context.evictor),
      on_end_(std::move(on_end)),
      blob_(std::move(blob)),
      disk_(
          context, storage.data_of(entry_.record),
          keeper_ ? opener_of(*keeper_) : storage.opener(entry_, resume), std::move(on_damage),
          [this](const Status& status) { end(status ? status : status.error().on(disk_side())); }),
      reservation_(context, evictor_, edit, consumers,
                   [this](Consumer& consumer, const Error& why) { give_up(consumer, why); }),
      stalls_(context.network.config().stall_timeout, net::Loop::now()),
      meter_(net::Loop::now()),
      tick_timer_(context.loop, [this] { tick(); }),
      first_late_consumer_(consumers.next_number()),
      has_unfinished_(consumers.any(&Consumer::wants_files)) {
  node::Node& node = context.network.node();
  node::SessionConfig session = context.network.session_config(entry_.record);
  if (blob_) session.may_read_origin = blob_->has_origin();
  // A copy in the store must survive a downgrade.
  if (blob_ && evictor_ == nullptr) blob_->proofs()->sign_on_demand();
  session.schedule.prefers_order = blob_ != nullptr;
  session.book.ramps = !blob_ && !consumers.any(is_impatient);
  swarm_ = &node.host(std::move(session), session_handlers());
  node.announce(*swarm_, context.network.owners_of(entry_.record));
  for (const HostPort& seeder : entry_.record.seeders)
    context.loop.resolve(seeder, lifetime_.guard([this](Result<std::vector<Endpoint>> found) {
      if (found && !disk_.is_closed()) swarm_->session().add_candidates(*found, true);
    }));
  if (const auto offering = consumers.all(offers_older); !offering.empty()) {
    older_from_ = offering.back();
    search_older(older_from_->request.older, OldSearch::Need::kRequired);
  }
  if (const auto waiting = consumers.all(&Consumer::awaits_access); !waiting.empty())
    unchecked_ = waiting.front();
  tick_timer_.arm(net::Loop::now() + tick_interval());
  if (Bytes manifest = known_manifest(entry_, consumers, blob_.get()); !manifest.empty()) {
    swarm_->session().set_manifest_known();
    on_manifest(std::move(manifest));
  }
}

Download::~Download() {
  lifetime_.end();
  end(interrupted_error("cancelled: the content is no longer needed"));
  if (blob_) disk_.revoke_offers();
  if (has_opened_target()) edit_.set_stored(0);  // they are at its target
  edit_.set_borrowed({});
  context_.network.node().drop(swarm_->id());
}

node::SessionHandlers Download::session_handlers() {
  node::SessionHandlers handlers;
  handlers.on_manifest = [this](Bytes encoded) { on_manifest(std::move(encoded)); };
  handlers.on_completed = [this] { finish(); };
  handlers.on_chunk = [this](ChunkIndex chunk) { on_chunk(chunk); };
  if (blob_) handlers.on_turn = [this](bool reads) { blob_->on_turn(reads); };
  handlers.on_store_failed = [this](const Error& why) { end(why.on(disk_side())); };
  handlers.on_source_failed = [this](const Error& why) {
    // A peer may still request a chunk that the commit of a part has dropped.
    const bool is_expected = phase_ == Phase::kFinishing && disk_.store()->part() != nullptr;
    is_expected ? net::log_debug(why.message) : net::log_warn(why.message);
  };
  handlers.on_problem = [this](const std::string& who, peer::Problem problem, ChunkIndex chunk) {
    const bool is_read_failure =
        problem == peer::Problem::kUnreadable || problem == peer::Problem::kSourceChanged;
    if (is_read_failure && context_.network.config().expects_changes) return;
    const std::string text = node::problem_text(who, problem, chunk);
    net::log_warn(problem == peer::Problem::kCorruptChunk ? text + "; banning this peer" : text);
    if (problem != peer::Problem::kStuck && problem != peer::Problem::kUnreadable)
      stalls_.on_corrupt(text, observe().verified_chunks);
    if (problem == peer::Problem::kSourceChanged) stalls_.on_source_changed(text);
  };
  return handlers;
}

void Download::search_older(OpenOldSources older, OldSearch::Need need) {
  const auto work = [this](std::function<void()> job, std::function<void()> done) {
    disk_.run(
        net::Loop::Job::kSearch, [search = older_, job = std::move(job)] { job(); },
        std::move(done));
  };
  if (!older_) older_ = std::make_shared<OldSearch>(work, [this](const Error& why) { end(why); });
  older_->add(std::move(older), need);
}

std::optional<std::int64_t> Download::inherited_verification() const {
  return disk_.shared() ? disk_.shared()->verified_at : std::nullopt;
}

// ---- from the manifest to the transfer ----

void Download::on_manifest(Bytes encoded) {
  if (disk_.is_closed()) return;
  if (blob_ || encoded.size() <= kMaxDecodedOnLoopBytes) {
    auto decoded = decode_manifest(encoded);
    return on_decoded(std::move(decoded), std::move(encoded));
  }

  const auto bytes = std::make_shared<Bytes>(std::move(encoded));
  const auto decoded = std::make_shared<Result<Manifest>>(Manifest());
  disk_.run(
      net::Loop::Job::kOpen, [=] { *decoded = decode_manifest(*bytes); },
      [=, this] { on_decoded(std::move(*decoded), std::move(*bytes)); });
}

void Download::on_decoded(Result<Manifest> decoded, Bytes encoded) {
  if (!decoded && decoded.error().cause == Cause::kOutOfResources) return end(decoded.error());
  if (!decoded)
    return end(malformed_error("the content has an invalid manifest: " + decoded.error().message));
  const EntryRecord& record = entry_.record;
  // A new entry may find the manifest of one that is still being removed.
  const bool is_saved = blob_ || (entry_.manifest && !record.name.empty());
  // Until the record is saved, a restart finds its name and size in the manifest.
  edit_.set_manifest(std::make_shared<const Manifest>(*std::move(decoded)), !is_saved);
  phase_ = Phase::kOpening;
  meter_.on_manifest(*entry_.manifest);
  if (meter_.layout().total_bytes > peer::kMaxRampBytes) swarm_->session().end_ramp();
  reservation_.on_manifest();
  if (!is_saved && context_.cache)
    context_.cache->change([id = record.content, encoded](const Catalog& catalog) {
      return catalog.save_manifest(id, encoded);
    });
  disk_.set_encoded_manifest(std::move(encoded));
  // Reuse would stall a mount. A part takes only what an interrupted fetch has left.
  const auto is_reader = [](const Consumer& each) {
    return !each.is_guest() && each.request.demand != Demand::kNow;
  };
  const auto is_no_plain_fetch = [&](const Consumer& each) {
    return is_reader(each) || (!each.is_guest() && !each.request.is_whole());
  };
  if (context_.evictor != nullptr && !blob_ && !consumers_.any(is_reader))
    context_.evictor->borrow_older(edit_, !older_ && !consumers_.any(is_no_plain_fetch));
  if (evictor_ != nullptr &&
      (blob_ ? has_unfinished_ && blob_->is_resumable() : !consumers_.any(is_no_plain_fetch)))
    share_files();
  if (keeper_ && blob_ && blob_->is_resumable()) hash_held_files();
  if (blob_ && context_.cache && disk_.state() != DiskState::kSharing)
    context_.cache->remove_damaged(edit_);
  update();
  consumers_.notify_change();
}

// Before the reservation, which then needs space only for the other files.
void Download::share_files() {
  SharingJob job{entry_.record.content, disk_.path(), entry_.manifest,
                 blob_ ? blob_->ids() : nullptr, evictor_->sources_for(entry_.record)};
  job.trusts_records = !blob_ && !entry_.is_repairing && !entry_.has_damaged;
  for (const auto& consumer : consumers_.all())
    if (consumer->request.pin && consumer->request.proven) job.proven = consumer->request.proven;
  if (blob_ && !job.ids) job.manifest = blob_->claimed();
  if (blob_ && entry_.has_damaged && entry_.proofs && entry_.manifest->entries.size() > 1)
    job.sources.insert(job.sources.begin(),
                       damaged_copy(entry_, *context_.cache->catalog(), job.ids));
  if (job.sources.empty() || !job.manifest || job.manifest->layout() != meter_.layout() ||
      job.manifest->entries != entry_.manifest->entries)
    return;
  disk_.share(edit_, std::move(job), [this] {
    if (blob_) context_.cache->remove_damaged(edit_);
    update();
    consumers_.notify_change();
  });
}

// The target is then served as the whole new version. Its command's word is not enough for that, so
// the hashes are those of the entries that have the same objects, or of source_of_target().
void Download::hash_held_files() {
  const auto* const source = std::get_if<BlobSource>(&keeper_->request.source);
  if (source == nullptr || !source->held) return;
  std::vector<FileSource> sources = context_.evictor->sources_for(entry_.record, true);
  if (source->held_files) sources.push_back(*source->held_files);
  disk_.share(edit_,
              {entry_.record.content, disk_.path(), entry_.manifest, source->held,
               std::move(sources), nullptr, false},
              [this] {
                update();
                consumers_.notify_change();
              });
}

void Download::open_store() {
  const Selection& selection = reservation_.selection();
  const bool is_for_store = context_.cache && !keeper_;
  if (is_for_store && !selection.whole && !selection.on_read) {
    selected_ = Bitfield(meter_.layout().chunk_count());
    selected_ |= selection.chunks;
  }
  StoreOptions options;
  if (!selected_.all()) options.selected = selected_;
  // The rest stays in the target, and has no space reserved.
  if (entry_.former_target && entry_.former_target->is_updated && !selection.whole)
    options.salvage_only = selection.chunks;
  options.resumes = !blob_ || blob_->is_resumable();
  if (blob_ && options.resumes) options.proofs = blob_->proofs();
  if (blob_) options.ids = blob_->ids();
  // In a cache, each edition has an entry of its own.
  if (blob_ && evictor_ == nullptr) options.edition = entry_.record.blob()->edition;
  options.checks_space = evictor_ == nullptr && has_unfinished_;
  disk_.open(entry_, std::move(options), [this] { on_store_open(); });
}

void Download::on_store_open() {
  const DownloadStore& store = *disk_.store();
  const Bitfield& wanted = disk_.wanted();
  // Only now, since the target might have been refused.
  if (keeper_ && entry_.partial_bytes > 0) context_.cache->remove_data(entry_);
  meter_.on_open(store, wanted, disk_.shared().get());
  const FetchProgress found = progress();
  if (const std::uint64_t resumed = found.bytes_reused - found.bytes_zero - found.bytes_older;
      resumed > 0 && store.update() == nullptr && !consumers_.any(&Consumer::is_open))
    net::log_info("resuming: ", format_bytes(resumed), " of ", format_bytes(found.bytes_total),
                  " already on disk and verified");
  Bitfield settled = store.resumed();  // stored or not wanted
  for (ChunkIndex i = wanted.next_clear(0); i < wanted.size(); i = wanted.next_clear(i + 1))
    settled.set(i);
  if (!blob_ && !settled.all()) add_own_older(settled);
  if (older_ && settled.all()) older_->stop();
  if (!older_ || settled.all()) {
    meter_.on_transfer(0, net::Loop::now());
    return start_transfer(store.resumed(), nullptr);
  }
  older_->run(
      entry_.manifest, swarm_->session(), disk_.store(), settled, [this](OldSearch::Found reused) {
        meter_.on_transfer(bytes_of_chunks(meter_.layout(), reused.composed), net::Loop::now());
        start_transfer(reused.composed |= disk_.store()->resumed(), std::move(reused.plan));
      });
}

// Adds the versions that no request has offered: those in the cache, and those at the target.
void Download::add_own_older(const Bitfield& settled) {
  const auto add = [this](OpenOldSources older) {
    if (older) search_older(std::move(older), OldSearch::Need::kOptional);
  };
  const DownloadStore& store = *disk_.store();
  const Layout& layout = meter_.layout();

  if (const UpdatePlan* const plan = store.update(); plan != nullptr && !older_)
    add(plan->older_version(layout.total_bytes - bytes_of_chunks(layout, settled)));
  if (context_.evictor != nullptr) add(context_.evictor->older_versions_of(entry_));
  add(store.earlier_version());
}

void Download::start_transfer(Bitfield have, std::shared_ptr<const ReusePlan> reuse) {
  node::SwarmSession& session = swarm_->session();
  if (!reuse) edit_.set_borrowed({});
  if (!reuse && disk_.shared() && !keeper_)
    reuse = disk_.shared()->plan(*entry_.manifest, disk_.store());
  const auto io =
      std::make_shared<net::ContentIo>(net::ContentIo{entry_.manifest, meter_.layout()});
  io->reuse = std::move(reuse);
  if (blob_) io->proofs = blob_->proofs();
  disk_.connect(*io);
  if (!blob_)
    repeats_ = RepeatFill::begin(session, io, have, disk_.wanted(), disk_,
                                 [this](const Error& why) { end(why); });
  Assurance assurance{context_.cache != nullptr, nullptr,
                      context_.mismatches.count(entry_.record.content)};
  if (blob_)
    assurance.digest_of = [proofs = io->proofs](ChunkIndex chunk) {
      const auto proven = proofs->find(chunk);
      return proven ? std::optional(proven->digest) : std::nullopt;
    };
  if (blob_ && blob_->awaits_check())
    assurance.is_trusted = [proofs = io->proofs, trusts_peers = accepts_claims(
                                                     context_.network.config())](ChunkIndex chunk) {
      return trusts_peers || proofs->find(chunk).value_or(ProvenChunk()).is_own;
    };
  consumers_.resume(io->reader, have, std::move(assurance));
  if (const Part* const part = disk_.store()->part(); part != nullptr && !keeper_)
    for (const auto& consumer : consumers_.all()) consumer->part = *part;
  reservation_.on_open();
  update();
  consumers_.notify_change();
  if (disk_.is_closed()) return;
  phase_ = Phase::kTransfer;
  session.start(io, std::move(have), disk_.wanted());
  if (blob_)
    blob_->start(session, *io, disk_.shared(),
                 {[this](const Error& why) { end(why); },
                  [this](const Status& checked) { on_access(checked); }});
  if (repeats_) repeats_->tick(net::Loop::now());
  if (session.swarm().is_done()) finish();
}

void Download::on_chunk(ChunkIndex chunk) {
  if (!consumers_.have().test(chunk)) {
    edit_.set_stored(entry_.partial_bytes + meter_.layout().length_of(chunk));
    consumers_.add_chunk(chunk);
    const Selection& selection = reservation_.selection();
    const bool slides = !selection.whole && selected_.size() == 0 && selection.chunks.size() > 0;
    if (slides && consumers_.have().count() % (kPartWindow / 4) == 0) consumers_.notify_need();
  }
  if (blob_) blob_->on_chunk(chunk);
  if (repeats_) repeats_->on_chunk(chunk);
}

// ---- the consumers ----

void Download::update() {
  if (was_cancelled_) return;
  if (phase_ != Phase::kManifest && disk_.state() != DiskState::kSharing) reservation_.update();
  const bool is_running = disk_.state() != DiskState::kClosed;
  // Cancelling a fetch stops its download, also for the HTTP clients that read along.
  if (has_unfinished_ && is_running && !consumers_.any(std::not_fn(&Consumer::is_guest)))
    consumers_.fail(unreachable_error("the fetch of this content ended before it was complete"));
  if (!consumers_.any()) {
    if (is_running) cancel(interrupted_error("cancelled: no request needs it any more"));
    return;
  }
  if (phase_ == Phase::kOpening && disk_.state() == DiskState::kNew && !reservation_.is_measuring())
    open_store();
  if (was_cancelled_ || !consumers_.is_readable()) return;
  has_unfinished_ = consumers_.any(&Consumer::wants_files);
  for (const auto& consumer : consumers_.all(&Consumer::is_admitted)) consumers_.open(*consumer);
  std::vector<std::shared_ptr<RemoteTarget>> targets;
  for (const auto& consumer : consumers_.all(&Consumer::is_waiting))
    if (consumer->request.remote_target && !consumer->wants_only_copy())
      targets.push_back(consumer->request.remote_target);
  disk_.set_targets(std::move(targets));
  complete_parts();
  steer();
}

void Download::on_access(const Status& checked) {
  if (checked) return steer();
  if (unchecked_ && unchecked_->is_waiting()) give_up(*unchecked_, checked.error());
}

// See Reader::Config::read_directly.
void Download::redirect_spoiled_reads() {
  const auto verdict = [this](ChunkIndex chunk, Time&) -> std::optional<Error> {
    if (!blob_->is_spoiled(chunk) || swarm_->session().swarm().next_nowhere(chunk) != chunk)
      return std::nullopt;
    return corrupt_error(Cause::kSourceChanged, "an object has changed since the listing");
  };
  for (const auto& consumer : consumers_.all(&Consumer::outlasts_changes))
    if (consumer->reader()) consumer->reader()->review(verdict);
}

bool Download::needs_restart() const {
  // The others must not depend on the credentials of a caller who has left.
  if (unchecked_ && !unchecked_->is_active() && unchecked_->awaits_access()) return !was_cancelled_;
  if (keeper_ && (!keeper_->is_active() || !keeper_->request.remote_target) && !was_cancelled_)
    return true;
  if (was_cancelled_ || !consumers_.is_readable() || consumers_.have().all() || !context_.cache)
    return false;
  const auto brings_source = [this](const Consumer& each) {
    const bool is_late = each.number >= first_late_consumer_;
    // After a failure of the origin, a later request may have a fresh token or another URL.
    if (blob_ && offers_origin(each)) return !blob_->has_origin() || (is_late && blob_->failure());
    return is_late && offers_older(each);
  };
  if (consumers_.any(brings_source)) return true;
  if (selected_.size() == 0) return false;
  const Selection& selection = reservation_.selection();
  if (selection.whole || selection.on_read) return true;
  Bitfield covered = selected_;
  unite(covered, consumers_.have());
  return selection.chunks.size() > 0 && selection.chunks.has_any_not_in(covered);
}

void Download::steer() {
  if (was_cancelled_ || !consumers_.is_readable()) return;
  if (is_part_for_keeper()) return swarm_->session().set_priority(priority_of(consumers_, {}));
  if (disk_.state() == DiskState::kClosed) {
    if (disk_.is_partial() && !reservation_.is_measuring() && !needs_restart() &&
        consumers_.need(false).is_blocked)
      consumers_.fail_reads(usage_error("read outside the selected files"), true);
    return;
  }
  if (blob_) redirect_spoiled_reads();

  const Bitfield& parts = reservation_.selection().chunks;
  const bool on_demand =
      !reservation_.selection().whole && (selected_.size() == 0 || parts.size() == 0);
  Reader::Need need = consumers_.need(on_demand);
  const bool is_sampled = on_demand && consumers_.any(is_for_mounted_object);
  if (is_sampled) fill_blocks(need.chunks, meter_.layout(), consumers_.have());
  if (on_demand) need.chunks.resize(reservation_.fit(need));
  if (on_demand && parts.size() > 0) {
    const std::size_t most = need.chunks.size() + kPartWindow;
    for (ChunkIndex chunk = parts.next_set_not_in(consumers_.have(), 0);
         chunk < parts.size() && need.chunks.size() < most;
         chunk = parts.next_set_not_in(consumers_.have(), chunk + 1))
      need.chunks.push_back(chunk);
  }
  node::SwarmSession& session = swarm_->session();
  session.set_priority(priority_of(consumers_, need));
  const bool only = on_demand || need.is_pressing;
  if (blob_) blob_->set_urgent(need.chunks, only);
  if (blob_) blob_->set_on_demand(is_sampled);
  if (blob_ && blob_->is_origin_only()) return session.set_reading({}, true);
  session.set_reading(need.chunks, only);
  if (repeats_) repeats_->set_reading(std::move(need.chunks), only);
}

// Only a tick notices that a peer has the data, and begins the access check. A program that reads
// small objects one after another would wait for that each time.
Duration Download::tick_interval() const {
  if (!unchecked_ || !unchecked_->listed || blob_->reading()) return kProgressInterval;
  return std::clamp(net::Loop::now() - unchecked_->since, kQuickTickInterval, kProgressInterval);
}

void Download::tick() {
  const Time now = net::Loop::now();
  const node::SwarmSession& session = swarm_->session();
  meter_.on_received(session.received_bytes() + (blob_ ? blob_->received_bytes() : 0), now);
  swarm_->refresh(context_.network.node().owner_service());
  if (blob_) blob_->tick(now, shortest_timeout(consumers_.all(&Consumer::wants_files)));
  if (repeats_) repeats_->tick(now);
  swarm_->session().set_stall_timeout(shortest_timeout(consumers_.all()));
  stalls_.observe(observe(), now);
  if (!stalls_.is_hopeful())
    stalls_.set_search(search_state(*swarm_, entry_.record, context_.network));
  // A suspended command must not hold other requests back. It copies from the store afterwards.
  if (!disk_.is_writing() || meter_.rate() > 0) unblocked_at_ = now;
  if (keeper_ && keeper_->wants_only_copy() && now - unblocked_at_ >= kTargetTimeout &&
      consumers_.all().size() > 1) {
    consumers_.notify_change();
    context_.loop.post(
        [target = std::exchange(keeper_->request.remote_target, nullptr)] { target->revoke(); });
  }
  if (blob_ && blob_->failure() && needs_restart()) consumers_.notify_change();
  for (const auto& consumer : consumers_.all())
    if (!disk_.is_closed()) apply_timeout(*consumer);
  if (disk_.is_closed()) return;
  tick_timer_.arm(now + tick_interval());
  if (phase_ == Phase::kManifest) return;
  report_progress();
  complete_parts();
  steer();
  if (phase_ == Phase::kTransfer) disk_.checkpoint(session.swarm().have(), false);
}

StallDetector::Observation Download::observe() const {
  const node::SwarmSession& session = swarm_->session();
  StallDetector::Observation seen{phase_, session.received_bytes() + session.manifest_bytes()};
  if (phase_ == Phase::kTransfer && repeats_ && repeats_->is_composing())
    seen.phase = Phase::kCopying;
  seen.peers = session.neighbours();
  seen.has_source =
      session.running() ? session.swarm().has_useful_neighbour() : session.has_informed_neighbour();
  seen.has_live_source = session.book().has_live_source(net::Loop::now());
  if (session.running()) {
    seen.verified_chunks = session.swarm().have().count();
    seen.is_queued = session.swarm().is_deferred();
  }
  seen.is_refused = std::ranges::any_of(swarm_->announcers(), &node::AnnounceClient::any_refused);
  if (!blob_) return seen;
  seen.received_bytes += blob_->received_bytes();
  seen.reads_origin = blob_->reading();
  if (phase_ == Phase::kTransfer && blob_->is_checking_access()) seen.phase = Phase::kAccessCheck;
  const auto [awaits_quota, failed_attempt, last_error] = blob_->health();
  seen.last_error = last_error;
  seen.awaits_quota = awaits_quota;
  seen.has_source |= seen.reads_origin && !failed_attempt;
  seen.awaits_origin = blob_->has_origin() && !blob_->failure() && !seen.reads_origin;
  seen.origin_failure = blob_->failure() ? blob_->failure() : failed_attempt;
  return seen;
}

void Download::apply_timeout(Consumer& consumer) {
  if (consumer.is_guest() && !entry_.is_repairing && consumers_.any(&Consumer::wants_files)) return;
  if (outdated_ && !consumer.outlasts_changes()) return give_up(consumer, *outdated_);
  if (outdated_) consumer.report_checked();

  const Duration timeout = consumer.request.timeout;
  const bool may_fail =
      consumer.is_waiting() && (consumer.request.demand == Demand::kNow || !consumer.is_open());
  if (may_fail) {
    const bool is_resumable = keeps_data() && (context_.cache || consumer.request.target);
    const auto why = stalls_.verdict(timeout, consumer.since, is_resumable);
    if (const auto& refusal = swarm_->session().manifest_refusal();
        refusal && phase_ == Phase::kManifest)
      if (why || (timeout > Duration::zero() && net::Loop::now() - consumer.since >= timeout))
        return give_up(consumer, *refusal);
    // The rejection of another request's link says nothing about this one.
    const auto rejects_other_link = [&](const Error& error) {
      const auto* const link = consumer.request.link();
      if (error.code != ErrorCode::kRefused || link == nullptr) return false;
      return entry_.record.has_link_secret &&
             !is_same_swarm(entry_.record, *link, context_.network);
    };
    if (why && !rejects_other_link(*why)) return give_up(consumer, *why);
  } else if (consumer.reader() && consumers_.is_readable()) {
    consumer.reader()->review([&](ChunkIndex chunk, Time& since) {
      const bool is_offered = blob_ || swarm_->session().swarm().next_nowhere(chunk) != chunk;
      return stalls_.read_verdict(is_offered, timeout, since);
    });
  }
  if ((!may_fail && !consumer.wants_files()) || meter_.rate() > 0 || outdated_) return;
  if (const auto wait = stalls_.waiting(may_fail ? timeout : Duration::zero(), consumer.since))
    consumer.report(*wait);
}

void Download::report_progress() {
  const FetchProgress total = progress();
  for (const auto& consumer : consumers_.all(&Consumer::is_waiting)) {
    FetchProgress own = total;
    if (const auto& chunks = consumer->chunks; chunks && consumer != keeper_) {
      own.part = {consumer->part->entries, consumer->part->chosen.size(), consumer->part->bytes};
      own.bytes_total = bytes_of_chunks(meter_.layout(), *chunks);
      const std::uint64_t missing = reservation_.missing_bytes({false, false, *chunks});
      own.bytes_verified = consumers_.is_readable() ? own.bytes_total - missing : 0;
      own.bytes_reused = std::min(own.bytes_reused, own.bytes_total);
      own.bytes_older = std::min(own.bytes_older, own.bytes_reused);
    }
    // A request that an ended download satisfies has fetched nothing.
    if (!disk_.is_closed() || consumer->is_open() || consumer->request.target)
      consumer->report(std::move(own));
  }
}

// With all chunks here, parts complete when the content is sealed.
void Download::complete_parts() {
  if (!consumers_.is_readable() || consumers_.have().all() || keeper_) return;
  for (const auto& consumer : consumers_.all(&Consumer::wants_files)) {
    if (!consumer->chunks || !consumer->is_open()) continue;
    if (consumer->chunks->has_any_not_in(disk_.synced())) {
      if (phase_ == Phase::kTransfer && !consumer->chunks->has_any_not_in(consumers_.have()))
        disk_.checkpoint(swarm_->session().swarm().have(), true);
      continue;
    }

    // After a crash, the chunks are of use only with the entry's record and manifest.
    edit_.flush();
    context_.cache->change(nullptr, lifetime_.guard([this, consumer](const Status&) {
      if (!consumer->is_waiting()) return;
      consumer->complete({});
      has_unfinished_ = consumers_.any(&Consumer::wants_files);
      consumers_.notify_change();
    }));
  }
}

// ---- the end ----

bool Download::keeps_data() const {
  if (!disk_.store()) return false;
  return !blob_ || (blob_->is_resumable() &&
                    (!disk_.store()->resumed().none() || observe().verified_chunks > 0));
}

void Download::interrupt(Consumer& consumer) {
  give_up(consumer, {ErrorCode::kInterrupted,
                     keeps_data() && (context_.cache || consumer.request.target)
                         ? "interrupted; verified data is kept, run the same command to resume"
                         : "interrupted"});
}

// The last consumer hears of its failure only when the download has stopped writing.
void Download::give_up(Consumer& consumer, const Error& why) {
  if (consumers_.all().size() > 1 || disk_.state() == DiskState::kClosed) {
    consumer.fail(why);
    consumers_.notify_change();
  } else if (cancel(why)) {
    has_unfinished_ = true;
    consumer.pending_failure = why;
  } else if (why.code == ErrorCode::kInterrupted) {
    net::log_info("the download is complete; exiting once it is in place");
  } else {
    consumer.fail(why);
  }
}

bool Download::cancel(const Error& why) {
  if (disk_.state() == DiskState::kCommitQueued || disk_.state() == DiskState::kCommitting)
    return false;
  was_cancelled_ = true;
  end(why);
  return true;
}

void Download::fail_consumers(const Error& why) {
  consumers_.fail(why, [&](const Consumer& each) {
    if (was_cancelled_) return each.pending_failure.has_value();
    if (keeper_) return &each == keeper_.get();
    if (consumers_.is_readable()) return each.wants_files();
    return !older_from_ || &each == older_from_.get();
  });
}

void Download::finish() {
  if (phase_ == Phase::kFinishing || disk_.is_closed()) return;
  phase_ = Phase::kFinishing;
  const auto commit = [this] {
    node::SwarmSession& session = swarm_->session();
    // Chunks that also hold unselected files cannot be served once those are gone.
    if (disk_.store()->part() != nullptr) session.drop_chunks(disk_.store()->dropped());
    swarm_->refresh(context_.network.node().owner_service());
    disk_.commit(session.swarm().have());
  };
  if (!blob_ || disk_.leaves_partial(swarm_->session().swarm().have())) return commit();
  blob_->check(disk_.store()->contradicts_shared(), [this, commit](const Status& checked) {
    if (disk_.is_closed()) return;
    const bool has_changed = !checked && checked.error().cause == Cause::kSourceChanged;
    if (has_changed && consumers_.any(&Consumer::outlasts_changes)) {
      net::log_warn("cannot verify the checksums of ", entry_.title(), ": ",
                    checked.error().message);
      outdated_ = checked.error();
      return;
    }
    if (!checked) return end(checked);
    // The repair of a URL without a digest may bring another file than its readers have seen.
    if (entry_.proofs && entry_.proofs->digests() != blob_->proofs()->digests())
      consumers_.fail(
          corrupt_error("the stored copy was corrupt, and the file has since changed on the "
                        "server; run the command again"),
          [](const Consumer& each) { return each.reader() && each.reader()->was_checked(); });
    if (const std::string warning = blob_->warning(); !warning.empty())
      for (const auto& consumer : consumers_.all())
        consumer->warn(entry_.record.name + ": " + warning);
    consumers_.set_checked();
    // The holder of a replica has no listing.
    if (entry_.record.blob()->edition == 0) edit_.set_edition(swarm_->session().edition());
    commit();
  });
}

void Download::end(const Status& status) {
  if (disk_.is_closed()) return;
  tick_timer_.arm(kNever);
  if (older_) older_->stop();
  if (blob_) blob_->stop();
  if (repeats_) repeats_->stop();
  if (status) meter_.on_commit(*disk_.store());
  const auto notify = [this, status] {
    using Kind = Outcome::Kind;
    Outcome outcome{Kind::kFailed, {}, keeps_data(), meter_.resumed_bytes() > 0};
    if (status) {
      outcome.kind = disk_.is_partial() || is_part_for_keeper() ? Kind::kPart : Kind::kComplete;
      report_progress();
    } else {
      outcome.error = status.error();
      if (blob_ && outcome.error.code == ErrorCode::kCorrupt)
        for (const auto& consumer : consumers_.all())
          consumer->earlier = consumer->with_earlier(progress());
      if (was_cancelled_) outcome.kind = has_unfinished_ ? Kind::kCancelled : Kind::kDismissed;
    }
    OnEnd{on_end_}(outcome);
  };
  std::function<Status(DownloadStore&)> clean_up;
  if (blob_ && !status && !keeps_data())
    clean_up = &DownloadStore::discard;
  else if (blob_ && blob_->is_mismatch())
    clean_up = [wrong = blob_->mismatch()->chunks](auto& store) { return store.forget(wrong); };
  disk_.close(std::move(clean_up), [this, notify] {
    // The content may be served for long, and needs the older versions no more.
    if (older_) older_->close();
    if (const auto* const io = swarm_->session().content(); io != nullptr && io->reuse)
      io->reuse->let_go();
    edit_.set_borrowed({});
    context_.loop.post(lifetime_.guard(notify));
  });
}

// ---- reports ----

FetchProgress Download::progress() const {
  FetchProgress now = meter_.progress(swarm_->session(), net::Loop::now());
  now.path = disk_.path();
  // The commit of a part drops chunks again.
  if (phase_ == Phase::kFinishing) now.bytes_verified = now.bytes_total;
  if (repeats_) now.bytes_repeated += repeats_->composed_bytes();
  if (blob_) {
    now.bytes_origin = blob_->origin_bytes();
    now.bytes_fetched += blob_->sources().peer_bytes;
    now.bytes_older += blob_->sources().store_bytes;
    now.bytes_reused += blob_->sources().store_bytes;
    if (now.bytes_fetched > 0) now.peers_met = std::max<std::size_t>(now.peers_met, 1);
    now.sha256 = blob_->digest();
  }
  return now;
}

FetchSample Download::sample() const {
  const node::SwarmSession& session = swarm_->session();
  const StallDetector::Observation seen = observe();
  FetchSample sample;
  sample.is_local_work = seen.phase != Phase::kManifest && seen.phase != Phase::kTransfer;
  sample.is_writing = disk_.is_writing();
  sample.has_source = stalls_.is_hopeful() || seen.awaits_origin;
  sample.is_queued = seen.is_queued;
  sample.limits = consumers_.limits();
  if (!sample.has_source) {
    const PeerSearch search = search_state(*swarm_, entry_.record, context_.network);
    sample.search = search.text();
    sample.unreadable_peer = search.unreadable;
  }
  if (blob_) {
    sample.is_blob = true;
    sample.reads_origin = blob_->reading();
    sample.origin_bytes = blob_->received_bytes();
    if (blob_->failure()) sample.origin_failure = blob_->failure()->message;
  }
  if (!session.running()) return sample;
  const FetchProgress now = progress();
  sample.bytes_verified = now.bytes_verified;
  sample.bytes_total = now.bytes_total;
  sample.chunk_bytes = entry_.manifest->chunk_bytes;
  sample.peer_bytes = session.received_bytes();
  sample.peers = session.peer_samples();
  sample.awaits_reads = session.awaits_reads() && !(blob_ && blob_->is_origin_only());
  return sample;
}

}  // namespace p2p::engine
