#include "engine/access.h"
#include "engine/cache/cache.h"
#include "engine/cache/evictor.h"
#include "engine/download/download.h"
#include "engine/network.h"

namespace p2p::engine {
namespace {

constexpr Duration kQuickTickInterval = std::chrono::milliseconds(5);

// The repair of a blob keeps its intact files.
FileSource damaged_copy(const CacheEntry& entry, const Catalog& catalog, const FileIds& ids) {
  const auto manifest = std::make_shared<Manifest>(*entry.manifest);
  manifest->chunk_hashes = entry.proofs->digests();
  const auto index = std::make_shared<FileIndex>(manifest->entries.size());
  for (std::size_t i = 0; ids && i < index->size(); ++i) (*index)[i].key = (*ids)[i].key;
  return {catalog.damaged_of(entry.record.content), manifest, index, true, true, true};
}

class BlobSupply final : public Supply {
 public:
  BlobSupply(const DownloadParts& parts, BlobFetch& blob) : Supply(parts), blob_(blob) {
    if (const auto waiting = consumers.all(&Consumer::awaits_access); !waiting.empty())
      unchecked_ = waiting.front();
  }
  // The blob may not have passed its check.
  ~BlobSupply() override { disk_.revoke_offers(); }

  void configure(node::SessionConfig& config, node::SessionHandlers& handlers) override {
    config.may_read_origin = blob_.has_origin();
    config.schedule.prefers_order = true;
    handlers.on_turn = [this](bool reads) { blob_.on_turn(reads); };
  }

  void begin() override {
    download.session().core().set_manifest_known();
    Bytes encoded = encode_manifest(blob_.manifest());
    auto decoded = decode_manifest(encoded);
    if (download.take_manifest(std::move(decoded), std::move(encoded), false)) reuse();
  }

  // Only a tick notices that a peer has the data, and begins the access check. A program that reads
  // small objects one after another would wait for that each time.
  Duration tick(Time now) override {
    blob_.tick(now, consumers.shortest_timeout(&Consumer::wants_files));
    if (blob_.failure() && needs_restart()) consumers.notify_change();

    if (!unchecked_ || !unchecked_->listed || blob_.reading()) return kProgressInterval;
    return std::clamp(now - unchecked_->since, kQuickTickInterval, kProgressInterval);
  }

  void on_chunk(ChunkIndex chunk) override { blob_.on_chunk(chunk); }

  void set_reading(std::vector<ChunkIndex> chunks, bool only, bool is_sampled) override {
    redirect_spoiled_reads();
    blob_.set_urgent(chunks, only);
    blob_.set_on_demand(is_sampled);
    if (blob_.is_origin_only())
      return download.session().tell(&peer::Session::set_reading, std::vector<ChunkIndex>(), true);
    download.session().tell(&peer::Session::set_reading, chunks, only);
  }

  void check(OnDone done) override {
    blob_.check(disk_.store()->contradicts_shared(), [this, done](const Status& checked) {
      if (disk_.is_closed()) return;
      if (checked) on_checked();
      done(checked);
    });
  }

  void stop(const Status& outcome, std::function<void()> on_closed) override {
    blob_.stop();
    std::function<Status(DownloadStore&)> clean_up;
    if (!outcome && !download.keeps_data())
      clean_up = &DownloadStore::discard;
    else if (blob_.is_mismatch())
      clean_up = [wrong = blob_.mismatch()->chunks](auto& store) { return store.forget(wrong); };
    disk_.close(std::move(clean_up), std::move(on_closed));
  }

  bool needs_restart() const override {
    // The others must not depend on the credentials of a caller who has left.
    if (unchecked_ && !unchecked_->is_active() && unchecked_->awaits_access()) return true;

    // After a failure of the origin, a later request may have a fresh token or another URL.
    const auto brings_origin = [this](const Consumer& each) {
      if (!each.blob || each.blob->origin.url.empty()) return false;
      return !blob_.has_origin() || (is_late(each) && blob_.failure());
    };
    return download.lacks_chunks() && consumers.any(brings_origin);
  }

  bool keeps_data() const override {
    const node::SwarmSession& session = download.session();
    const bool has_fetched = session.core().running() && !session.core().swarm().have().none();
    return blob_.is_resumable() && (has_fetched || !disk_.store()->resumed().none());
  }

  void describe(StallDetector::Observation& seen) const override {
    const auto [awaits_quota, failed_attempt, last_error] = blob_.health();
    if (seen.phase == Phase::kTransfer && blob_.is_checking_access())
      seen.phase = Phase::kAccessCheck;
    seen.received_bytes += blob_.received_bytes();
    seen.reads_origin = blob_.reading();
    seen.last_error = last_error;
    seen.awaits_quota = awaits_quota;
    seen.has_source |= seen.reads_origin && !failed_attempt;
    seen.awaits_origin = blob_.has_origin() && !blob_.failure() && !seen.reads_origin;
    seen.origin_failure = blob_.failure() ? blob_.failure() : failed_attempt;
  }

  void describe(FetchProgress& progress) const override {
    progress.bytes_origin = blob_.origin_bytes();
    progress.bytes_fetched += blob_.sources().peer_bytes;
    progress.bytes_older += blob_.sources().store_bytes;
    progress.bytes_reused += blob_.sources().store_bytes;
    if (progress.bytes_fetched > 0)
      progress.peers_met = std::max<std::size_t>(progress.peers_met, 1);
    progress.sha256 = blob_.digest();
  }

 private:
  bool is_for_cache() const { return download.destination().kind == Destination::Kind::kCache; }

  // Each step sees only the chunks that are still missing:
  //
  //   1. objects that other entries of the cache have, as hard links; for an only copy, the hashes
  //      of those that its target has
  //   2. what Store::open() finds: the target of an update, and an unfinished download
  //   3. during the transfer, in place of the origin: spooled objects, a former target, and other
  //      listings here or at peers; see BlobConfig::places and SiblingSearch
  void reuse() {
    StoreOptions options{.resumes = blob_.is_resumable()};
    options.ids = blob_.ids();
    if (options.resumes) options.proofs = blob_.proofs();
    // In a cache, each edition has an entry of its own.
    if (!is_for_cache()) options.edition = entry.record.blob()->edition;

    const SharingJob none{entry.record.content, disk_.path(), entry.manifest};
    const SharingJob job = is_for_cache() ? linkable_files(none) : held_files(none);
    disk_.share(edit, options.resumes ? job : none, [this, options] {
      if (context.cache) context.cache->remove_damaged(edit);
      download.open_store(options, [this] { read_rest(); });
    });
  }

  SharingJob linkable_files(SharingJob job) const {
    job.ids = blob_.ids();
    if (!job.ids) job.manifest = blob_.claimed();
    if (!job.manifest || job.manifest->layout() != entry.manifest->layout() ||
        job.manifest->entries != entry.manifest->entries || !consumers.any(&Consumer::wants_files))
      return job;

    job.sources = context.evictor->sources_for(entry.record);
    if (entry.has_damaged && entry.proofs && entry.manifest->entries.size() > 1)
      job.sources.insert(job.sources.begin(),
                         damaged_copy(entry, *context.cache->catalog(), job.ids));
    return job;
  }

  // The target is then served as the whole new version. Its command's word is not enough for that,
  // so the hashes are those of the entries that have the same objects, or of source_of_target().
  SharingJob held_files(SharingJob job) const {
    const auto& recipient = download.destination().recipient;
    if (!recipient || !recipient->blob || !recipient->blob->held) return job;

    job.ids = recipient->blob->held;
    job.links = false;
    job.sources = context.evictor->sources_for(entry.record, true);
    if (const auto& files = recipient->blob->held_files) job.sources.push_back(*files);
    return job;
  }

  void read_rest() {
    const auto& shared = disk_.shared();
    const auto io = disk_.connect(
        shared && is_for_cache() ? shared->plan(*entry.manifest, disk_.store()) : nullptr,
        blob_.proofs());
    const auto on_access = [this](const Status& checked) {
      if (checked) return download.steer();
      if (unchecked_ && unchecked_->is_waiting()) download.give_up(*unchecked_, checked.error());
    };
    download.start_transfer(io, disk_.store()->resumed(), assurance(), [&] {
      const auto on_store_failed = [this](const Error& why) { download.end(why); };
      blob_.start(download.session(), *io, shared, {on_store_failed, on_access});
    });
  }

  Assurance assurance() const {
    Assurance known{.digest_of = [proofs = blob_.proofs()](ChunkIndex chunk) {
      const auto proven = proofs->find(chunk);
      return proven ? std::optional(proven->digest) : std::nullopt;
    }};
    if (!blob_.awaits_check()) return known;

    const bool trusts_peers = accepts_claims(context.network.config());
    known.is_trusted = [proofs = blob_.proofs(), trusts_peers](ChunkIndex chunk) {
      return trusts_peers || proofs->find(chunk).value_or(ProvenChunk()).is_own;
    };
    return known;
  }

  // See Reader::Config::read_directly.
  void redirect_spoiled_reads() {
    const auto verdict = [this](ChunkIndex chunk, Time&) -> std::optional<Error> {
      if (!blob_.is_spoiled(chunk) ||
          download.session().core().swarm().next_nowhere(chunk) != chunk)
        return std::nullopt;
      return corrupt_error(Cause::kSourceChanged, "an object has changed since the listing");
    };
    for (const auto& consumer : consumers.all(&Consumer::outlasts_changes))
      if (consumer->reader()) consumer->reader()->review(verdict);
  }

  void on_checked() {
    // The repair of a URL without a digest may bring another file than its readers have seen.
    // The recipient has read nothing: its target gets the new bytes.
    if (entry.proofs && entry.proofs->digests() != blob_.proofs()->digests())
      consumers.fail(
          corrupt_error("the stored copy was corrupt, and the file has since changed on the "
                        "server; run the command again"),
          [recipient = download.destination().recipient.get()](const Consumer& each) {
            return &each != recipient && each.reader() && each.reader()->was_checked();
          });
    if (const std::string warning = blob_.warning(); !warning.empty())
      for (const auto& consumer : consumers.all())
        consumer->warn(entry.record.name + ": " + warning);
    consumers.set_checked();
    // The holder of a replica has no listing.
    if (entry.record.blob()->edition == 0) edit.set_edition(download.session().core().edition());
  }

  BlobFetch& blob_;
  Checkpointer& disk_ = download.disk();
  std::shared_ptr<Consumer> unchecked_;  // whose access check this download finishes; may be null
};

}  // namespace

std::unique_ptr<Supply> blob_supply(const DownloadParts& parts, BlobFetch& blob) {
  return std::make_unique<BlobSupply>(parts, blob);
}

}  // namespace p2p::engine
