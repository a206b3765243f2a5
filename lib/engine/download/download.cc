#include "engine/download/download.h"

#include <algorithm>
#include <utility>

#include "base/units.h"
#include "engine/access.h"
#include "engine/cache/cache.h"
#include "engine/download/search_state.h"
#include "engine/network.h"
#include "engine/url/on_demand/object_demand.h"
#include "net/log.h"

namespace p2p::engine {
namespace {

using DiskState = Checkpointer::State;

// Beside on-demand readers, a part is fetched through a sliding window of this many chunks.
constexpr std::size_t kPartWindow = 256;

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

// Readers that stream a content wait most of the time, so only a mount counts as blocked.
peer::Priority priority_of(const Consumers& consumers, const Reader::Need& need) {
  if (need.is_pressing) return peer::Priority::kBlocked;
  const auto is_foreground = [](const Consumer& each) {
    return each.is_waiting() && each.demand == Demand::kNow && !each.request.detach &&
           !each.request.is_background;
  };
  const bool is_awaited = need.is_blocked || !need.chunks.empty() || consumers.any(is_foreground);
  return is_awaited ? peer::Priority::kNormal : peer::Priority::kBackground;
}

}  // namespace

Download::Download(Context& context, const Storage& storage, EntryEditor& edit,
                   Consumers& consumers, std::shared_ptr<Consumer> recipient, BlobFetch* blob,
                   Resume resume, Checkpointer::OnDamage on_damage, OnEnd on_end,
                   FindRecipient find_recipient)
    : context_(context),
      edit_(edit),
      consumers_(consumers),
      on_end_(std::move(on_end)),
      find_recipient_(std::move(find_recipient)),
      destination_(choose_destination({context, edit, consumers, *this},
                                      storage.opener(entry_, resume), std::move(recipient))),
      disk_(
          context, storage.data_of(entry_.record), std::move(on_damage),
          [this](const Status& done) { end(done ? done : done.error().on(destination_->side())); }),
      supply_(blob != nullptr ? blob_supply({context, edit, consumers, *this}, *blob)
                              : link_supply({context, edit, consumers, *this})),
      stalls_(context.network.config().stall_timeout, net::Loop::now()),
      meter_(net::Loop::now()),
      tick_timer_(context.loop, [this] { tick(); }),
      has_unfinished_(consumers.any(&Consumer::wants_files)) {
  node::Node& node = context.network.node();
  node::SessionConfig config = context.network.session_config(entry_.record);
  node::SessionHandlers handlers = session_handlers();
  supply_->configure(config, handlers);
  swarm_ = &node.host(std::move(config), std::move(handlers));
  node.announce(*swarm_, context.network.owners_of(entry_.record));
  for (const HostPort& seeder : entry_.record.seeders)
    context.loop.resolve(seeder, lifetime_.guard([this](Result<std::vector<Endpoint>> found) {
      if (found && !disk_.is_closed()) session().tell(&peer::Session::add_seeders, *found);
    }));

  if (const auto offering = consumers.all(&Consumer::offers_older); !offering.empty())
    older_from_ = offering.back();
  const Time now = net::Loop::now();
  tick_timer_.arm(now + supply_->tick(now));
  supply_->begin();
}

Download::~Download() {
  lifetime_.end();
  end(interrupted_error("cancelled: the content is no longer needed"));
  if (has_opened_target()) edit_.set_stored(0);  // they are at its target
  edit_.set_borrowed({});
  context_.network.node().drop(swarm_->id());
}

node::SessionHandlers Download::session_handlers() {
  node::SessionHandlers handlers;
  handlers.on_completed = [this] { finish(); };
  handlers.find_older = std::bind_front(context_.find_older, entry_.record.content);
  handlers.on_chunk = [this](ChunkIndex chunk) { on_chunk(chunk); };
  handlers.on_store_failed = [this](const Error& why) { end(why.on(destination_->side())); };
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

std::optional<std::int64_t> Download::inherited_verification() const {
  return disk_.shared() ? disk_.shared()->verified_at : std::nullopt;
}

// ---- from the manifest to the transfer ----

bool Download::take_manifest(Result<Manifest> decoded, Bytes encoded, bool must_save) {
  if (!decoded) {
    const Error& why = decoded.error();
    end(why.cause == Cause::kOutOfResources
            ? why
            : malformed_error("the content has an invalid manifest: " + why.message));
    return false;
  }

  // Until the record is saved, a restart finds its name and size in the manifest.
  edit_.set_manifest(std::make_shared<const Manifest>(*std::move(decoded)), must_save);
  phase_ = Phase::kOpening;
  meter_.on_manifest(*entry_.manifest);
  if (meter_.layout().total_bytes > peer::kMaxRampBytes) session().tell(&peer::Session::end_ramp);
  if (auto found = find_recipient_ && !recipient() ? find_recipient_() : nullptr) {
    edit_.begin_download(true);
    destination_ = choose_destination({context_, edit_, consumers_, *this}, {}, std::move(found));
  }
  destination_->on_manifest();
  if (must_save && context_.cache)
    context_.cache->change([id = entry_.record.content, encoded](const Catalog& catalog) {
      return catalog.save_manifest(id, encoded);
    });
  disk_.set_encoded_manifest(std::move(encoded));
  consumers_.notify_change();
  return true;
}

void Download::open_store(StoreOptions options, std::function<void()> on_open) {
  open_ = [this, options = std::move(options), on_open = std::move(on_open)]() mutable {
    options.checks_space = has_unfinished_;
    destination_->prepare(options);
    disk_.open(entry_, destination_->opener, std::move(options), [this, on_open] {
      on_store_open();
      on_open();
    });
  };
  update();
  consumers_.notify_change();
}

void Download::on_store_open() {
  const DownloadStore& store = *disk_.store();
  destination_->on_open(store);
  meter_.on_open(store, disk_.wanted(), disk_.shared().get());
  const FetchProgress found = progress();
  if (const std::uint64_t resumed = found.bytes_reused - found.bytes_zero - found.bytes_older;
      resumed > 0 && store.update() == nullptr && !consumers_.any(&Consumer::is_open))
    net::log_info("resuming: ", format_bytes(resumed), " of ", format_bytes(found.bytes_total),
                  " already on disk and verified");
}

void Download::start_transfer(const std::shared_ptr<net::ContentIo>& io, Bitfield have,
                              Assurance assurance, const std::function<void()>& on_started) {
  meter_.on_transfer(bytes_of_chunks(io->layout, Bitfield(have) -= disk_.store()->resumed()),
                     net::Loop::now());
  assurance.is_repaired = context_.cache != nullptr;
  assurance.mismatches = context_.mismatches.count(entry_.record.content);
  consumers_.resume(io->reader, have, std::move(assurance));
  destination_->on_transfer();
  update();
  consumers_.notify_change();
  if (disk_.is_closed()) return;

  phase_ = Phase::kTransfer;
  session().start(io, std::move(have), disk_.wanted());
  on_started();
  if (session().core().swarm().is_done()) finish();
}

void Download::on_chunk(ChunkIndex chunk) {
  if (!consumers_.have().test(chunk)) {
    edit_.set_stored(entry_.partial_bytes + meter_.layout().length_of(chunk));
    consumers_.add_chunk(chunk);
    const bool slides = destination_->is_on_demand() && destination_->selection().chunks.size() > 0;
    if (slides && consumers_.have().count() % (kPartWindow / 4) == 0) consumers_.notify_need();
  }
  supply_->on_chunk(chunk);
}

// ---- the consumers ----

void Download::update() {
  if (was_cancelled_) return;
  if (phase_ != Phase::kManifest && disk_.state() != DiskState::kSharing) destination_->update();
  const bool is_running = disk_.state() != DiskState::kClosed;
  // Cancelling a fetch stops its download, also for the HTTP clients that read along.
  if (has_unfinished_ && is_running && !consumers_.any(std::not_fn(&Consumer::is_passive)))
    consumers_.fail(unreachable_error("the fetch of this content ended before it was complete"));
  if (!consumers_.any()) {
    if (is_running) cancel(interrupted_error("cancelled: no request needs it any more"));
    return;
  }
  if (open_ && !disk_.is_closed() && !destination_->is_measuring()) std::exchange(open_, nullptr)();
  if (was_cancelled_ || !consumers_.is_readable()) return;
  has_unfinished_ = consumers_.any(&Consumer::wants_files);
  for (const auto& consumer : consumers_.all(&Consumer::is_admitted)) consumers_.open(*consumer);
  std::vector<std::shared_ptr<RemoteTarget>> targets;
  for (const auto& consumer : consumers_.all(&Consumer::is_waiting))
    if (consumer->notes.remote_target && !consumer->wants_only_copy())
      targets.push_back(consumer->notes.remote_target);
  disk_.set_targets(std::move(targets));
  complete_parts();
  steer();
}

bool Download::lacks_chunks() const {
  return context_.cache && consumers_.is_readable() && !consumers_.have().all();
}

bool Download::needs_restart() const {
  return !was_cancelled_ && (supply_->needs_restart() || destination_->needs_restart());
}

void Download::steer() {
  if (was_cancelled_ || !consumers_.is_readable()) return;
  if (takes_only_part()) return session().core().set_priority(priority_of(consumers_, {}));
  if (disk_.state() == DiskState::kClosed) {
    if (disk_.is_partial() && !destination_->is_measuring() && !needs_restart() &&
        consumers_.need(false).is_blocked)
      consumers_.fail_reads(usage_error("read outside the selected files"), true);
    return;
  }

  const Bitfield& parts = destination_->selection().chunks;
  const bool on_demand = destination_->is_on_demand();
  Reader::Need need = consumers_.need(on_demand);
  const bool is_sampled = on_demand && consumers_.any(is_for_mounted_object);
  if (is_sampled) fill_blocks(need.chunks, meter_.layout(), consumers_.have());
  if (on_demand) need.chunks.resize(destination_->fit(need));
  if (on_demand && parts.size() > 0) {
    const std::size_t most = need.chunks.size() + kPartWindow;
    for (ChunkIndex chunk = parts.next_set_not_in(consumers_.have(), 0);
         chunk < parts.size() && need.chunks.size() < most;
         chunk = parts.next_set_not_in(consumers_.have(), chunk + 1))
      need.chunks.push_back(chunk);
  }
  session().core().set_priority(priority_of(consumers_, need));
  supply_->set_reading(std::move(need.chunks), on_demand || need.is_pressing, is_sampled);
}

void Download::tick() {
  const Time now = net::Loop::now();
  swarm_->refresh(context_.network.node().owner_service());
  const Duration interval = supply_->tick(now);
  session().core().set_stall_timeout(consumers_.shortest_timeout());
  const StallDetector::Observation seen = observe();
  meter_.on_received(seen.received_bytes - session().core().manifest_bytes(), now);
  stalls_.observe(seen, now);
  if (!stalls_.is_hopeful())
    stalls_.set_search(search_state(*swarm_, entry_.record, context_.network));
  destination_->tick(disk_.is_writing() && meter_.rate() == 0, now);
  for (const auto& consumer : consumers_.all())
    if (!disk_.is_closed()) apply_timeout(*consumer);
  if (disk_.is_closed()) return;

  tick_timer_.arm(now + interval);
  if (phase_ == Phase::kManifest) return;
  report_progress();
  complete_parts();
  steer();
  if (phase_ == Phase::kTransfer) disk_.checkpoint(session().core().swarm().have(), false);
}

StallDetector::Observation Download::observe() const {
  StallDetector::Observation seen = observe_session(session().core(), phase_, net::Loop::now());
  seen.is_refused = std::ranges::any_of(swarm_->announcers(), &node::AnnounceClient::any_refused);
  supply_->describe(seen);
  return seen;
}

void Download::apply_timeout(Consumer& consumer) {
  if (consumer.is_passive() && !entry_.is_repairing && consumers_.any(&Consumer::wants_files))
    return;
  if (outdated_ && !consumer.outlasts_changes()) return give_up(consumer, *outdated_);
  if (outdated_) consumer.report_checked();

  const Duration timeout = consumer.request.timeout;
  const bool may_fail =
      consumer.is_waiting() && (consumer.demand == Demand::kNow || !consumer.is_open());
  if (may_fail) {
    const bool is_resumable = keeps_data() && (context_.cache || consumer.request.target);
    const auto why = stalls_.verdict(timeout, consumer.since, is_resumable);
    if (const auto& refusal = session().manifest_refusal(); refusal && phase_ == Phase::kManifest)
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
      return stalls_.read_verdict(supply_->is_offered(chunk), timeout, since);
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
    if (const auto& chunks = consumer->chunks; chunks && consumer != recipient()) {
      own.part = {consumer->part->entries, consumer->part->chosen.size(), consumer->part->bytes};
      own.bytes_total = bytes_of_chunks(meter_.layout(), *chunks);
      const std::uint64_t missing = destination_->missing_bytes({false, false, *chunks});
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
  if (!consumers_.is_readable() || consumers_.have().all() || recipient()) return;
  for (const auto& consumer : consumers_.all(&Consumer::wants_files)) {
    if (!consumer->chunks || !consumer->is_open()) continue;
    if (consumer->chunks->has_any_not_in(disk_.synced())) {
      if (phase_ == Phase::kTransfer && !consumer->chunks->has_any_not_in(consumers_.have()))
        disk_.checkpoint(session().core().swarm().have(), true);
      continue;
    }

    if (consumer->notes.chunk_ranges.empty()) edit_.on_selection_stored();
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
    if (recipient()) return &each == recipient().get();
    if (consumers_.is_readable()) return each.wants_files();
    return !older_from_ || &each == older_from_.get();
  });
}

void Download::finish() {
  if (phase_ == Phase::kFinishing || disk_.is_closed()) return;
  phase_ = Phase::kFinishing;
  const auto commit = [this] {
    // Chunks that also hold unselected files cannot be served once those are gone.
    if (disk_.store()->part() != nullptr)
      session().tell(&peer::Session::drop_chunks, disk_.store()->dropped());
    swarm_->refresh(context_.network.node().owner_service());
    disk_.commit(session().core().swarm().have());
  };
  if (disk_.leaves_partial(session().core().swarm().have())) return commit();
  supply_->check([this, commit](const Status& checked) {
    if (checked) return commit();
    const Error& why = checked.error();
    if (why.cause != Cause::kSourceChanged || !consumers_.any(&Consumer::outlasts_changes))
      return end(why);
    net::log_warn("cannot verify the checksums of ", entry_.title(), ": ", why.message);
    outdated_ = why;
  });
}

void Download::end(const Status& status) {
  if (disk_.is_closed()) return;
  tick_timer_.arm(kNever);
  if (status) meter_.on_commit(*disk_.store());
  const auto notify = [this, status] {
    using Kind = Outcome::Kind;
    Outcome outcome{Kind::kFailed, {}, keeps_data(), meter_.resumed_bytes() > 0};
    if (status) {
      outcome.kind = disk_.is_partial() || takes_only_part() ? Kind::kPart : Kind::kComplete;
      report_progress();
    } else {
      outcome.error = status.error();
      if (was_cancelled_) outcome.kind = has_unfinished_ ? Kind::kCancelled : Kind::kDismissed;
    }
    OnEnd{on_end_}(outcome);
  };

  supply_->stop(status, [this, notify] {
    // The content may be served for long, and needs the older versions no more.
    if (const auto* const io = session().content(); io != nullptr && io->reuse) io->reuse->let_go();
    edit_.set_borrowed({});
    context_.loop.post(lifetime_.guard(notify));
  });
}

// ---- reports ----

FetchProgress Download::progress() const {
  FetchProgress now = meter_.progress(session(), net::Loop::now());
  now.path = disk_.path();
  // The commit of a part drops chunks again.
  if (phase_ == Phase::kFinishing) now.bytes_verified = now.bytes_total;
  supply_->describe(now);
  return now;
}

FetchSample Download::sample() const {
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
  if (!session().core().running()) return sample;
  const FetchProgress now = progress();
  sample.bytes_verified = now.bytes_verified;
  sample.bytes_total = now.bytes_total;
  sample.chunk_bytes = entry_.manifest->chunk_bytes;
  sample.peer_bytes = session().core().received_bytes();
  sample.peers = session().peer_samples();
  sample.source_has_room = session().core().has_source_room(net::Loop::now());
  sample.awaits_reads = session().core().awaits_reads();
  return sample;
}

}  // namespace p2p::engine
