#include "base/units.h"
#include "engine/cache/cache.h"
#include "engine/cache/evictor.h"
#include "engine/download/download.h"
#include "engine/download/old_search.h"
#include "engine/download/repeat_fill.h"
#include "storage/update/update_plan.h"

namespace p2p::engine {
namespace {

// A larger manifest would stall all other transfers for over a tenth of a second.
constexpr std::size_t kMaxDecodedOnLoopBytes = 8 * kMiB;

// It would give up, or keep a reader waiting, while a ramp tries one peer after another.
bool is_impatient(const Consumer& consumer) {
  const Duration timeout = consumer.request.timeout;
  return consumer.demand != Demand::kNow ||
         (timeout > Duration::zero() && timeout <= peer::kRampDials * peer::kRampDataWait);
}

// Reuse would stall it.
bool is_mounted(const Consumer& consumer) {
  return !consumer.is_passive() && consumer.demand != Demand::kNow;
}

// A part takes only what an interrupted fetch has left.
bool is_no_plain_fetch(const Consumer& consumer) {
  return is_mounted(consumer) || (!consumer.is_passive() && !consumer.is_whole());
}

class LinkSupply final : public Supply {
 public:
  using Supply::Supply;

  void configure(node::SessionConfig& config, node::SessionHandlers& handlers) override {
    config.may_ramp = !consumers.any(is_impatient);
    handlers.on_manifest = [this](Bytes encoded) { decode(std::move(encoded)); };
  }

  void begin() override {
    if (download.older_from()) add_older(download.older_from()->request.older, Need::kRequired);
    if (Bytes manifest = known_manifest(); !manifest.empty()) {
      download.session().core().set_manifest_known();
      decode(std::move(manifest));
    }
  }

  Duration tick(Time now) override {
    if (repeats_) repeats_->tick(now);
    return kProgressInterval;
  }

  void on_chunk(ChunkIndex chunk) override {
    if (repeats_) repeats_->on_chunk(chunk);
  }

  void set_reading(std::vector<ChunkIndex> chunks, bool only, bool) override {
    download.session().tell(&peer::Session::set_reading, chunks, only);
    if (repeats_) repeats_->set_reading(std::move(chunks), only);
  }

  void stop(const Status&, std::function<void()> on_closed) override {
    if (older_) older_->stop();
    if (repeats_) repeats_->stop();
    disk_.close(nullptr, [this, on_closed] {
      if (older_) older_->close();  // the content may be served for long
      on_closed();
    });
  }

  bool needs_restart() const override {
    const auto brings_older = [this](const Consumer& each) {
      return is_late(each) && each.offers_older();
    };
    return download.lacks_chunks() && consumers.any(brings_older);
  }

  bool is_offered(ChunkIndex chunk) const override {
    return download.session().core().swarm().next_nowhere(chunk) != chunk;
  }

  void describe(StallDetector::Observation& seen) const override {
    if (seen.phase == Phase::kTransfer && repeats_ && repeats_->is_composing())
      seen.phase = Phase::kCopying;
  }

  void describe(FetchProgress& progress) const override {
    if (repeats_) progress.bytes_repeated += repeats_->composed_bytes();
  }

 private:
  using Need = OldSearch::Need;

  // Each step sees only the chunks that are still missing:
  //
  //   1. files of other entries of the cache, as hard links
  //   2. what Store::open() finds: the target of an update, an unfinished download of any version,
  //      and a damaged or former copy
  //   3. older versions elsewhere; see storage/reuse/planner.h
  //   4. identical files of this content, during the transfer
  void reuse() {
    const bool is_plain = !consumers.any(is_no_plain_fetch);
    if (context.cache && !consumers.any(is_mounted))
      context.evictor->borrow_older(edit, !older_ && is_plain);

    disk_.share(edit, linkable_files(is_plain), [this] {
      download.open_store({}, [this] {
        search_older([this](OldSearch::Found found) { fill_repeats(std::move(found)); });
      });
    });
  }

  // Empty if it must be fetched.
  Bytes known_manifest() const {
    if (entry.manifest) return encode_manifest(*entry.manifest);
    for (const auto& consumer : consumers.all())
      if (const auto* const link = consumer->request.link(); link && link->known_manifest)
        return *link->known_manifest;
    return {};
  }

  void decode(Bytes encoded) {
    if (disk_.is_closed()) return;
    const auto bytes = std::make_shared<Bytes>(std::move(encoded));
    const auto decoded = std::make_shared<Result<Manifest>>(Manifest());
    const auto job = [=] { *decoded = decode_manifest(*bytes); };
    const auto done = [=, this] {
      // A new entry may find the manifest of one that is still being removed.
      const bool is_saved = entry.manifest && !entry.record.name.empty();
      if (download.take_manifest(std::move(*decoded), std::move(*bytes), !is_saved)) reuse();
    };
    if (bytes->size() > kMaxDecodedOnLoopBytes) return disk_.run(net::Loop::Job::kOpen, job, done);
    job();
    done();
  }

  SharingJob linkable_files(bool is_plain) const {
    SharingJob job{entry.record.content, disk_.path(), entry.manifest};
    if (!is_plain || download.destination().kind != Destination::Kind::kCache) return job;

    job.sources = context.evictor->sources_for(entry.record);
    job.trusts_records = !entry.is_repairing && !entry.has_damaged;
    for (const auto& consumer : consumers.all())
      if (consumer->request.pin && consumer->notes.proven) job.proven = consumer->notes.proven;
    return job;
  }

  void add_older(OpenOldSources older, Need need = Need::kOptional) {
    if (!older) return;
    const auto work = [this](std::function<void()> job, std::function<void()> done) {
      disk_.run(
          net::Loop::Job::kSearch, [search = older_, job = std::move(job)] { job(); },
          std::move(done));
    };
    if (!older_) older_ = std::make_shared<OldSearch>(work, fail_);
    older_->add(std::move(older), need);
  }

  // Beside the versions that a request has offered: the target, the cache's, and an unfinished one.
  void search_older(const std::function<void(OldSearch::Found)>& done) {
    const DownloadStore& store = *disk_.store();
    const Bitfield& wanted = disk_.wanted();
    Bitfield settled = store.resumed();  // stored or not wanted
    for (ChunkIndex i = wanted.next_clear(0); i < wanted.size(); i = wanted.next_clear(i + 1))
      settled.set(i);

    if (!settled.all()) {
      if (const UpdatePlan* const plan = store.update(); plan != nullptr && !older_)
        add_older(plan->older_version(Bitfield(settled.size(), true) -= settled));
      if (context.cache) add_older(context.evictor->older_versions_of(entry));
      // The store salvages a former target when it is opened.
      if (const auto& former = entry.former_target;
          former && download.recipient() && former->path != store.target())
        add_older(older_at({former->path}));
      add_older(store.earlier_version());
      if (older_)
        return older_->run(entry.manifest, download.session(), disk_.store(), settled, done);
    }
    if (older_) older_->stop();
    done({nullptr, store.resumed()});
  }

  void fill_repeats(OldSearch::Found found) {
    const Bitfield have = found.composed |= disk_.store()->resumed();
    if (!found.plan && !found.prefixes) edit.set_borrowed({});
    if (!found.plan && disk_.shared())
      found.plan = disk_.shared()->plan(*entry.manifest, disk_.store());

    const auto io = disk_.connect(std::move(found.plan), nullptr);
    io->prefixes = std::move(found.prefixes);
    repeats_ = RepeatFill::begin(download.session(), io, have, disk_.wanted(), disk_, fail_);
    download.start_transfer(io, have, {}, [this] { tick(net::Loop::now()); });
  }

  Checkpointer& disk_ = download.disk();
  const std::function<void(const Error&)> fail_ = [this](const Error& why) { download.end(why); };
  std::shared_ptr<OldSearch> older_;     // shared with its jobs
  std::unique_ptr<RepeatFill> repeats_;  // null unless files may be identical
};

}  // namespace

std::unique_ptr<Supply> link_supply(const DownloadParts& parts) {
  return std::make_unique<LinkSupply>(parts);
}

}  // namespace p2p::engine
