#include "engine/sync/url_resolver.h"

#include <atomic>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/units.h"
#include "content/part.h"
#include "content/unmatched_patterns.h"
#include "engine/access.h"
#include "engine/cache/evictor.h"
#include "engine/network.h"
#include "engine/notes.h"
#include "engine/sync/checksum_comparison.h"
#include "engine/sync/stored_trees.h"
#include "engine/sync/url_blob.h"
#include "net/log.h"
#include "origin/bucket.h"
#include "origin/document.h"
#include "origin/hub_listing.h"
#include "origin/read_file.h"
#include "origin/url.h"
#include "origin/web.h"
#include "os/disk_space.h"
#include "os/resources.h"
#include "os/temp_folder.h"
#include "storage/url_copy.h"

namespace p2p::engine {
namespace {

constexpr Duration kWaitReportInterval = std::chrono::seconds(1);
constexpr Duration kListingRetryPause = std::chrono::seconds(1);
constexpr Duration kNextAttemptTime = std::chrono::minutes(1);
constexpr unsigned kMaxResolverConnections = 32;  // of one request

// On the disk that gets the file, since /var/tmp may be small.
std::filesystem::path spool_folder(const Context& context, const Request& request) {
  if (context.cache) return context.cache->catalog()->folder();
  if (!request.target) return TemporaryFolder::place();
  const std::filesystem::path output = request.target->output.value_or(".");
  std::error_code ignored;
  return std::filesystem::is_directory(output, ignored) ? output : output.parent_path() / ".";
}

// The copy into chunks needs the same space again. `limit`: that of the cache, or 0.
bool has_spool_space(const std::filesystem::path& folder, std::uint64_t before, std::uint64_t bytes,
                     std::uint64_t limit) {
  if (bytes > (limit > 0 ? limit : kMaxBlobBytes)) return false;
  const auto disk = bytes / kMiB > before / kMiB ? disk_space_at(folder) : std::nullopt;
  return !disk || bytes <= disk->free_bytes;
}

std::uint64_t selection_of(const UrlSource& source, const PartPatterns& part) {
  const std::string text =
      absl::StrCat(display_name(source.url), "\n", source.caller ? source.caller->endpoint : "",
                   "\n", absl::StrJoin(part.only, "\n"), "\n\n", absl::StrJoin(part.except, "\n"));
  return get_u64(chunk_digest(bytes_of(text)).bytes.data()) | 1;
}

// Measured during the download of a prefix with keys of 70 bytes.
constexpr std::uint64_t kMemoryPerObject = 2048;

struct Comparison {
  Bitfield held;           // the objects that the target has
  bool is_cached = false;  // the cache has all of those too, or `held_files` has the others
  std::shared_ptr<const FileSource> held_files = nullptr;
  std::vector<ChunkIndex> damaged = {};
  bool is_unchecked = false;  // the target's files were to be served, but cannot be
};

// Those of `which` that no source has.
Bitfield missing_in(const std::vector<FileSource>& sources, const FileIds& ids, Bitfield which) {
  std::multimap<Digest, ChunkIndex> missing;
  for (ChunkIndex i = which.next_set(0); i < which.size() && !sources.empty();
       i = which.next_set(i + 1))
    missing.emplace((*ids)[i].key, i);
  for (const FileSource& source : sources) {
    if (missing.empty()) break;
    const auto index = source.is_loaded() ? source.index : source.index_loader();
    for (std::size_t i = 0; index && i < index->size(); ++i)
      if (const Digest& key = (*index)[i].key; source.offers(key))
        while (const auto found = missing.extract(key)) which.reset(found.mapped());
  }
  return which;
}

std::shared_ptr<const Manifest> manifest_of(const BlobSource& blob) {
  return blob.folder ? blob.folder
                     : std::make_shared<const Manifest>(blob_manifest(blob.bytes, blob.file_name));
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

Status apply_sha256(origin::Listing& listing, const UrlSource& source) {
  if (listing.is_folder)
    return usage_error("--sha256 needs a single file, but " + source.url + " is a folder");
  std::optional<Sha256>& stated = listing.objects.front().sha256;
  if (stated && stated != source.sha256)
    return corrupt_error("the file has a checksum mismatch: its SHA-256 is ", stated->hex(),
                         ", expected ", source.sha256->hex());
  stated = source.sha256;
  return {};
}

}  // namespace

Result<UrlListing> list_url(origin::Client& client, const UrlSource& source,
                            const PartPatterns& part, origin::ListOptions options) {
  const origin::Caller caller = source.caller ? *source.caller : origin::Caller();
  const auto scheme = origin::scheme_of(source.url);
  UrlListing found;
  if (scheme != origin::Scheme::kBucket && scheme != origin::Scheme::kHub) {
    P2P_ASSIGN(found.listing, origin::list_web(client, source.url, caller, source.sha256, options));
    return found;
  }
  P2P_ASSIGN(PartFilter filter, PartFilter::parse(part));
  UnmatchedPatterns unmatched(part);
  std::size_t kept = 0;
  options.keeps = [&](const origin::Object& object) -> Result<bool> {
    std::string path = local_path(object.path);
    const bool is_folder = path.ends_with('/');
    if (is_folder) path.pop_back();
    if (path.empty()) return part.empty();
    unmatched.add(path, is_folder);
    if (!filter.selects(path, is_folder)) return false;
    P2P_TRY(check_manifest_memory(++kept, 0, own_resources().memory_bytes, kMemoryPerObject));
    if (kept <= kMaxEntries) return true;
    return limit_error(source.url, " has more than ", kMaxEntries,
                       " objects; select fewer with --only or --except");
  };
  const auto list = scheme == origin::Scheme::kBucket ? origin::list_bucket : origin::list_hub;
  P2P_ASSIGN(found.listing, list(client, source.url, caller, options));
  if (source.sha256) P2P_TRY(apply_sha256(found.listing, source));
  if (part.empty()) return found;
  if (!found.listing.is_folder)
    return usage_error("--only and --except select files in a folder, but " + source.url +
                       " is a single file");
  if (kept == 0) return usage_error("--only and --except select nothing in " + source.url);
  found.unmatched = unmatched.left();
  return found;
}

// The steps for one request: list, perhaps ask peers or spool, apply the trust rule, compare with
// the target, check access.
class UrlResolver::Resolution {
 public:
  Resolution(UrlResolver& resolver, std::shared_ptr<Consumer> consumer, std::function<void()> done)
      : resolver_(resolver),
        context_(resolver.context_),
        consumer_(std::move(consumer)),
        request_(consumer_->request),
        source_(std::get<UrlSource>(request_.source)),
        done_(std::move(done)) {}
  ~Resolution() {
    stop_.request_stop();
    if (done_) consumer_->on_close = nullptr;
  }

  void start() {
    consumer_->on_close = [this] { stop_.request_stop(); };
    report_timer_.arm(net::Loop::now() + kWaitReportInterval);
    if (auto earlier = source_.is_retry ? resolver_.outdated_.extract(key_) : Earlier()) {
      *attempts_ = earlier.mapped();
      consumer_->earlier = attempts_->progress;
      // A command repeats its request if the store lacks space, which must not reset the counts.
      earlier.mapped().spooled.clear();
      if (source_.retry_key != 0) resolver_.outdated_.insert(std::move(earlier));
    }
    // Credentials must not fill a public entry until the server has said that the file is public.
    const bool is_public = has_digest_on_web() && !has_credentials();
    if (const auto bytes =
            is_public ? resolver_.contents_.bytes_of_file(*source_.sha256) : std::nullopt)
      return end(public_blob(source_, source_.url, *bytes));
    if (context_.cache && origin::names_hub_commit(source_.url)) return recall();
    // Peers are asked before a busy server is waited for.
    list(!has_digest_on_web() || !can_find_peers());
  }

 private:
  using Earlier = decltype(outdated_)::node_type;

  void run(auto job, auto then) {
    run_job(resolver_.threads_, std::move(job), lifetime_.guard(std::move(then)));
  }
  bool has_digest_on_web() const {
    return source_.sha256 && origin::scheme_of(source_.url) == origin::Scheme::kWeb;
  }
  bool has_credentials() const {
    return may_have_credentials(source_.url, source_.caller ? *source_.caller : origin::Caller());
  }
  bool can_find_peers() const {
    return context_.network.can_find_peers({.trackers = request_.trackers});
  }
  origin::ListOptions waiting_options() const {
    constexpr Duration kForEver = std::chrono::hours(24 * 365);
    return {request_.timeout == Duration::zero() ? kForEver : request_.timeout, stop_.get_token()};
  }

  void ask_peers(std::function<void(std::optional<std::uint64_t>)> then) {
    resolver_.notes_.find_blob(blob_id(*source_.sha256, BlobKind::kOpen),
                               lifetime_.guard(std::move(then)), request_.trackers);
  }

  // The hub is still asked, since the repository may have become private.
  void recall() {
    run(
        [client = context_.origins, source = source_, part = request_.part,
         entries =
             PublicEntries(*context_.cache, resolver_.contents_)]() -> std::optional<UrlListing> {
          auto found = list_url(*client, source, part,
                                {.stored_tree = std::bind_front(&PublicEntries::tree, &entries)});
          if (!found || !entries.have_files(found->listing)) return std::nullopt;
          return *std::move(found);
        },
        [this](std::optional<UrlListing> found) {
          recalled_ = std::move(found);
          list(!recalled_);
        });
  }

  void list(bool may_wait) {
    origin::ListOptions options = waiting_options();
    if (!may_wait) options.timeout = {};
    options.checks_access = !request_.compare;
    options.on_refused = std::bind_front(&AllowedReads::forget, resolver_.allowed_);
    run([client = context_.origins, source = source_, part = request_.part,
         options] { return list_url(*client, source, part, options); },
        [this, may_wait](Result<UrlListing> found) {
          found ? on_listed(*std::move(found)) : on_server_failed(found.error(), may_wait);
        });
  }

  // An agent fails at once, since the command may have another way to the server, unless it is
  // repeating a listing that has worked.
  bool may_reconnect(const Error& why) const {
    const bool lists_again = attempts_->first && !listing_;
    return (!context_.is_daemon || lists_again) &&
           origin::scheme_of(source_.url) != origin::Scheme::kWeb &&
           origin::is_connection_failure(why) &&
           net::Loop::now() + kListingRetryPause - began_ < waiting_options().timeout;
  }

  void list_later(const Error& why) {
    failure_ = why.message;
    is_delta_ = false;
    retry_timer_.arm(net::Loop::now() + kListingRetryPause);
  }

  void on_server_failed(const Error& why, bool has_waited) {
    if (recalled_ && why.code == ErrorCode::kUnreachable) {
      consumer_->warn(why.message + ". Using the stored list of this commit's files");
      return on_listed(*std::exchange(recalled_, std::nullopt));
    }
    if (may_reconnect(why)) return list_later(why);
    if (!has_digest_on_web() || why.code != ErrorCode::kUnreachable) return end(why);
    ask_peers([this, why, has_waited](std::optional<std::uint64_t> bytes) {
      if (!bytes) return has_waited ? end(why) : list(true);
      net::log_warn(why.message + "; fetching the file from peers");
      end(public_blob(source_, origin::shown_url(source_.url), *bytes));
    });
  }

  void on_listed(UrlListing found) {
    failure_.clear();
    if (request_.compare) unmatched_ = std::exchange(found.unmatched.except, {});
    for (const std::string& warning : UnmatchedPatterns(found.unmatched).warnings(source_.url))
      consumer_->warn(warning);
    listing_ = std::make_shared<origin::Listing>(std::move(found.listing));
    if (attempts_->first) return spool_changed_objects();
    const auto hides_data = [](const origin::Object& each) {
      return each.path.ends_with('/') && each.bytes() > 0;
    };
    if (const auto count = std::ranges::count_if(listing_->objects, hides_data); count > 0)
      consumer_->warn(
          absl::StrCat("a key that ends in '/' becomes a folder, so its data is skipped: ",
                       std::ranges::find_if(listing_->objects, hides_data)->path,
                       count > 1 ? absl::StrCat(" and ", count - 1, " more") : ""));
    if (listing_->is_folder || listing_->objects.front().state.bytes) return make_blob();
    if (!source_.sha256 || listing_->needs_credentials) return spool();
    ask_peers([this](std::optional<std::uint64_t> bytes) {
      listing_->objects.front().state.bytes = bytes;
      bytes ? make_blob() : spool();
    });
  }

  void spool_changed_objects() {
    activity_ = "reading the changed objects of ";
    run(
        [client = context_.origins, listing = listing_, attempts = attempts_,
         options =
             SpoolOptions{spool_folder(context_, request_), connections(), throttle(),
                          stop_.get_token(), source_.retry_key != 0, waiting_options().timeout}] {
          return spool_changes(*client, *listing, *attempts, options);
        },
        [this](const Result<std::string>& warning) {
          if (!warning) return end(warning.error());
          if (!request_.compare)
            if (const Status whole = UrlCopy::check_missing(attempts_->missing, nullptr); !whole)
              return end(whole.error());
          if (!warning->empty()) consumer_->warn(*warning);
          make_blob();
        });
  }

  void prepare_next_attempt(const BlobSource& blob) {
    if (!attempts_->first) attempts_->first = blob.listing;
    if (!is_delta_) attempts_->last = blob.listing;
    attempts_->fetched = blob.listing;
    consumer_->on_source_changed = resolver_.lifetime_.guard(
        [&resolver = resolver_, &consumer = *consumer_, key = key_, own = attempts_](Error& why) {
          if (!count_failure(*own, why)) return;
          own->progress = consumer.earlier;
          // Without a retry key, another command may get this, and must read for itself.
          Attempts& next = resolver.outdated_[key] =
              key.second != 0 ? *own : Attempts{own->first, own->first, own->first,   {},
                                                {},         own->stale, own->failures};
          next.content = consumer.content;
          resolver.outdated_timer_.arm(net::Loop::now() + kNextAttemptTime);
          if (key.second != 0) why.cause = Cause::kListingOutdated;
        });
  }

  unsigned connections() const {
    return static_cast<unsigned>(
        net::lower_limit(std::min(kMaxResolverConnections, context_.origin_host->connections),
                         request_.limits.origin_connections));
  }

  // The result counts received bytes, and waits for the download limits.
  std::function<Status(std::size_t)> throttle() const {
    const auto bandwidth = std::make_shared<net::Bandwidth>(context_.network.bandwidth());
    bandwidth->set_limits(request_.limits, net::Loop::now());
    return [throttle = std::make_shared<net::BlockingThrottle>(bandwidth),
            stop = stop_.get_token()](std::size_t bytes) {
      return throttle->receive(bytes, stop) ? Status() : interrupted_error("interrupted");
    };
  }

  // Chunks need the length, and only the end of the body tells it.
  void spool() {
    const std::filesystem::path folder = spool_folder(context_, request_);
    const std::uint64_t limit =
        context_.evictor != nullptr ? context_.evictor->limits().max_bytes : 0;
    run(
        [client = context_.origins, listing = listing_, folder, limit, spooled = spooled_,
         name = display_name(source_.url), stop = stop_.get_token(), wait = throttle()] {
          const auto on_received = [&](std::size_t bytes) -> Status {
            const std::uint64_t total = *spooled += bytes;
            if (!has_spool_space(folder, total - bytes, total, limit))
              return disk_full_error("no space for ", name,
                                     ": the server sent no Content-Length, and ",
                                     "it has at least ", format_bytes(total));
            return wait(bytes);
          };
          return origin::spool_file(*client, *listing, folder, on_received, stop);
        },
        [this](const Status& spooled) { spooled ? make_blob() : end(spooled.error()); });
  }

  void make_blob() {
    // A stored version may replace a replica or a model.
    const auto is_marker = [](const origin::Object& each) {
      return each.path.ends_with('/') || is_emr_marker(each.path);
    };
    if (!request_.compare && listing_->bucket && std::ranges::all_of(listing_->objects, is_marker))
      return end(usage_error(Cause::kNotFound, "there are no objects under the prefix"));
    run([source = source_, listing = listing_] { return blob_of(source, std::move(*listing)); },
        [this](Result<BlobSource> blob) { blob ? on_blob(*std::move(blob)) : end(blob); });
  }

  void on_blob(BlobSource blob) {
    if (is_delta_) blob.name += kChangedFiles;
    if (blob.listing->bucket) prepare_next_attempt(blob);
    // The run after a failure may leave out the object that has caused it.
    if (blob.folder) blob.selection = selection_of(source_, {request_.part.only, {}});
    blob.spooled = {attempts_, &attempts_->spooled};
    BlobSource dated = blob;
    const std::string why_alone = apply_trust(blob);
    if (const Transfer* const same = stored(blob);
        same != nullptr && is_other_edition(same->entry().record, blob)) {
      date_blob(dated);
      apply_trust(blob = std::move(dated));
    }
    if (blob.is_alone && request_.is_replica)
      return end(usage_error(blob.name, " cannot be shared with other hosts: ", why_alone));
    // A download stores the tree when it is complete.
    if (const Transfer* const same = stored(blob);
        context_.cache && same != nullptr && same->entry().is_complete())
      store_tree(*context_.cache, same->entry().record.content, *blob.listing);
    if (request_.compare && !is_delta_) return compare(blob);
    check_access(blob, Bitfield(static_cast<ChunkIndex>(blob.ids->size())));
  }

  const Transfer* stored(const BlobSource& blob) const {
    return resolver_.contents_.get(blob_id(blob.digest, blob.kind()));
  }

  // No file matches an empty id, so the update replaces it.
  FileIds without_damaged(const BlobSource& blob) const {
    if (attempts_->damaged.empty()) return blob.ids;
    const auto ids = std::make_shared<std::vector<FileId>>(*blob.ids);
    for (std::size_t i = 0; i < ids->size(); ++i)
      if (attempts_->damaged.contains(blob.listing->objects[i].path)) (*ids)[i] = {};
    return ids;
  }

  void compare(const BlobSource& blob) {
    activity_ = "comparing the target with ";
    EntryRecord wanted{.kind = StoredBlob{.kind = blob.kind(), .is_public = !blob.is_closed}};
    wanted.name = blob.name;
    wanted.bytes = blob.bytes;
    set_access(wanted, blob, context_.network);
    const auto find_sources = [this, wanted] {
      return resolver_.contents_.sources_for(wanted, consumer_->wants_only_copy());
    };
    const std::vector<FileSource> sources = find_sources();
    const bool serves_target = consumer_->wants_only_copy() && !blob.is_alone &&
                               !(stored(blob) != nullptr && stored(blob)->entry().is_complete());
    run(
        [compare = request_.compare,
         objects =
             ObjectList{manifest_of(blob), without_damaged(blob), unmatched_,
                        source_.retry_key != 0 ? attempts_->missing : std::vector<std::string>()},
         output = serves_target ? request_.only_copy_at : "", client = context_.origins,
         listing = blob.listing, is_trusted = request_.is_trusted, sources,
         report = context_.on_suspects,
         options = waiting_options()]() mutable -> Result<Comparison> {
          P2P_ASSIGN(const Bitfield held,
                     compare(with_weak_checksums(objects, *listing), options.stop));
          const Bitfield missing = missing_in(sources, objects.ids, held);
          if (missing.none() || !output.is_absolute()) return Comparison{held, missing.none()};
          bool are_certain = false;
          if (is_trusted)
            objects.ids = with_stated_checksums(*client, *listing, *objects.ids, missing, options,
                                                are_certain);
          const auto target = intended_place(output, *objects.manifest);
          std::vector<ChunkIndex> damaged;
          const auto files =
              source_of_target(target, objects, missing, are_certain, options.stop, damaged);
          for (const ChunkIndex i : damaged) {
            const std::string& path = objects.manifest->entries[i].path;
            if (struct stat file{};
                lstat((path.empty() ? target : target / path).c_str(), &file) == 0)
              report({stamp_of(file)});
          }
          return Comparison{held, files != nullptr, files, damaged, files == nullptr};
        },
        [this, blob, find_sources, count = sources.size()](Result<Comparison> found) {
          if (!found) return end(found.error());
          for (const ChunkIndex i : found->damaged) {
            const std::string& path = blob.listing->objects[i].path;
            attempts_->damaged.insert(path);
            consumer_->warn("the copy of " + blob.name + path + " fails its checksum");
          }
          // The command compares once in each attempt.
          if (!found->damaged.empty())
            return end(corrupt_error(Cause::kSourceChanged,
                                     "the target has damaged files; update again to repair them"));
          if (found->is_unchecked)
            consumer_->warn(
                "the agent does not serve the target's existing files, since it cannot "
                "read one or confirm its checksum; --rehash --no-agent compares them with the "
                "origin");
          // The command may have had entries evicted for its target.
          found->is_cached &= found->held.none() || find_sources().size() >= count;
          on_compared(blob, *found);
        });
  }

  // A whole version is worth its hard links, since new hosts can then get it from this one.
  void on_compared(BlobSource blob, const Comparison& found) {
    const bool is_complete = stored(blob) != nullptr && stored(blob)->entry().is_complete();
    if (consumer_->wants_only_copy() && !found.held.none()) {
      const auto held = std::make_shared<std::vector<FileId>>(*blob.ids);
      for (ChunkIndex i = found.held.next_clear(0); i < held->size();
           i = found.held.next_clear(i + 1))
        (*held)[i] = {};
      blob.held = held;
      blob.held_files = found.held_files;
    }
    // An only copy that is this version already need not be read to update itself.
    if (is_complete ? stored(blob)->entry().record.in_store() || found.held.none()
                    : found.is_cached)
      return check_access(blob, found.held);
    if (request_.pin) return check_access(blob, Bitfield(found.held.size()));
    *listing_ = *blob.listing;
    // A stored entry keeps its listing, which must not have the capacity of the whole.
    listing_->objects = std::vector<origin::Object>();
    for (ChunkIndex i = 0; i < found.held.size(); ++i)
      if (!found.held.test(i)) listing_->objects.push_back(blob.listing->objects[i]);
    is_delta_ = true;
    if (std::ranges::any_of(listing_->objects, &origin::Object::bytes)) return make_blob();
    const auto manifest = manifest_of(blob);
    consumer_->content = blob_id(blob.digest, blob.kind());
    run(std::bind_front(update_without_data, manifest, consumer_->content, request_.target),
        [this, blob, manifest](const Result<FetchProgress>& done) {
          if (!done) return end(done.error());
          consumer_->open({}, manifest, [] {});
          consumer_->report(*done);
          consumer_->complete(done->path);
          end(blob);
        });
  }

  // On a tight disk, an update deletes before it downloads.
  bool may_delete_first(const BlobSource& blob) const {
    if (!request_.target || !request_.target->placement.deletes) return false;
    const auto disk = disk_space_at(spool_folder(context_, request_));
    return !disk || disk->free_bytes / 2 < blob.bytes;
  }

  void check_access(BlobSource blob, const Bitfield& held) {
    attempts_->held = held;
    const bool is_from_origin = (blob.is_alone || !can_find_peers()) && stored(blob) == nullptr;
    // The server would send the file to each host that keeps its response open.
    if (!is_from_origin && blob.listing->started) blob.listing->started->take();
    std::vector<std::size_t> objects;
    for (ChunkIndex i = 0; blob.listing->has_access_by_object && i < held.size(); ++i)
      if (const origin::Object& object = blob.listing->objects[i];
          !held.test(i) && object.bytes() > 0 && !attempts_->spooled.contains(object.path) &&
          !std::ranges::binary_search(attempts_->allowed, (*blob.ids)[i].key))
        objects.push_back(i);
    // The download itself checks each object then. An agent may go on with the credentials of a
    // later caller. Only the first attempt probes one, or vanishing objects would end each at once.
    if (is_from_origin && !context_.is_daemon && !objects.empty() && attempts_->missing.empty() &&
        !may_delete_first(blob))
      std::erase_if(
          objects, [&, first = attempts_->count == 0 ? objects.front() : SIZE_MAX](std::size_t i) {
            return !blob.listing->objects[i].is_archived && !(request_.compare && i == first);
          });
    if (objects.empty() || request_.demand == Demand::kManifest) return end(blob);
    activity_ = "checking access to the objects of ";
    run(
        [client = context_.origins, blob = std::move(blob), objects, options = waiting_options(),
         allowed = resolver_.allowed_, attempts = attempts_,
         connections = connections()]() mutable -> Result<BlobSource> {
          // Only a bucket reports its refusals, and has keys that name the object's location.
          const auto& bucket = blob.listing->bucket;
          const Digest caller = bucket ? bucket->identity() : Digest();
          const auto now = AllowedReads::Clock::now();
          const auto key_of = [&](std::size_t i) { return bucket ? (*blob.ids)[i].key : Digest(); };
          std::erase_if(objects, [&](std::size_t i) {
            if (key_of(i) == Digest() || !allowed->has(caller, key_of(i), now)) return false;
            attempts->allowed.push_back(key_of(i));
            return true;
          });
          const std::uint64_t check = objects.empty() ? 0 : allowed->begin(caller, now);
          const Status checked =
              origin::check_object_access(*client, *blob.listing, objects, connections, options);
          std::vector<Digest> keys;
          if (checked || checked.error().cause == Cause::kSourceChanged)
            for (const auto stale = blob.listing->stale_paths(); const std::size_t i : objects)
              if (key_of(i) != Digest() && !stale.contains(blob.listing->objects[i].path))
                keys.push_back(key_of(i));
          allowed->add(check, keys);
          attempts->allowed.insert(attempts->allowed.end(), keys.begin(), keys.end());
          std::ranges::sort(attempts->allowed);
          P2P_TRY(checked);
          return blob;
        },
        [this](const Result<BlobSource>& allowed) {
          // Without a download, the next attempt has no chunks to complete, and may ask peers.
          if (!allowed) attempts_->held = Bitfield(attempts_->held.size(), true);
          if (!allowed && may_reconnect(allowed.error())) return list_later(allowed.error());
          end(allowed);
        });
  }

  // Returns the reason if the blob is not shared.
  std::string apply_trust(BlobSource& blob) {
    const NetworkConfig& network = context_.network.config();
    std::string why = why_not_shared(blob, network);
    const ContentId id = blob_id(blob.digest, blob.kind());
    if (Transfer* const stored = resolver_.contents_.get(id);
        why.empty() && stored != nullptr && is_tainted(stored->entry().record, network)) {
      if (stored->entry().record.is_pinned() || stored->consumers().any())
        why = absl::StrCat(
            "a copy from before the cluster had a key is pinned or in use. Remove it with `p2p rm ",
            id.short_hex(), "`");
      else
        resolver_.contents_.remove(id);
    }
    if (why.empty()) return why;
    isolate(blob);
    if (can_find_peers() && !request_.is_replica && !is_delta_)
      net::log_info(blob.name, " is not shared with peers: ", why);
    return why;
  }

  void report_wait() {
    const std::uint64_t bytes = *spooled_;
    consumer_->report(FetchWait{
        (bytes > 0 ? "downloading " : activity_) + display_name(source_.url),
        bytes > 0 ? format_bytes(bytes) + " so far; the server sent no Content-Length" : failure_});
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
      context.network.pass_on_stores(earlier, blob_id(blob->digest, blob->kind()));
    consumer->request.source = *blob;
    done();
  }

  UrlResolver& resolver_;
  Context& context_;
  const std::shared_ptr<Consumer> consumer_;
  const Request& request_;
  const UrlSource source_;
  const std::pair<std::uint64_t, std::uint64_t> key_{selection_of(source_, request_.part),
                                                     source_.retry_key};
  std::function<void()> done_;
  const std::shared_ptr<Attempts> attempts_ = std::make_shared<Attempts>();
  std::shared_ptr<origin::Listing> listing_;
  std::optional<UrlListing> recalled_;  // stands in for a hub that is down
  std::vector<std::string> unmatched_;  // see ObjectList
  bool is_delta_ = false;               // the listing has only the objects that the target lacks
  const std::shared_ptr<std::atomic<std::uint64_t>> spooled_ =
      std::make_shared<std::atomic<std::uint64_t>>(0);
  const char* activity_ = "looking up ";
  const Time began_ = net::Loop::now();
  std::string failure_;  // of the last listing
  net::Timer retry_timer_{context_.loop, [this] { list(true); }};
  std::stop_source stop_;
  const std::stop_callback<std::function<void()>> on_engine_stop_{context_.stop.get_token(),
                                                                  [this] { stop_.request_stop(); }};
  net::Timer report_timer_{context_.loop, [this] { report_wait(); }};
  net::Lifetime lifetime_;
};

UrlResolver::UrlResolver(Context& context, Contents& contents, Notes& notes)
    : context_(context), contents_(contents), notes_(notes) {}

UrlResolver::~UrlResolver() = default;

void UrlResolver::resolve(const std::shared_ptr<Consumer>& consumer, std::function<void()> done) {
  if (pending_.size() == kMaxPendingUrls)
    return consumer->fail(
        limit_error(kMaxPendingUrls, " URL lookups are already pending; try again later"));
  pending_.emplace_back(*this, consumer, std::move(done)).start();
}

}  // namespace p2p::engine
