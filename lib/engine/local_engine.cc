#include "engine/local_engine.h"

#include <algorithm>
#include <set>
#include <utility>

#include "absl/strings/str_join.h"
#include "content/peer_secret.h"
#include "crypto/digest.h"
#include "engine/access.h"
#include "engine/cache/cache.h"
#include "engine/cache/evictor.h"
#include "engine/cache/folder_pins.h"
#include "engine/cache/lost_targets.h"
#include "engine/cache/scrubber.h"
#include "engine/cache/store_suspects.h"
#include "engine/cache/superseded.h"
#include "engine/network.h"
#include "engine/path_access.h"
#include "engine/seed/seeder.h"
#include "engine/siblings/siblings.h"
#include "engine/transfer_queries.h"
#include "engine/url/on_demand/mounted_listing.h"
#include "engine/url/sync/check_notes.h"
#include "engine/url/sync/saved_listing.h"
#include "engine/url/sync/url_blob.h"
#include "engine/url/sync/url_resolver.h"
#include "net/jobs.h"
#include "net/log.h"
#include "origin/url.h"
#include "storage/files/open_files.h"

namespace p2p::engine {
namespace {

constexpr Duration kTickInterval = std::chrono::seconds(1);
constexpr std::uint64_t kTicksPerTidy = 10;
constexpr std::uint64_t kTicksPerTargetCheck = 30;
// Such a check loads the file list, and a target may be that of many versions.
constexpr std::uint64_t kTicksPerIdleTargetCheck = 600;
// A crash loses at most this much of the cache's clock.
constexpr std::uint64_t kTicksPerClockSave = 600;
constexpr Duration kDrainPoll = std::chrono::milliseconds(20);
constexpr Duration kLeavePoll = std::chrono::milliseconds(1);
// A command waits no longer than this for its good-byes to be sent.
constexpr Duration kShortGoodbye = std::chrono::milliseconds(500);
// For the connection on which a seeder hears that a fetch has finished.
constexpr Duration kResultTimeout = std::chrono::seconds(5);
// A stopping engine waits this long for the disk jobs of its downloads, which may hang.
constexpr Duration kDiskJobsTimeout = std::chrono::seconds(5);

// Nothing tells whether two downloads of an unversioned URL have the same bytes, so each gets an id
// of its own: the second half of its digest is random.
constexpr std::size_t kUrlBytesOfDigest = Sha256::kSize / 2;

bool is_other_version(const EntryRecord& record, const Sha256& digest) {
  return record.is_blob() && record.blob()->digest != digest &&
         std::ranges::equal(record.blob()->digest.view().first(kUrlBytesOfDigest),
                            digest.view().first(kUrlBytesOfDigest));
}

// Removes the URL's other unused downloads. Returns whether one of them is, or was, pinned.
bool remove_other_versions(Contents& contents, const Sha256& digest, bool also_pinned) {
  std::vector<ContentId> others;
  bool has_pinned = false;
  for (const auto& [id, transfer] : contents.all()) {
    const EntryRecord& record = transfer->entry().record;
    if (!is_other_version(record, digest)) continue;
    if (transfer->consumers().any() || transfer->is_replica()) continue;
    if (also_pinned || !record.is_pinned()) others.push_back(id);
    has_pinned |= record.is_pinned();
  }
  for (const ContentId& id : others) contents.remove(id);
  return has_pinned;
}

// Returns whether the new download inherits a pin. The old one stays until the new one is sealed.
bool begin_new_version(Contents& contents, Sha256& digest) {
  std::copy_n(Secret::random().view().begin(), kUrlBytesOfDigest,
              digest.bytes.begin() + kUrlBytesOfDigest);
  return remove_other_versions(contents, digest, false);
}

// Links and URLs may have secrets.
std::string subject_of(const Source& source) {
  if (const auto* const url = std::get_if<UrlSource>(&source)) return display_name(url->url);
  if (const auto* const link = std::get_if<LinkSource>(&source)) return link->content.short_hex();
  return std::get<StoredSource>(source).text;
}

// Null for replicas and mirrors, which have metrics of their own.
std::function<void(const Error&)> failure_report(Context& context, const Consumer& consumer) {
  const Request& request = consumer.request;
  const bool is_held_replica = request.is_replica && request.url() == nullptr;
  if (is_held_replica || consumer.blob) return nullptr;

  return [&context, subject = subject_of(request.source),
          is_expected = consumer.notes.expects_full_store](const Error& why) {
    const bool is_repeated =
        why.cause == Cause::kListingOutdated || (is_expected && is_store_full(with_side(why)));
    if (is_repeated || why.code == ErrorCode::kInterrupted) return;
    ++context.counters.failed;
    net::log_warn("the fetch of ", subject, " failed: ", why.message);
  };
}

ListedContent listed(const ContentReport& report, Access access) {
  const EntryRecord& record = report.record;
  return {.id = record.content.hex(),
          .swarm = swarm_id_of(record.content, record.psk).hex(),
          .name = record.name,
          .source = record.target() != nullptr ? record.target()->path : record.source(),
          .state = std::string(state_name(record.state)),
          .activity = std::string(activity_name(report.activity)),
          .access = std::string(access_name(access)),
          .problem = report.problem,
          .problem_kind = std::string(problem_name(report.problem_kind)),
          .bytes = record.bytes,
          .bytes_verified = report.bytes_verified,
          .bytes_older = report.bytes_older,
          .peers = report.peers,
          .added = record.added,
          .last_used = record.last_used,
          .idle_seconds = report.idle_seconds,
          .bytes_per_second = report.rate,
          .open = access == Access::kLink || access == Access::kPublic,
          .pinned = record.is_pinned(),
          .in_use = report.in_use,
          .replica = report.is_replica,
          .pins = record.pins};
}

// The lost manifest of a seeded path can be made again from the path.
bool needs_rescan(const CacheEntry& entry) {
  return entry.record.is_seeded() && !entry.is_unknown && entry.manifest_or_sample() == nullptr &&
         entry.record.parts().empty();
}

bool has_usable_copy(const Transfer& transfer, const Link& link, bool is_daemon) {
  const CacheEntry& entry = transfer.entry();
  const bool can_serve_link = is_daemon || link.secret || !entry.record.has_link_secret;
  if (entry.record.has_updated_target()) return false;
  return entry.is_complete() && can_serve_link && transfer.step() != Step::kIdle &&
         entry.problem.kind == Problem::Kind::kNone;
}

// `known` may be null. Blocks.
Result<std::shared_ptr<const Manifest>> check_updated(const UpdatedTarget& target,
                                                      std::shared_ptr<const Manifest> known) {
  // An agent in a container may have other files at this path.
  if (target.identity.empty() || identity_of({target.path}) != target.identity)
    return io_error("the agent cannot see it");
  if (!known) {
    P2P_ASSIGN(const Bytes encoded, target.read_manifest());
    if (content_id_of(encoded) != target.link.content)
      return corrupt_error("the command sent the manifest of another content");
    P2P_ASSIGN(Manifest manifest, decode_manifest(encoded));
    known = std::make_shared<const Manifest>(std::move(manifest));
  }
  P2P_TRY(check_readable(*known, target.path));
  return known;
}

// Other hosts that use a link without a secret cannot fetch a copy that is served under one.
bool needs_access_change(const CacheEntry& entry, const Link& link, const Network& network) {
  return !link.secret && entry.is_complete() && access_of(entry.record, network) == Access::kLink;
}

// The owners whose pins a change by `owner` ends or replaces. The agent decides this in one step,
// since commands for images that share a layer may run at the same time.
std::vector<std::string> pins_ended_by(const std::string& owner, const PinChange& change,
                                       const Pins& pins) {
  std::vector<std::string> other_images;
  for (const auto& [other, release] : pins)
    if (other != owner && other.starts_with(kImageOwner)) other_images.push_back(other);

  if (owner.starts_with(kImageOwner)) {
    const bool is_still_needed = change.keeps_operator || !other_images.empty();
    if (!change.pinned && is_still_needed) return {owner};
    return {owner, kOperator, kLegacyOwner};
  }
  if (owner != kOperator) return {owner, kLegacyOwner};
  if (change.pinned) return {owner};

  std::vector<std::string> ended = {owner, kLegacyOwner};
  ended.insert(ended.end(), other_images.begin(), other_images.end());
  return ended;
}

}  // namespace

LocalEngine::LocalEngine(net::Loop& loop, EngineConfig config)
    : config_(std::move(config)),
      network_(std::make_unique<Network>(loop, config_.network)),
      context_(new Context{loop, *network_, config_.origins, config_.is_daemon}),
      contents_(std::make_unique<Contents>(*context_)),
      seeder_(std::make_unique<Seeder>(*context_, *contents_)),
      folder_pins_(
          std::make_unique<FolderPins>(loop, *contents_,
                                       [this](const ContentId& id, const std::string& owner) {
                                         set_pinned(id, {false, owner}, nullptr);
                                       })),
      notes_(std::make_unique<Notes>(*context_, *contents_)),
      siblings_(std::make_unique<Siblings>(*context_, *contents_, *notes_)),
      check_notes_(std::make_unique<CheckNotes>(*context_, *contents_, *notes_)),
      urls_(
          std::make_unique<UrlResolver>(*context_, *contents_, *notes_, config_.uniform_prefixes)),
      tick_timer_(loop, [this] { tick(); }),
      drain_timer_(loop, [this] { drain(); }) {
  context_->stores_changes = config_.stores_changes;
  context_->find_older = std::bind_front(&Contents::older_versions_of, contents_.get());
  context_->siblings = siblings_.get();
  context_->check_notes = check_notes_.get();
  context_->origin_host =
      std::make_shared<OriginHost>(OriginHost{config_.origins, config_.network.origin_connections});
  context_->on_fetcher_gone = lifetime_.guard([this](const auto&... arguments) {
    for (const auto& [seeding, watcher] : fetcher_watchers_) watcher(arguments...);
  });
}

LocalEngine::~LocalEngine() {
  context_->stop.request_stop();
  for (const auto& [id, transfer] : contents_->all()) transfer->edit().flush();
}

Status LocalEngine::start() {
  if (config_.cache) {
    P2P_ASSIGN(Catalog catalog, Catalog::open(*config_.cache));
    context_->cache =
        std::make_shared<Cache>(context_->loop, std::move(catalog), config_.is_daemon);
    evictor_ = std::make_unique<Evictor>(context_->loop, *contents_, *context_->cache,
                                         config_.limits, config_.reclaim);
    context_->evictor = evictor_.get();
    context_->cache->on_indexed = lifetime_.guard(
        [this](const ContentId& id) { contents_->query<void>(id, &Transfer::wake); });
    scrubber_ = std::make_unique<Scrubber>(*context_, *contents_);
    suspects_ = std::make_unique<StoreSuspects>(*context_, *contents_);
    lost_targets_ = std::make_unique<LostTargets>(context_->loop, *context_->cache);
    context_->lost_targets = lost_targets_.get();
  }
  context_->on_sealed = [this](const EntryRecord& record) {
    if (record.is_pinned() && record.is_blob() && record.blob()->kind == BlobKind::kUrl)
      remove_other_versions(*contents_, record.blob()->digest, true);
    if (record.target() != nullptr) on_placed(record.content, record.target()->path, true, {});
    if (record.is_blob() && record.blob()->selection != 0) check_notes_->update_offers();
  };
  P2P_TRY(network_->start(config_.is_daemon));
  network_->on_new_keys([this](const Keyring&) { contents_->on_keys_changed(); });
  // Agents, mounts and seeders. A fetch and a follower report on their trackers themselves.
  if (config_.cache || config_.network.answers_announces)
    network_->node().monitor_trackers(config_.network.trackers, config_.network.cluster_keys);
  if (config_.cache) P2P_TRY(contents_->load());
  if (evictor_) evictor_->start();
  if (evictor_) folder_pins_->check();
  tick_timer_.arm(net::Loop::now() + kTickInterval);
  return {};
}

// ---- requests ----

std::unique_ptr<Handle> LocalEngine::attempt(Request request, AttemptNotes notes, Events events) {
  const auto consumer =
      std::make_shared<Consumer>(context_->loop, std::move(request), std::move(events));
  consumer->notes = std::move(notes);
  if (config_.is_daemon) consumer->report_failure = failure_report(*context_, *consumer);
  std::unique_ptr<Handle> handle = consumer->make_handle();
  resolve(consumer);
  return handle;
}

void LocalEngine::read(Request request, OnReader done) {
  struct Pending {
    OnReader done;
    Consumer* consumer = nullptr;  // alive during its events
  };
  const auto pending = std::make_shared<Pending>(Pending{std::move(done)});
  Events events;
  events.on_open = lifetime_.guard([pending] {
    std::exchange(pending->done, nullptr)(pending->consumer->reader(),
                                          pending->consumer->manifest());
  });
  events.on_failed = lifetime_.guard([pending](const Error& why) {
    if (pending->done) std::exchange(pending->done, nullptr)(why, nullptr);
  });
  request.reads = true;
  const auto consumer =
      std::make_shared<Consumer>(context_->loop, std::move(request), std::move(events));
  pending->consumer = consumer.get();
  resolve(consumer);
}

void LocalEngine::resolve(const std::shared_ptr<Consumer>& consumer) {
  const Request& request = consumer->request;
  if (const Status valid = check_request(request); !valid) return consumer->fail(valid.error());
  if (const UrlSource* const url = request.url()) {
    const auto on_resolved = [this, consumer, served = url->served] {
      if (!consumer->mounts_listing() || !consumer->is_waiting()) return attach(consumer);
      mount_listing(*context_, *consumer, served, std::bind_front(&LocalEngine::resolve, this));
    };
    const auto list = [this, consumer, on_resolved] { urls_->resolve(consumer, on_resolved); };
    // The target may be an only copy that was renamed, whose entry must go first.
    return consumer->wants_only_copy() && request.compares() ? seeder_->check_paths(list) : list();
  }
  const auto* const link = request.link();
  if (link == nullptr) return attach(consumer);
  Transfer* const known = contents_->get(link->content);
  if (known != nullptr && !link->local_copy) known->paths().return_to_path();
  if (known != nullptr && needs_rescan(known->entry())) {
    const EntryRecord& record = known->entry().record;
    return seeder_->seed(
        {{record.source()}, *link, record.trackers, std::nullopt, record.name, record.tree()},
        [this, consumer](const Result<Link>&) { attach(consumer); });
  }
  if (!link->local_copy || !content_of(*consumer)) return attach(consumer);
  if (known != nullptr && has_usable_copy(*known, *link, config_.is_daemon))
    return attach(consumer);
  SeedRequest copy{
      {link->local_copy->path}, *link, request.trackers, std::nullopt, link->local_copy->name};
  copy.tree.cuts_at_files = true;  // the cuts to try first
  copy.is_transient = true;
  copy.manifest = link->local_copy->manifest;
  copy.user = request.user;
  seeder_->seed(copy, [this, consumer](const Result<Link>& seeded) {
    if (!seeded && !context_->cache) return consumer->fail(seeded.error());
    if (!seeded) net::log_warn(seeded.error().message + "; fetching the content from peers");
    attach(consumer);
  });
}

void LocalEngine::attach(const std::shared_ptr<Consumer>& consumer) {
  if (!consumer->is_waiting()) return;
  if (const Status attached = try_attach(consumer); !attached) consumer->fail(attached.error());
}

Result<ContentId> LocalEngine::content_of(const Consumer& consumer) const {
  if (consumer.blob) return blob_id(consumer.blob->digest, consumer.blob->blob_kind());
  const Request& request = consumer.request;
  if (const auto* const stored = std::get_if<StoredSource>(&request.source)) {
    P2P_ASSIGN(const ContentId id, contents_->find(stored->text, request.user));
    P2P_ASSIGN(const Transfer* const transfer, existing(id));
    const CacheEntry& entry = transfer->entry();
    if (entry.record.is_blob() && !entry.is_complete() && transfer->step() == Step::kIdle)
      return usage_error("the agent has only a part of " + entry.record.name +
                         "; fetch it by its URL to resume");
    P2P_TRY(check_request(request, entry.record.is_blob()));
    return id;
  }
  const Link& link = std::get<LinkSource>(request.source);
  const Status usable = check_link(link, *network_);
  if (usable) return link.content;
  return config_.is_daemon ? usable.error() : peer_secret(link, std::nullopt).error();
}

Status LocalEngine::try_attach(const std::shared_ptr<Consumer>& consumer) {
  const Request& request = consumer->request;
  std::optional<BlobSource>& blob = consumer->blob;
  if (blob && !blob->has_version() && !stopping())
    consumer->pins |= begin_new_version(*contents_, blob->digest);
  P2P_CHECK(!request.target || !context_->cache);
  if (stopping()) return context_->stopping_error();
  P2P_ASSIGN(const ContentId id, content_of(*consumer));
  if (blob)
    P2P_TRY(check_blob_size(*blob, consumer->wants_only_copy() ? nullptr : context_->evictor));
  notes_->end_question(id);
  context_->close_tap(id);
  P2P_ASSIGN(Transfer * transfer, contents_->entry_for(id, *consumer));
  consumer->is_authorised = request.link() == nullptr || !network_->config().cluster_keys.empty();
  if (transfer != nullptr && transfer->entry().record.exposure == Exposure::kRestricted &&
      !consumer->may_read(transfer->entry().record))
    return has_other_link();
  if (transfer != nullptr && request.target) {
    if (transfer->consumers().any())
      return exists_error(Cause::kInUse, transfer->entry().title() + " is in use at another path");
    contents_->remove(id);
    transfer = nullptr;
  }
  bool is_added = transfer == nullptr;
  if (is_added) {
    if (evictor_)
      P2P_TRY(evictor_->admit(blob.has_value()));
    else if (contents_->all().size() >= kMaxContents)
      return limit_error("one process can serve at most ", kMaxContents, " contents");
    using Made = Result<std::shared_ptr<Storage>>;
    P2P_ASSIGN(auto storage,
               context_->cache ? Made(context_->cache) : in_place_storage(context_->loop, request));
    transfer = &contents_->add(id, std::move(storage),
                               blob ? StoredBlob{blob->digest, blob->blob_kind()} : EntryKind());
    transfer->edit().set_transient(true);  // until a request stores data in a cache
    if (blob && context_->cache && !consumer->wants_only_copy())
      is_added = !contents_->take_over_files(transfer->edit(), *consumer);
  }

  const auto* const link = request.link();
  const bool will_serve = config_.is_daemon && consumer->demand != Demand::kManifest;
  if (link != nullptr && will_serve && needs_access_change(transfer->entry(), *link, *network_))
    contents_->change_access(*transfer, *link);
  if (request.detach) return detach(*transfer, consumer);

  const auto may_have_old_data = [&] {
    if (!context_->cache) return false;
    return !blob || !config_.is_daemon || context_->cache->is_removing(id);
  };
  transfer->attach(consumer, is_added && !may_have_old_data());
  const bool is_mount = consumer->demand == Demand::kBackground && !consumer->listed;
  if (blob && context_->cache && is_mount) save_listing(*context_->cache, id, blob->listing);
  return {};
}

// A second consumer, without a handle, does the work.
Status LocalEngine::detach(Transfer& transfer, const std::shared_ptr<Consumer>& consumer) {
  Request request = consumer->request;
  EntryRecord record{.detached_parts = transfer.entry().record.detached_parts};
  std::erase(record.detached_parts, request.part);
  record.detached_parts.push_back(request.part);
  if (encode_record(record).size() > kMaxDetachedPatternBytes) {
    if (transfer.entry().record.is_transient && !transfer.consumers().any())
      contents_->remove(transfer.entry().record.content);
    return limit_error("the patterns of detached fetches of one content exceed ",
                       kMaxDetachedPatternBytes, " bytes; pass fewer, or leave out --detach");
  }
  if (consumer->blob) request.source = *consumer->blob;
  request.pin = consumer->pins;
  request.timeout = Duration::zero();
  request.reads = false;
  Events events;
  events.on_failed = [consumer](const Error& why) {
    if (consumer->is_waiting()) return consumer->fail(why);
    if (why.code == ErrorCode::kUsage) net::log_warn("a detached fetch failed: " + why.message);
  };
  consumer->content = transfer.entry().record.content;
  // The new request replaces an equal one, so that a cron job does not pile them up.
  const auto secret_of = [](const Request& each) {
    const auto* const link = each.link();
    return link != nullptr ? link->secret : std::nullopt;
  };
  for (const auto& other : transfer.consumers().all())
    if (other->request.detach && other->request.part == request.part &&
        secret_of(other->request) == secret_of(request))
      other->complete({});
  const auto worker =
      std::make_shared<Consumer>(context_->loop, std::move(request), std::move(events));
  worker->is_authorised = consumer->is_authorised;
  transfer.attach(worker);
  transfer.edit().save([consumer](const Status& saved) {
    saved ? consumer->complete({}) : consumer->fail(saved.error());
  });
  return {};
}

void LocalEngine::serve_updated(UpdatedTarget target, OnDone done) {
  const ContentId id = target.link.content;
  if (const Status usable = check_link(target.link, *network_); !usable)
    return refuse(std::move(done), usable.error());
  const Transfer* const known = contents_->get(id);
  // A user must not get at a restricted content by claiming to have it.
  if (known != nullptr && !known->entry().record.admits(target.user) &&
      network_->config().cluster_keys.empty() && target.link.secret != known->entry().record.psk)
    return refuse(std::move(done), has_other_link());
  if (known != nullptr && !known->accepts_updated_target())
    return context_->cache->change(nullptr, std::move(done));

  const auto serve = [=, this](const Result<std::shared_ptr<const Manifest>>& manifest) -> Status {
    if (stopping()) return context_->stopping_error();
    if (!manifest) {
      net::log_info("not serving ", id.short_hex(), " from ", target.path, ": ",
                    manifest.error().message);
      return manifest.error();
    }

    Transfer* transfer = contents_->get(id);
    if (transfer == nullptr) {
      P2P_TRY(evictor_->admit(false));
      transfer = &contents_->add(id, context_->cache);
      transfer->edit().set_transient(true);
    }
    notes_->end_question(id);
    transfer->serve_updated(target.path, target.link, *manifest, target.user, done);
    return {};
  };
  run_job(
      context_->loop, target.path, net::Loop::Job::kShort,
      std::bind_front(check_updated, target, known != nullptr ? known->entry().manifest : nullptr),
      lifetime_.guard([serve, done](const Result<std::shared_ptr<const Manifest>>& manifest) {
        if (const Status served = serve(manifest); !served) done(served);
      }));
}

void LocalEngine::on_placed(const ContentId& id, const std::string& path, bool replaces,
                            const Requester& user) {
  if (!stopping()) engine::on_placed(*contents_, id, path, replaces, user);
}

// ---- the cache ----

bool LocalEngine::is_visible(const ContentId& id, const Requester& user) const {
  return contents_->is_visible(id, user);
}

void LocalEngine::admit(const std::vector<ContentId>& ids, const Requester& user) {
  for (const ContentId& id : ids)
    if (Transfer* const transfer = contents_->get(id)) {
      transfer->edit().add_user(user);
      transfer->edit().flush();
    }
}

Result<Transfer*> LocalEngine::existing(const ContentId& id) const {
  Transfer* const transfer = contents_->get(id);
  if (transfer == nullptr)
    return usage_error(Cause::kNotFound, "the agent no longer has content " + id.hex());
  if (transfer->entry().is_unknown)
    return transfer->entry().is_unreadable
               ? io_error(transfer->entry().problem.text)
               : malformed_error(transfer->entry().problem.text +
                                 "; fetch the content again by its link");
  return transfer;
}

void LocalEngine::refuse(OnDone done, Error why) {
  if (!done) return;
  context_->loop.post(
      lifetime_.guard([done = std::move(done), why = std::move(why)] { done(why); }));
}

std::vector<ContentReport> LocalEngine::report() const {
  const std::set<ContentId> borrowed = evictor_ ? evictor_->borrowed() : std::set<ContentId>();
  std::vector<ContentReport> reports;
  for (const auto& [id, transfer] : contents_->all())
    reports.emplace_back(report_of(*context_, *transfer)).in_use |= borrowed.contains(id);
  return reports;
}

LocalEngine::Totals LocalEngine::totals() const {
  Totals totals{contents_->all().size()};
  for (const auto& [id, transfer] : contents_->all()) {
    totals.complete +=
        transfer->entry().is_complete() && transfer->entry().problem.kind == Problem::Kind::kNone;
    totals.fetching += activity_of(*transfer) == Activity::kFetching;
  }
  return totals;
}

bool LocalEngine::stopping() const { return context_->is_stopping(); }

Result<ContentId> LocalEngine::find(const std::string& text, const Requester& user) const {
  return contents_->find(text, user);
}

Result<std::vector<ContentId>> LocalEngine::find_all(const std::string& text,
                                                     const Requester& user) const {
  return contents_->find_all(text, user);
}

std::uint64_t LocalEngine::stored_bytes() const { return contents_->stored_bytes(); }

const Counters& LocalEngine::counters() const { return context_->counters; }

Step LocalEngine::step(const ContentId& id) const {
  return contents_->query<Step>(id, &Transfer::step);
}

Cache& LocalEngine::cache() const { return *context_->cache; }

StoreSuspects& LocalEngine::suspects() { return *suspects_; }

const CacheLimits& LocalEngine::limits() const { return evictor_->limits(); }

StoreSpace LocalEngine::space() const { return evictor_->space(); }

std::uint64_t LocalEngine::disk_bytes() const { return evictor_->disk_bytes(); }

void LocalEngine::make_space_for_copy(std::uint64_t device, std::uint64_t bytes,
                                      std::function<void(bool)> done) {
  evictor_->measure(bytes, [=, this] { done(evictor_->make_space_for_copy(device, bytes)); });
}

net::Loop& LocalEngine::loop() const { return context_->loop; }

std::shared_ptr<std::atomic<unsigned>> LocalEngine::forwarded_files() const {
  return context_->origin_host->forwarded;
}

std::optional<ContentReport> LocalEngine::report(const ContentId& id) const {
  return contents_->query<std::optional<ContentReport>>(
      id, std::bind_front(report_of, std::cref(*context_)));
}

std::optional<FetchSample> LocalEngine::sample(const ContentId& id) const {
  return contents_->query<std::optional<FetchSample>>(id, sample_of);
}

bool LocalEngine::is_writing(const ContentId& id) const {
  const auto* const download = contents_->query<const Download*>(id, &Transfer::last_download);
  return download != nullptr && download->sample().is_writing;
}

void LocalEngine::check_files(const ContentId& id) {
  contents_->query<void>(id, &Transfer::check_files);
}

bool LocalEngine::is_needed_by_peers() const {
  return std::ranges::any_of(
      contents_->all(), [](const auto& each) { return engine::is_needed_by_peers(*each.second); });
}

void LocalEngine::list(std::optional<std::vector<ContentId>> pinned_and, OnListed done,
                       const Requester& user) {
  if (pinned_and) std::sort(pinned_and->begin(), pinned_and->end());
  const auto is_named = [ids = pinned_and.value_or(std::vector<ContentId>())](const ContentId& id) {
    return std::binary_search(ids.begin(), ids.end(), id);
  };
  const auto is_selected = [is_named, wants_all = !pinned_and](const EntryRecord& record) {
    return wants_all || record.is_pinned() || is_named(record.content);
  };
  const auto make_rows = [this, user, is_named, is_selected, done = std::move(done)] {
    const std::set<ContentId> borrowed = evictor_ ? evictor_->borrowed() : std::set<ContentId>();
    std::vector<ListedContent> rows;
    for (const auto& [id, transfer] : contents_->all()) {
      if (!is_selected(transfer->entry().record)) continue;
      if (!is_visible(id, user) && !(is_named(id) && find(id.hex(), user))) continue;

      ContentReport each = report_of(*context_, *transfer);
      each.in_use |= borrowed.contains(id);
      rows.push_back(listed(each, contents_->entry(id)->is_unknown
                                      ? Access::kNone
                                      : access_of(each.record, *network_)));
      rows.back().owners = owners(id);
    }
    done(std::move(rows));
  };
  seeder_->check_paths(make_rows, is_selected);
}

// Reports the first error, after all contents of that name are changed.
void LocalEngine::change_all(const std::string& content, const Requester& user, OnChanged done,
                             const std::function<void(const ContentId&, OnDone)>& change) {
  const auto ids = find_all(content, user);
  if (!ids) return refuse([done](const Status& why) { done(why.error()); }, ids.error());
  struct Outcome {
    std::size_t left;
    Result<Changed> result;
  };
  const auto outcome =
      std::make_shared<Outcome>(Outcome{ids->size(), Changed{ids->front().hex(), ""}});
  for (const ContentId& id : *ids)
    if (const CacheEntry& each = *contents_->entry(id); each.record.is_pinned() && !each.is_unknown)
      outcome->result->pinned_title = each.title();
  const OnDone on_one = lifetime_.guard([outcome, done = std::move(done)](const Status& changed) {
    if (!changed && outcome->result) outcome->result = changed.error();
    if (--outcome->left == 0) done(outcome->result);
  });
  std::set<std::string> all_owners;
  for (const ContentId& id : *ids) {
    const std::vector<std::string> before = owners(id);
    change(id, on_one);
    for (const std::string& owner : contents_->entry(id) != nullptr ? owners(id) : before)
      all_owners.insert(owner);
  }
  outcome->result->owners.assign(all_owners.begin(), all_owners.end());
}

void LocalEngine::set_pinned(const std::string& content, const PinChange& change, OnChanged done,
                             const Requester& user) {
  // The entries with the unchanged objects may have been evicted.
  const std::string url = origin::without_sas(content);
  if (change.pinned && context_->stores_changes && find_all(url + kChangedFiles, user))
    return refuse([done](const Status& why) { done(why.error()); },
                  usage_error("the store has only the changes of some updates of ", url, "; ",
                              kHowToStoreWhole));

  change_all(content, user, std::move(done),
             [&](const ContentId& id, OnDone then) { set_pinned(id, change, std::move(then)); });
}

void LocalEngine::remove(const std::string& content, OnChanged done, const Requester& user) {
  // A URL may name several versions, and a refused command must remove none of them.
  for (const ContentId& id : find_all(content, user).value_or({}))
    if (const Status allowed = check_removable(id); !allowed)
      return refuse([done](const Status& why) { done(why.error()); }, allowed.error());
  change_all(content, user, std::move(done),
             [&](const ContentId& id, OnDone then) { remove(id, std::move(then)); });
}

Result<Link> LocalEngine::link_of(const ContentId& id) const {
  P2P_ASSIGN(const Transfer* const transfer, existing(id));
  const EntryRecord& record = transfer->entry().record;
  if (!record.is_blob()) return network_->link_of(record);
  return usage_error(record.name +
                     " has no link: it was read from a registry or a web server, "
                     "and other hosts fetch it by its original name or URL");
}

void LocalEngine::set_pinned(const ContentId& id, const PinChange& change, OnDone done) {
  const auto transfer = existing(id);
  if (!transfer) return refuse(std::move(done), transfer.error());
  const CacheEntry& entry = (*transfer)->entry();
  if (change.pinned && entry.record.target() != nullptr)
    return refuse(std::move(done), usage_error("the store has no copy of ", entry.title(),
                                               " to pin; fetch it with --store-only --pin"));
  const std::string owner = change.owner.empty() ? kOperator : change.owner;
  EntryEditor& edit = (*transfer)->edit();
  std::size_t bytes = owner.size();
  for (const auto& [other, release] : edit.entry().record.pins)
    bytes += other == owner ? 0 : other.size();
  if (change.pinned && bytes > kMaxPinBytes)
    return refuse(std::move(done),
                  limit_error("the owners' names of one content exceed ", kMaxPinBytes, " bytes"));
  Pins before;
  for (const std::string& ended : pins_ended_by(owner, change, edit.entry().record.pins))
    before.insert(edit.unpin(ended));
  const bool adds_operator = change.pinned && owner.starts_with(kImageOwner);
  if (adds_operator) edit.pin(kOperator, 0);
  if (change.pinned) {
    edit.set_pin_volume(owner, "");
    edit.pin(owner, change.release);
    edit.set_superseded(false);
    folder_pins_->check(id, owner);
    on_pinned(*contents_, owner, change.release);
  } else if (before.contains(owner)) {
    on_unpinned(**transfer, owner, before.at(owner));
  }
  edit.save(lifetime_.guard(
      [this, id, owner, adds_operator, before, done = std::move(done)](const Status& saved) {
        if (Transfer* const same = contents_->get(id); same != nullptr && !saved) {
          same->edit().unpin(owner);
          if (adds_operator) same->edit().unpin(kOperator);
          for (const auto& [earlier, release] : before) same->edit().pin(earlier, release);
        }
        if (done) done(saved);
      }));
}

std::shared_ptr<void> LocalEngine::keep(const ContentId& id, const std::string& owner) {
  const auto release = [this, id, kept = context_->replicas.emplace(id, owner)](void*) {
    const bool was_of_release = is_owned_by_release(kept->second);
    context_->replicas.erase(kept);
    // A blob's idle time starts now, since its replica may have had no handle.
    Transfer* const transfer = stopping() ? nullptr : contents_->get(id);
    if (transfer == nullptr || transfer->is_replica()) return;
    if (transfer->entry().record.is_blob()) transfer->edit().touch(context_->store_time());
    was_of_release ? transfer->supersede() : transfer->wake();
  };
  return {this, release};
}

void LocalEngine::watch_replicas(std::function<void(const ContentId&)> watcher) {
  context_->on_replica_changed = std::move(watcher);
}

std::vector<std::string> LocalEngine::owners(const ContentId& id) const {
  std::vector<std::string> all;
  if (const CacheEntry* const entry = contents_->entry(id)) all = owners_of(entry->record);
  std::set<std::string> replicas;
  for (auto [each, end] = context_->replicas.equal_range(id); each != end; ++each)
    replicas.insert("replica for " + each->second);
  all.insert(all.end(), replicas.begin(), replicas.end());
  return all;
}

std::vector<std::string> LocalEngine::purge(const ContentId& id) {
  Transfer* const transfer = contents_->get(id);
  if (transfer == nullptr) return {};
  const EntryRecord& record = transfer->entry().record;
  std::vector<std::string> keepers = owners(id);
  if (transfer->is_replica() || record.is_seeded() || !record.spare_paths.empty()) return keepers;
  if (transfer->consumers().any()) keepers.emplace_back("a running read, fetch or mount");
  if (keepers.empty()) {
    net::log_info("purging " + transfer->entry().title() + " from the store");
    contents_->remove(id);
  } else if (!record.is_transient) {
    net::log_warn(transfer->entry().title(), " is purged, but stays for now for ",
                  absl::StrJoin(keepers, "; "));
    transfer->edit().set_transient(true);
    transfer->edit().save();
  }
  return keepers;
}

Status LocalEngine::check_removable(const ContentId& id) const {
  Transfer* const transfer = contents_->get(id);
  if (transfer == nullptr) return existing(id).error();
  const auto uses_data = [](const Consumer& each) {
    return each.is_complete() ||
           (each.reader() && (each.demand != Demand::kNow || each.reader()->was_read()));
  };
  if (report_of(*context_, *transfer).is_replica)
    return usage_error(Cause::kInUse, "this host keeps ", transfer->entry().title(),
                       " as a replica (owners: ", absl::StrJoin(owners(id), "; "),
                       "). To move it to another host, lower --replica-space or run `p2p drain`. "
                       "To delete it on all hosts, find its request in `p2p replicas`, and "
                       "withdraw it with `p2p replicate ID --copies 0 --purge`");
  if (!transfer->consumers().any(uses_data)) return {};
  return usage_error(Cause::kInUse, transfer->entry().record.name +
                                        " is in use by a read, a copy, a mount or a follower; "
                                        "run the command again when that has finished");
}

void LocalEngine::remove(const ContentId& id, OnDone done) {
  if (const Status allowed = check_removable(id); !allowed)
    return refuse(std::move(done), allowed.error());
  contents_->remove(id, std::move(done));
}

void LocalEngine::remove_unused(std::function<void(std::uint64_t)> done, const Requester& user) {
  folder_pins_->check([this, user, done = std::move(done)] {
    const std::uint64_t before = contents_->stored_bytes();
    evictor_->evict_unused(user);
    context_->cache->change(nullptr, [done, bytes = before - contents_->stored_bytes()](
                                         const Status&) { done(bytes); });
  });
}

void LocalEngine::set_limits(const CacheLimits& limits) {
  evictor_->set_limits(limits);
  tidy();
}

void LocalEngine::mark_used(const std::vector<ContentId>& ids) {
  if (!stopping()) evictor_->mark_used(ids);
}

void LocalEngine::set_running(const std::vector<ContentId>& ids, bool has_pressure) {
  if (!stopping()) evictor_->set_running(ids, has_pressure);
}

void LocalEngine::tick() {
  ++ticks_;
  network_->tick();
  seeder_->tick();
  for (const auto& [id, transfer] : contents_->awake()) transfer->tick();
  // An open file would keep its disk from being unmounted. Closing it may wait for that disk.
  if (config_.is_daemon)
    for (auto& [mount, close] : OpenFiles::take_idle())
      context_->loop.work(mount, net::Loop::Job::kShort, std::move(close), [] {});
  if (evictor_) evictor_->tick();
  siblings_->tick();
  check_notes_->update_offers();
  if (suspects_) suspects_->tick();
  if (scrubber_) scrubber_->tick(limits().scrub_seconds);
  if (evictor_ && ticks_ % kTicksPerTidy == 0) tidy();
  if (evictor_ && ticks_ % kTicksPerClockSave == 0) context_->cache->save_clock();
  tick_timer_.arm(net::Loop::now() + kTickInterval);
}

void LocalEngine::tidy() {
  evictor_->enforce_limits();
  std::vector<ContentId> unreadable;
  for (const auto& [id, transfer] : contents_->awake()) {
    if (transfer->entry().is_unreadable) unreadable.push_back(id);
    const bool is_costly = transfer->entry().unloaded || transfer->entry().has_damaged_target();
    const std::uint64_t period = is_costly ? kTicksPerIdleTargetCheck : kTicksPerTargetCheck;
    if (transfer->entry().record.target() != nullptr && ticks_ % period == 0)
      transfer->check_files();
  }
  for (const ContentId& id : unreadable) static_cast<void>(contents_->reread(id));
  contents_->flush();
  seeder_->check_paths(nullptr);
  folder_pins_->check();
}

// ---- stopping ----

void LocalEngine::stop(Duration drain, std::function<void()> done) {
  on_stopped_ = std::move(done);
  drain_by_ = net::Loop::now() + drain;
  if (context_->stop.request_stop())
    for (const auto& [id, transfer] : contents_->all()) transfer->stop();
  context_->loop.post(lifetime_.guard([this] { this->drain(); }));
}

void LocalEngine::drain() {
  const Time now = net::Loop::now();
  node::Node& node = network_->node();
  if (left_at_ == kNever) {
    if (now < drain_by_ && is_needed_by_peers()) return drain_timer_.arm(now + kDrainPoll);
    if (now < drain_by_ + kResultTimeout && node.has_pending_results())
      return drain_timer_.arm(now + kDrainPoll);
    left_at_ = now;
    tick_timer_.arm(kNever);
    node.stop();
  }
  const Duration waited = now - left_at_;
  const bool has_left = network_->config().answers_announces
                            ? node.quiet() || waited >= node::kGoodbye
                            : node.has_said_all() || waited >= kShortGoodbye;
  const bool has_disk_jobs =
      network_->has_disk_jobs() || std::ranges::any_of(contents_->awake(), [](const auto& each) {
        return each.second->step() == Step::kFetching;
      });
  if (!has_left || (has_disk_jobs && waited < kDiskJobsTimeout))
    return drain_timer_.arm(now + kLeavePoll);
  if (on_stopped_) std::exchange(on_stopped_, nullptr)();
}

}  // namespace p2p::engine
