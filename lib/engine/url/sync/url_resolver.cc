#include "engine/url/sync/url_resolver.h"

#include <utility>

#include "absl/strings/str_join.h"
#include "content/unmatched_patterns.h"
#include "engine/access.h"
#include "engine/large_content.h"
#include "engine/network.h"
#include "engine/url/on_demand/listed_object.h"
#include "engine/url/sync/access_check.h"
#include "engine/url/sync/direct_reads.h"
#include "engine/url/sync/saved_listing.h"
#include "engine/url/sync/stored_trees.h"
#include "engine/url/sync/target_comparison.h"
#include "engine/url/sync/url_blob.h"
#include "engine/url/sync/url_lookup.h"
#include "net/log.h"
#include "storage/records/url_copy.h"
#include "storage/update/deletion_rule.h"

namespace p2p::engine {
namespace {

constexpr Duration kWaitReportInterval = std::chrono::seconds(1);
constexpr Duration kNextAttemptTime = std::chrono::minutes(1);

std::uint64_t selection_of(const UrlSource& source, const PartPatterns& part) {
  const std::string text =
      absl::StrCat(display_name(source.url), "\n", source.caller ? source.caller->endpoint : "",
                   "\n", absl::StrJoin(part.only, "\n"), "\n\n", absl::StrJoin(part.except, "\n"));
  return get_u64(chunk_digest(bytes_of(text)).bytes.data()) | 1;
}

// An update that needs no data may still delete files, and create empty ones.
Result<FetchProgress> update_without_data(const std::shared_ptr<const Manifest>& manifest,
                                          const ContentId& id,
                                          const std::optional<Target>& target) {
  FetchProgress done{manifest->name, manifest->root == Manifest::Root::kFolder};
  done.bytes_verified = done.bytes_reused = done.bytes_total = manifest->layout().total_bytes;
  if (!target) return done;
  done.path = intended_place(target->output, *manifest);
  P2P_ASSIGN(const auto store, open_target(*target, manifest, id, {}));
  P2P_TRY(store->commit());
  done.updated = store->updated();
  return done;
}

void warn_of_hidden_data(Consumer& consumer, const origin::Listing& listing) {
  const auto hides_data = [](const origin::Object& each) {
    return each.path.ends_with('/') && each.bytes() > 0;
  };
  if (const auto count = std::ranges::count_if(listing.objects, hides_data); count > 0)
    consumer.warn(absl::StrCat("a key that ends in '/' becomes a folder, so its data is skipped: ",
                               std::ranges::find_if(listing.objects, hides_data)->path,
                               count > 1 ? absl::StrCat(" and ", count - 1, " more") : ""));
}

bool has_only_markers(const origin::Listing& listing) {
  return listing.bucket && std::ranges::all_of(listing.objects, [](const origin::Object& each) {
           return each.path.ends_with('/') || is_emr_marker(each.path);
         });
}

// The other ids become empty, and no file matches those.
FileIds ids_where(const FileIds& ids, const std::function<bool(ChunkIndex)>& is_kept) {
  const auto kept = std::make_shared<std::vector<FileId>>(ids->size());
  for (ChunkIndex i = 0; i < ids->size(); ++i)
    if (is_kept(i)) (*kept)[i] = (*ids)[i];
  return kept;
}

}  // namespace

// Takes one attempt through its phases.
class UrlResolver::Resolution {
 public:
  Resolution(UrlResolver& resolver, std::shared_ptr<Consumer> consumer, std::function<void()> done)
      : resolver_(resolver),
        context_(resolver.context_),
        consumer_(std::move(consumer)),
        scope_(context_, resolver.contents_, resolver.threads_, *consumer_),
        done_(std::move(done)) {}
  ~Resolution() {
    if (done_) consumer_->on_close = nullptr;
  }

  void start() {
    consumer_->on_close = [this] { scope_.stop(); };
    if (consumer_->listed)
      return identify(std::make_shared<origin::Listing>(consumer_->listed->listing),
                      &Resolution::on_listed_object);

    report_timer_.arm(net::Loop::now() + kWaitReportInterval);
    if (consumer_->notes.is_retry) resume_attempts();

    lookup_.emplace(scope_, resolver_.notes_, resolver_.allowed_, !attempts_->is_first(),
                    [this](UrlLookup::Outcome outcome) {
                      if (const auto* const why = std::get_if<Error>(&outcome)) return end(*why);
                      if (const auto* const blob = std::get_if<BlobSource>(&outcome))
                        return end(*blob);
                      on_listed(std::get<UrlListing>(std::move(outcome)));
                    });
    lookup_->start();
  }

 private:
  // ---- attempts ----

  void resume_attempts() {
    const auto earlier = resolver_.outdated_.find(key_);
    if (earlier == resolver_.outdated_.end()) return;
    *attempts_ = earlier->second;
    consumer_->earlier = attempts_->progress;

    // A command repeats its request if the store lacks space, which must not reset the counts.
    earlier->second.forget_spool();
    if (consumer_->notes.retry_key == 0) resolver_.outdated_.erase(earlier);
  }

  void expect_changes() {
    consumer_->on_source_changed = resolver_.lifetime_.guard(
        [&resolver = resolver_, &consumer = *consumer_, key = key_, own = attempts_](Error& why) {
          if (!own->on_failed(why)) return;
          SyncAttempts& next = resolver.outdated_[key] = *own;
          next.progress = consumer.earlier;
          next.content = consumer.content;
          resolver.outdated_timer_.arm(net::Loop::now() + kNextAttemptTime);

          if (key.second != 0)
            why.cause = Cause::kListingOutdated;
          else
            next.forget_caller();
        });
  }

  // ---- listing and changes ----

  void on_listed(UrlListing found) {
    if (source_.compare) unmatched_ = std::exchange(found.unmatched.except, {});
    for (const std::string& warning : UnmatchedPatterns(found.unmatched).warnings(source_.url))
      consumer_->warn(warning);

    const auto listing = std::make_shared<origin::Listing>(std::move(found.listing));
    if (!attempts_->is_first()) return spool_changes(listing);
    if (consumer_->notes.mounted && (is_mount() || consumer_->mounts_listing()) && context_.cache)
      return restore_listing(listing);
    warn_of_hidden_data(*consumer_, *listing);
    identify(listing, &Resolution::on_whole_blob);
  }

  // The new listing only shows that the caller may still list the prefix.
  void restore_listing(const std::shared_ptr<origin::Listing>& listing) {
    scope_.run([catalog = context_.cache->catalog(), id = *consumer_->notes.mounted,
                listing] { return load_listing(*catalog, id, *listing); },
               [this, listing](const Status& loaded) {
                 if (!loaded) net::log_warn(loaded.error().message);
                 identify(listing, &Resolution::on_whole_blob);
               });
  }

  void spool_changes(const std::shared_ptr<origin::Listing>& listing) {
    origin::ListOptions list_options = scope_.options();
    list_options.checks_access = false;
    const auto list_again = [list_options, client = context_.origins, source = source_,
                             part = request_.part]() -> Result<origin::Listing> {
      P2P_ASSIGN(UrlListing found, list_url(*client, source, part, list_options));
      return std::move(found.listing);
    };
    const SpoolOptions options{scope_.spool_folder(), scope_.connections(), scope_.throttle(),
                               scope_.options().stop, scope_.options().timeout};

    activity_ = "reading the changed objects of ";
    scope_.run(
        [=, client = context_.origins, attempts = attempts_] {
          return attempts->prepare(*client, *listing, list_again, options);
        },
        [this, listing](const Result<std::string>& warning) {
          if (!warning) return end(warning.error());
          if (!warning->empty()) consumer_->warn(*warning);
          identify(listing, &Resolution::on_whole_blob);
        });
  }

  // ---- identity ----

  void identify(const std::shared_ptr<origin::Listing>& listing,
                void (Resolution::*then)(BlobSource)) {
    if (!source_.compare && has_only_markers(*listing))
      return end(usage_error(Cause::kNotFound, "there are no objects under the prefix"));
    scope_.run([source = source_, listing] { return blob_of(source, std::move(*listing)); },
               [this, then](Result<BlobSource> blob) {
                 blob ? (this->*then)(*std::move(blob)) : end(blob);
               });
  }

  void on_whole_blob(BlobSource blob) {
    if (consumer_->mounts_listing()) return on_mounted_listing(std::move(blob));
    if (blob.listing->bucket) {
      if (blob.listing->checksums) blob.listing->checksums->choose_probes(blob.listing->objects);
      attempts_->on_listed(blob.listing);
      expect_changes();
    }

    const std::string why_alone = choose_entry(blob);
    if (blob.is_alone && request_.is_replica)
      return end(usage_error(blob.name, " cannot be shared with other hosts: ", why_alone));
    if (blob.is_alone && scope_.can_find_peers())
      net::log_info(blob.name, " is not shared with peers: ", why_alone);
    source_.compare ? compare(blob) : check_access(std::move(blob));
  }

  // Its id must not depend on the store, since the mount compares it after a restart.
  void on_mounted_listing(BlobSource blob) {
    if (!blob.has_version())
      return end(usage_error("--on-demand needs a version of each object, but the listing of ",
                             blob.name, " lacks ETags; mount it without that flag"));
    if (const std::string why = why_not_shared(blob, context_.network.config());
        !why.empty() && scope_.can_find_peers())
      net::log_info(blob.name, " is not shared with peers: ", why);

    date_blob(blob);
    end(blob);
  }

  void on_listed_object(BlobSource blob) {
    choose_entry(blob);
    check_access(std::move(blob));
  }

  void on_narrowed_blob(BlobSource blob) {
    blob.name += kChangedFiles;
    attempts_->on_narrowed(blob.listing);
    choose_entry(blob);
    check_access(std::move(blob));
  }

  // Gives the blob its final id. Returns the reason if it is not shared.
  std::string choose_entry(BlobSource& blob) {
    // The run after a failure may leave out the object that has caused it.
    if (blob.folder) blob.selection = selection_of(source_, {request_.part.only, {}});
    blob.spooled = {attempts_, &attempts_->spooled()};

    BlobSource dated = blob;
    std::string why_alone = apply_trust(blob);
    if (const Transfer* const same = stored(blob);
        same != nullptr && is_other_edition(same->entry().record, blob)) {
      date_blob(dated);
      why_alone = apply_trust(blob = std::move(dated));
    }

    // A download stores the tree when it is complete.
    if (context_.cache && is_complete(blob))
      store_tree(*context_.cache, stored(blob)->entry().record.content, *blob.listing);
    return why_alone;
  }

  std::string apply_trust(BlobSource& blob) {
    const NetworkConfig& network = context_.network.config();
    std::string why = why_not_shared(blob, network);
    const ContentId id = blob_id(blob.digest, blob.blob_kind());
    if (Transfer* const stored = resolver_.contents_.get(id);
        why.empty() && stored != nullptr && is_tainted(stored->entry().record, network)) {
      if (stored->entry().record.is_pinned() || stored->consumers().any())
        why = absl::StrCat(
            "a copy from before the cluster had a key is pinned or in use. Remove it with `p2p rm ",
            id.short_hex(), "`");
      else
        resolver_.contents_.remove(id);
    }

    if (!why.empty()) isolate(blob);
    return why;
  }

  const Transfer* stored(const BlobSource& blob) const {
    return resolver_.contents_.get(blob_id(blob.digest, blob.blob_kind()));
  }
  bool is_complete(const BlobSource& blob) const {
    const Transfer* const same = stored(blob);
    return same != nullptr && same->entry().is_complete() && !same->entry().has_damaged_target();
  }

  // ---- comparison ----

  void compare(const BlobSource& blob) {
    ObjectList objects{manifest_of(blob), blob.ids, unmatched_};
    if (const auto& damaged = attempts_->damaged(); !damaged.empty())
      objects.ids = ids_where(
          blob.ids, [&](ChunkIndex i) { return !damaged.contains(blob.listing->objects[i].path); });

    activity_ = "comparing the target with ";
    // The advice about an unreadable target waits for a download, which may not be needed.
    const auto& offer = consumer_->notes.offer;
    const bool is_offered = offer && can_read_at(*offer, *objects.manifest) &&
                            consumer_->offers_target_for(*objects.manifest, blob.is_closed);
    role_ = consumer_->wants_only_copy() ? TargetRole::kOnlyCopy
            : is_offered                 ? TargetRole::kOffered
                                         : TargetRole::kCopy;
    compare_target(scope_, blob, std::move(objects), role_, !blob.is_alone && !is_complete(blob),
                   [this, blob](const Result<Comparison>& found) {
                     if (!found) return end(found.error());
                     found->damaged.empty() ? on_compared(blob, *found)
                                            : on_damaged(blob, found->damaged);
                   });
  }

  // The command compares once in each attempt, so the repair takes another.
  void on_damaged(const BlobSource& blob, const std::vector<ChunkIndex>& objects) {
    for (const ChunkIndex i : objects) {
      const std::string& path = blob.listing->objects[i].path;
      attempts_->on_damaged(path);
      consumer_->warn("the copy of " + blob.name + path + " fails its checksum");
    }
    end(corrupt_error(Cause::kSourceChanged,
                      "the target has damaged files; update again to repair them"));
  }

  void on_compared(BlobSource blob, const Comparison& found) {
    may_delete_first_ = found.may_delete_first;
    // Otherwise the download decides, by the size of what it fetches.
    const bool becomes_whole = found.is_cached && !found.held.none() && !is_complete(blob);
    if (role_ == TargetRole::kOffered && becomes_whole) consumer_->make_only_copy();
    if (found.is_unchecked && consumer_->wants_only_copy())
      consumer_->warn(
          "the agent does not serve the target's existing files, since it cannot read one or "
          "confirm its checksum; --rehash --no-agent compares them with the origin");
    if (consumer_->wants_only_copy() && !found.held.none()) {
      blob.held = ids_where(blob.ids, [&](ChunkIndex i) { return found.held.test(i); });
      blob.held_files = found.held_files;
    }

    // A whole version is worth its hard links, since new hosts can then get it from this one. But
    // an only copy that is this version already need not be read to update itself.
    const bool stays_whole = is_complete(blob)
                                 ? stored(blob)->entry().record.in_store() || found.held.none()
                                 : found.is_cached;
    if (stays_whole) return check_access(std::move(blob), found.held);
    if (request_.pin) return check_access(std::move(blob));
    consumer_->lenders = found.lenders;
    narrow(blob, found.held);
  }

  void narrow(const BlobSource& blob, const Bitfield& held) {
    const auto lacking = std::make_shared<origin::Listing>(*blob.listing);
    // A stored entry keeps its listing, which must not have the capacity of the whole.
    lacking->objects = std::vector<origin::Object>();
    for (ChunkIndex i = held.next_clear(0); i < held.size(); i = held.next_clear(i + 1))
      lacking->objects.push_back(blob.listing->objects[i]);
    if (std::ranges::any_of(lacking->objects, &origin::Object::bytes))
      return identify(lacking, &Resolution::on_narrowed_blob);

    const auto manifest = manifest_of(blob);
    consumer_->content = blob_id(blob.digest, blob.blob_kind());
    scope_.run(std::bind_front(update_without_data, manifest, consumer_->content, request_.target),
               [this, blob, manifest](const Result<FetchProgress>& done) {
                 if (!done) return end(done.error());
                 consumer_->open({}, manifest, [] {});
                 consumer_->report(*done);
                 consumer_->complete(done->path);
                 end(blob);
               });
  }

  // ---- access ----

  bool is_mount() const { return request_.demand == Demand::kBackground && !consumer_->listed; }

  bool comes_from_origin(const BlobSource& blob) const {
    return (blob.is_alone || !scope_.can_find_peers()) && stored(blob) == nullptr;
  }

  // No data of another caller or a peer can reach this request.
  bool is_private_download(const BlobSource& blob) const {
    if (context_.is_daemon || consumer_->listed) return false;
    const bool has_earlier_mounts =
        context_.cache && blob.listing->bucket && !resolver_.contents_.all().empty();
    return !has_earlier_mounts && comes_from_origin(blob);
  }

  // Whether the download will use this caller's credentials, and a late refusal does no harm.
  bool may_leave_to_download(const BlobSource& blob) const {
    if (may_delete_first_) return false;
    if (is_private_download(blob)) return true;
    // Other requests may pass on bytes as they arrive.
    const bool waits_for_end =
        consumer_->listed ? consumer_->listed->is_checked_first : consumer_->notes.retry_key != 0;
    if (!waits_for_end) return false;

    const Transfer* const same = stored(blob);
    return same == nullptr || (same->step() == Step::kIdle && !same->entry().is_complete() &&
                               !same->entry().is_unknown);
  }

  // `held` has the objects that the target has already, or size 0.
  void check_access(BlobSource blob, const Bitfield& held = {}) {
    // The server would send the file to each host that keeps its response open.
    if (!comes_from_origin(blob) && blob.listing->started) blob.listing->started->take();
    if (is_mount() && blob.folder && !blob.awaits_check)
      blob.read_directly = direct_reads(context_.origins, blob.listing);

    if (blob.listing->has_access_by_object && request_.demand != Demand::kManifest)
      blob.access = std::make_shared<AccessCheck>(AccessCheck::Config{
          context_.origins, blob.listing, blob.ids, resolver_.allowed_, resolver_.uniform_prefixes_,
          scope_.options().timeout, scope_.connections(), consumer_->listed != nullptr});
    attempts_->on_compared(held, blob.access);
    if (!blob.access) return end(blob);

    const auto state_of = [blob, held, attempts = attempts_](std::size_t i) {
      using enum AccessCheck::State;
      const origin::Object& object = blob.listing->objects[i];
      if (object.bytes() == 0 || (i < held.size() && held.test(static_cast<ChunkIndex>(i))))
        return kExempt;
      const bool was_read =
          attempts->spooled().contains(object.path) || attempts->was_allowed((*blob.ids)[i].key);
      return was_read ? kAllowedBefore : kPending;
    };
    // Most refusals are for all objects, and should come before anything is evicted or written.
    // Later attempts skip this, or vanishing objects would end each at once.
    const bool probes_first =
        source_.compare && attempts_->is_first() && may_leave_to_download(blob);

    activity_ = "checking access to the objects of ";
    scope_.run(std::bind_front(&AccessCheck::begin, blob.access, state_of, probes_first,
                               scope_.options().stop),
               [this, blob](const Status& begun) {
                 begun ? finish_access_check(blob) : end(begun.error());
               });
  }

  void finish_access_check(BlobSource blob) {
    const auto access = std::exchange(blob.access, nullptr);
    if (access->has_passed()) return end(blob);
    if (may_leave_to_download(blob)) {
      if (!is_private_download(blob)) blob.access = access;
      return end(blob);
    }

    scope_.run(std::bind_front(&AccessCheck::check_rest, access, scope_.options().stop),
               [this, blob](const Status& checked) {
                 // In a mount, a changed object fails only its own reads.
                 const bool goes_on =
                     checked || (is_mount() && checked.error().cause == Cause::kSourceChanged);
                 goes_on ? end(blob) : end(checked.error());
               });
  }

  // ---- reports ----

  void report_wait() {
    consumer_->report(activity_ != nullptr ? FetchWait{activity_ + display_name(source_.url)}
                                           : lookup_->status());
    report_timer_.arm(net::Loop::now() + kWaitReportInterval);
  }

  // Destroys this.
  void end(const Result<BlobSource>& blob) {
    const auto consumer = consumer_;
    Context& context = context_;
    const ContentId earlier = attempts_->content;
    const auto done = std::exchange(done_, nullptr);
    consumer->on_close = nullptr;
    resolver_.pending_.remove_if([this](const Resolution& each) { return &each == this; });
    if (!blob) return consumer->fail(blob.error());
    // In a cache the two have folders of their own.
    if (!context.cache)
      context.network.pass_on_stores(earlier, blob_id(blob->digest, blob->blob_kind()));
    consumer->blob = *blob;
    done();
  }

  UrlResolver& resolver_;
  Context& context_;
  const std::shared_ptr<Consumer> consumer_;
  SyncScope scope_;
  const Request& request_ = scope_.request;
  const UrlSource& source_ = scope_.source;
  const std::pair<std::uint64_t, std::uint64_t> key_{selection_of(source_, request_.part),
                                                     consumer_->notes.retry_key};
  std::function<void()> done_;

  const std::shared_ptr<SyncAttempts> attempts_ = std::make_shared<SyncAttempts>();
  std::optional<UrlLookup> lookup_;
  std::vector<std::string> unmatched_;  // see ObjectList
  bool may_delete_first_ = false;       // see Comparison
  TargetRole role_ = TargetRole::kCopy;
  const char* activity_ = nullptr;  // after the listing
  net::Timer report_timer_{context_.loop, [this] { report_wait(); }};
};

UrlResolver::UrlResolver(Context& context, Contents& contents, Notes& notes,
                         std::vector<origin::BucketUrl> uniform_prefixes)
    : context_(context),
      contents_(contents),
      notes_(notes),
      uniform_prefixes_(std::move(uniform_prefixes)) {}

UrlResolver::~UrlResolver() = default;

void UrlResolver::resolve(const std::shared_ptr<Consumer>& consumer, std::function<void()> done) {
  if (pending_.size() == kMaxPendingUrls)
    return consumer->fail(
        limit_error(kMaxPendingUrls, " URL lookups are already pending; try again later")
            .on(Side::kAgent));
  pending_.emplace_back(*this, consumer, std::move(done)).start();
}

}  // namespace p2p::engine
