#include "images/source.h"

#include <algorithm>
#include <condition_variable>
#include <stop_token>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "base/transformed.h"
#include "crypto/sha256.h"
#include "engine/notes.h"
#include "engine/report.h"
#include "images/buffer.h"

namespace p2p::images {
namespace {

// Lets a call and the download of a small file use one request to the upstream.
//
// The download gets this as the authorizer of its origin. When it is this host's turn to read,
// on_turn() fires, and the download waits for the text that the call reads. Thread-safe.
class SharedRead : public origin::Authorizer {
 public:
  // `own`: the request's own authorizer, or null.
  explicit SharedRead(std::shared_ptr<origin::Authorizer> own) : own_(std::move(own)) {}

  std::stop_source& on_turn() { return on_turn_; }
  // Must be called. After null, the download sends its own requests. An error ends it.
  void provide(Result<SharedText> text) {
    const std::lock_guard lock(mutex_);
    text_ = std::move(text);
    is_provided_ = true;
    provided_.notify_all();
  }

  Status authorize(origin::Request& request, const std::stop_token& stop) override {
    on_turn_.request_stop();
    std::unique_lock lock(mutex_);
    if (!provided_.wait(lock, stop, [this] { return is_provided_; }))
      return interrupted_error("interrupted");
    if (!text_) return text_.error();
    if (*text_) request.local_file = memory_request(*text_).local_file;
    lock.unlock();
    return own_ ? own_->authorize(request, stop) : Status();
  }
  Result<bool> on_rejected(const origin::Request& sent, const origin::Answer& answer,
                           std::string_view body) override {
    return own_ ? own_->on_rejected(sent, answer, body) : false;
  }

 private:
  const std::shared_ptr<origin::Authorizer> own_;
  std::stop_source on_turn_;
  std::mutex mutex_;
  std::condition_variable_any provided_;
  // Guarded by mutex_.
  Result<SharedText> text_ = SharedText();
  bool is_provided_ = false;
};

// For a client that takes no index, a registry may resolve a tag to one platform's manifest.
bool records_tag(const Caller& caller) {
  if (!caller.records_tag) return false;
  return caller.accept.empty() || absl::StrContains(caller.accept, "image.index") ||
         absl::StrContains(caller.accept, "manifest.list");
}

// A registry responds with 404 to a client that does not take the format of a tag's manifest.
bool accepts_all_formats(const Caller& caller) {
  constexpr const char* kFormats[] = {"oci.image.index", "oci.image.manifest", "manifest.list.v2",
                                      "distribution.manifest.v2"};
  return caller.accept.empty() || std::ranges::all_of(kFormats, [&](const char* format) {
           return absl::StrContains(caller.accept, format);
         });
}

// Replaces kQueuedSearchTime, since a private copy takes two searches: for its record, and for it.
constexpr Duration kPrivateSearchTime = 2 * kQueuedSearchTime;

// Every start of a pod may resolve its tag, but its layers are recorded only this often.
constexpr Duration kRecordInterval = std::chrono::minutes(10);

// Keeps the records of --serve-private in line with the registry's response.
// A record, like a deletion, spreads only while an agent that made it is reachable.
void record_private(Waiting& records, const Item& item, const Caller& caller,
                    const std::variant<Described, UpstreamReply>& told) {
  const std::int64_t now = engine::wall_clock_seconds();
  const std::string requested = private_name(item, item.name.digest);
  if (const auto* const failure = std::get_if<UpstreamReply>(&told)) {
    if (failure->status() != 404 || (item.is_manifest && !accepts_all_formats(caller))) return;
    if (!caller.authorization.empty() || !is_plain_404(*failure))  // in doubt, access ends
      records.remember(requested, agent::NameRecord::withdrawal(now));
  } else if (const auto& found = std::get<Described>(told); found.is_closed && found.digest) {
    const agent::NameRecord record{*found.digest, found.bytes.value_or(0), now};
    records.remember(private_name(item, found.digest), record);
    if (item.name.digest || !records_tag(caller)) return;
    records.remember(requested, record);
    // A public tag needs a login too under a rate limit, and its earlier image must not return.
    records.remember(item.name.to_string(), agent::NameRecord::withdrawal(now));
  }
}

Refused to_be_forwarded(const std::string& why) {
  return {Refusal::kFailed, why, nullptr, "", true};
}

Refused no_copy_of(const Sha256& digest) {
  return {Refusal::kIncomplete,
          "no reachable host has sha256:" + digest.hex() +
              "; check `p2p replicas`, and that the imported archive had this platform"};
}

Refused unreadable_manifest(const std::string& image) {
  return to_be_forwarded("the manifest of " + image +
                         " cannot be read by its digest, or has an unknown format");
}

// Once the anonymous quota is used up, Docker Hub still answers HEAD, and refuses only this GET.
UpstreamReply get_manifest(Registry& registry, const engine::BlobSource& blob,
                           const std::string& repository, const Caller& caller, Wait wait) {
  UpstreamReply reply = registry.upstream().open(blob.origin, {wait}, caller.stop);
  if (reply.status() != 429 || blob.is_closed || caller.authorization.empty()) return reply;

  origin::Request request = blob.origin;
  request.authorizer = nullptr;
  return registry.forward(std::move(request), caller, repository, {wait});
}

}  // namespace

std::string private_name(const Item& item, const std::optional<Sha256>& digest) {
  return absl::StrCat(agent::kPrivateNamePrefix, item.name.registry, "/", item.name.repository,
                      item.is_manifest ? "/manifests/" : "/blobs/",
                      digest ? "sha256:" + digest->hex() : item.name.tag);
}

Refused not_listed(const ImageName& name) {
  return {Refusal::kNotListed,
          absl::StrCat("the registry ", name.registry, " is not allowed on this agent")};
}

Source::Source(MirrorParts parts, const std::vector<RegistryAddress>& registries)
    : parts_(std::move(parts)), registries_(registries, parts_.client) {}

std::string Source::key_of(const ImageName& name, const Sha256& digest) {
  return absl::StrCat(name.registry, "/", name.repository, "@", digest.hex());
}

std::optional<Source::Known> Source::known(const ImageName& name) const {
  if (!name.digest) return std::nullopt;
  const std::lock_guard lock(mutex_);
  const Known* found = known_.find(key_of(name, *name.digest));
  return found ? std::optional(*found) : std::nullopt;
}

std::string Source::image_of(const ImageName& name) const {
  const auto found = known(name);
  return found ? found->image : name.to_string();
}

bool Source::is_attestation(const ImageName& name) const {
  const auto found = known(name);
  return found && found->is_attestation;
}

void Source::learn(const ImageName& name, const FoundManifest& found) {
  const bool was_attestation = is_attestation(name);  // only its index says so
  const std::lock_guard lock(mutex_);
  known_.put(key_of(name, found.digest),
             {found.text->size(), found.image, found.is_closed, was_attestation});
  for (const BlobInfo& blob : found.manifest->blobs)
    known_.put(key_of(name, blob.digest),
               {blob.bytes, found.image, found.is_closed, blob.attests.has_value()});
}

std::variant<Described, UpstreamReply> Source::describe(Registry& registry, Item item,
                                                        const Caller& caller, Wait wait) {
  const auto before = known(item.name);
  if (before) item.bytes = before->bytes;
  if (before && !before->is_closed)
    if (auto described = registry.describe_public(item, caller)) return *std::move(described);
  const bool serves_private = registry.address().serves_private;
  if (serves_private) wait = Wait::kUntilDown;  // mere silence opens no private image
  const auto has_copy = [&] {
    if (registry.needs_login(item.name.repository)) return false;
    const Time until = net::Loop::now() + (before ? kQueuedSearchTime : kOutageSearchTime);
    if (item.name.digest)
      return find({*item.name.digest}, false, {{}, false, until})[0].has_value();
    if (!parts_.serves_remembered_tags) return false;
    const auto tag = parts_.waiting->look_up(item.name.to_string(), until);
    return tag && !tag->is_withdrawal();
  };
  auto told = registry.describe(item, caller, wait, has_copy, [&] {
    if (!item.name.digest && accepts_all_formats(caller))
      parts_.waiting->remember(item.name.to_string(),
                               agent::NameRecord::withdrawal(engine::wall_clock_seconds()));
  });
  if (serves_private) record_private(*parts_.waiting, item, caller, told);
  return told;
}

void Source::record_layers(ImageName name, FoundManifest found, Caller caller) {
  const auto listed = registry(name.registry);
  if (!listed || !listed->address().serves_private || found.is_remembered) return;
  const std::string key = key_of(name, found.digest);
  std::unique_lock lock(mutex_);
  if (const Time* const due = next_records_.find(key); due && net::Loop::now() < *due) return;
  lock.unlock();
  caller.stop = parts_.waiting->ended();  // the client has its response, and may be gone
  if (found.manifest->is_index) {
    const BlobInfo* const own = found.manifest->find(Platform::of_this_host());
    if (own == nullptr) return;
    name.digest = own->digest;
    auto part = manifest(name, caller, Wait::kUntilDown);
    if (!std::holds_alternative<FoundManifest>(part)) return;
    found = std::get<FoundManifest>(std::move(part));
  }
  const std::vector<BlobInfo>& blobs = found.manifest->blobs;
  for (std::size_t i = 0; i < std::min(blobs.size(), kMaxRecordedLayers); ++i) {
    if (blobs[i].is_elsewhere) continue;
    name.digest = blobs[i].digest;
    const auto told = describe(*listed, {found.manifest->is_index, name}, caller, Wait::kUntilDown);
    const auto* const layer = std::get_if<Described>(&told);
    if (layer == nullptr) return;
    if (caller.retries_upstream)  // containerd, and not a tool that only inspects images
      parts_.waiting->keep({blobs[i].digest, layer->bytes.value_or(blobs[i].bytes), layer->request,
                            found.image, layer->is_closed});
  }
  lock.lock();
  next_records_.put(key, net::Loop::now() + kRecordInterval);
}

std::optional<FoundManifest> Source::cached(const engine::BlobSource& blob) {
  std::unique_lock lock(mutex_);
  const FoundManifest* const kept = manifests_.find(blob_id(blob.digest, blob.blob_kind()));
  if (kept == nullptr) return std::nullopt;
  FoundManifest found = *kept;
  lock.unlock();
  found.image = blob.name;
  parts_.counter->add_hit(found.image);
  // The store must see the use too, or it would evict what a restart and the peers need.
  parts_.waiting->keep(blob, found.text);
  return found;
}

std::optional<FoundManifest> Source::parse(const engine::BlobSource& blob, const SharedText& text,
                                           const std::string& type) {
  if (!text || sha256_of(bytes_of(*text)) != blob.digest) return std::nullopt;
  auto manifest = parse_image_manifest(*text);
  if (!manifest) return std::nullopt;
  FoundManifest found{blob.digest, std::make_shared<const std::string>(*text), nullptr,
                      type.empty() ? manifest->media_type : type, blob.name};
  found.manifest = std::make_shared<const ImageManifest>(*std::move(manifest));
  found.is_closed = blob.is_closed;
  const std::lock_guard lock(mutex_);
  manifests_.put(blob_id(blob.digest, blob.blob_kind()), found, kEntryOverheadBytes + text->size());
  return found;
}

// From the store, from peers, or else by one request, since registries count those as pulls.
Outcome<FoundManifest> Source::read_once(Registry& registry, const std::string& repository,
                                         const engine::BlobSource& blob, std::string type,
                                         const Caller& caller, Wait wait) {
  const auto shared = std::make_shared<SharedRead>(blob.origin.authorizer);
  const std::stop_callback on_gone(caller.stop, [&] { shared->on_turn().request_stop(); });
  engine::BlobSource download = blob;
  download.origin.authorizer = shared;
  SharedText text =
      parts_.sender->read(download, std::min(kSwarmManifestTime, parts_.sender->stall_time()),
                          shared->on_turn().get_token());
  if (!text) {
    UpstreamReply reply = get_manifest(registry, blob, repository, caller, wait);
    if (reply.status() == 429) {
      // Its retries would hold up the next request, which may have a login.
      shared->provide(refused_error(reply.why));
      return std::move(reply).refusal();
    }
    // describe() sends no request for a part of a public image, so an absence may show only here.
    if (reply.status() == 404) {
      shared->provide(SharedText());
      Refused refused = std::move(reply).refusal();
      return Refused{.reason = refused.reason,
                     .why = refused.why,
                     .should_forward = true,
                     .cause = refused.cause};
    }
    if (reply.status() == 200) {
      text = read_body(*reply.response, kMaxImageManifestBytes, caller.stop);
      if (const auto stated = reply.response->answer().header("content-type"); !stated.empty())
        type = stated;
    }
  }
  auto found = parse(blob, text, type);
  shared->provide(found ? found->text : nullptr);
  if (!found) return unreadable_manifest(blob.name);
  return *std::move(found);
}

Outcome<FoundManifest> Source::read(Registry& registry, const ImageName& name, Described described,
                                    const Caller& caller, Wait wait) {
  if (!described.digest || described.bytes.value_or(UINT64_MAX) > kMaxImageManifestBytes)
    return to_be_forwarded(absl::StrCat("the manifest of ", name.to_string(),
                                        " is truncated, or above the limit of ",
                                        kMaxImageManifestBytes, " bytes"));
  const engine::BlobSource blob{*described.digest, *described.bytes, described.request,
                                image_of(name), described.is_closed};
  if (!name.digest && !blob.is_closed && records_tag(caller))
    parts_.waiting->remember(blob.name, {blob.digest, blob.bytes, engine::wall_clock_seconds()});
  if (auto found = cached(blob)) {
    if (!described.type.empty()) found->type = described.type;
    return *std::move(found);
  }
  if (!described.body)
    return read_once(registry, name.repository, blob, described.type, caller, wait);

  auto found = parse(blob, described.body, described.type);
  if (!found) return unreadable_manifest(blob.name);
  parts_.waiting->keep(blob, found->text);
  return *std::move(found);
}

Outcome<FoundManifest> Source::manifest(const ImageName& name, const Caller& caller, Wait wait) {
  if (is_import(name)) return imported_manifest(name, caller);
  const auto listed = registry(name.registry);
  if (listed == nullptr) return not_listed(name);
  auto told = describe(*listed, {true, name}, caller, wait);
  std::optional<agent::NameRecord> tag;
  if (const auto* failure = std::get_if<UpstreamReply>(&told);
      failure != nullptr && !name.digest && parts_.serves_remembered_tags) {
    const bool is_silent = failure->fault == Fault::kSilent;
    if (is_silent || failure->is_down())
      tag = parts_.waiting->look_up(name.to_string(), search_deadline(name, *failure));
    if (tag && tag->is_withdrawal()) tag.reset();
    if (tag && !failure->response && failure->fault != Fault::kOverdue)
      told = describe(*listed, {true, name}, caller, Wait::kUntilDown);
  }
  auto* const failure = std::get_if<UpstreamReply>(&told);
  auto outcome = failure != nullptr
                     ? from_cluster(name, tag, std::move(*failure), caller)
                     : read(*listed, name, std::get<Described>(std::move(told)), caller, wait);
  if (const auto* found = std::get_if<FoundManifest>(&outcome)) learn(name, *found);
  return outcome;
}

// A digest needs no planner. It finds only public blobs, as it does in an outage.
Source::Search Source::search_for_import(const ImageName& name) const {
  const bool is_expected = !name.digest || known(name);
  return {name, false, net::Loop::now() + (is_expected ? kQueuedSearchTime : kOutageSearchTime)};
}

Outcome<FoundManifest> Source::imported_manifest(const ImageName& name, const Caller& caller) {
  const auto tag = name.digest ? agent::ImportedTag{*name.digest}
                               : parts_.waiting->resolve_import(name.to_string());
  if (!tag)
    return Refused{
        .reason = tag.error().cause == Cause::kNotFound ? Refusal::kAbsent : Refusal::kFailed,
        .why = tag.error().message,
        .cause = tag.error().cause};
  const bool is_remembered = !tag->outage.empty();
  if (is_remembered && !parts_.serves_remembered_tags)
    return Refused{Refusal::kOutage, tag->outage};

  auto found = read_from_cluster(tag->digest, search_for_import(name), caller);
  if (!found) return no_copy_of(tag->digest);
  if (is_remembered) parts_.counter->add_remembered(name.to_string(), tag->imported, tag->outage);
  found->is_remembered = is_remembered;
  learn(name, *found);
  return *std::move(found);
}

Outcome<FoundBlob> Source::imported_blob(const ImageName& name, const Caller& caller) {
  // Its manifest has told its length, and a search would double a new host's announces.
  if (const auto before = known(name); before && !caller.head)
    return FoundBlob{{*name.digest, before->bytes, {}, before->image}};

  auto copy = find({*name.digest}, false, search_for_import(name)).front();
  if (!copy) return no_copy_of(*name.digest);
  copy->name = image_of(name);
  return FoundBlob{*std::move(copy)};
}

// The one place that opens private images to a caller whom the registry has not accepted.
Source::Search Source::begin_search(const Item& item, const UpstreamReply& failure,
                                    const Caller& caller) const {
  Registry& listed = *registry(item.name.registry);
  if (!listed.address().serves_private || !failure.is_down() || failure.fault == Fault::kOverdue ||
      !listed.is_down(item, caller.stop))
    return {item.name, false, search_deadline(item.name, failure),
            listed.needs_login(item.name.repository)};
  return {item.name, true,
          net::Loop::now() + (known(item.name) ? kPrivateSearchTime : kOutageSearchTime)};
}

Outcome<FoundManifest> Source::from_cluster(const ImageName& name,
                                            std::optional<agent::NameRecord> tag,
                                            UpstreamReply failure, const Caller& caller) {
  // A digest means the same bytes whatever the registry would say, so a rate limit will do too.
  if (!failure.is_unavailable()) return std::move(failure).refusal();
  Search search = begin_search({true, name}, failure, caller);
  if (search.is_refused) return std::move(failure).refusal();
  if (!name.digest) {
    // The only host with the record does not offer it while it asks for a newer one itself.
    const int attempts = search.takes_private && parts_.serves_remembered_tags ? 2 : 0;
    for (int i = 0; !tag && i < attempts; ++i)
      tag = parts_.waiting->look_up(private_name({true, name}, std::nullopt),
                                    net::Loop::now() + kOutageSearchTime);
    if (!tag || tag->is_withdrawal() || !failure.is_down()) return missed(name, std::move(failure));
    search.until = net::Loop::now() + kQueuedSearchTime;
  }
  auto found = read_from_cluster(name.digest ? *name.digest : tag->digest, search, caller);
  if (!found) return missed(name, std::move(failure));
  // A runtime that stays with the mirror must not lose its own way to a registry that may be up.
  // Otherwise layers may be missing here: the runtime often has them already.
  const bool is_proven_down = failure.response && failure.is_down();
  if (!caller.retries_upstream && !is_proven_down && !is_complete(*found, search, caller)) {
    failure.why += ", and the cluster lacks parts of " + found->image;
    Refused refused = std::move(failure).refusal();
    refused.reason = Refusal::kIncomplete;
    return refused;
  }
  if (tag) parts_.counter->add_remembered(name.to_string(), tag->told, failure.why);
  found->is_remembered = true;
  return *std::move(found);
}

std::optional<FoundManifest> Source::read_from_cluster(const Sha256& digest, const Search& search,
                                                       const Caller& caller) {
  const std::string image = image_of(search.name);
  if (auto found = cached({digest, 0, {}, image})) return found;
  auto blob = find({digest}, true, search).front();
  if (!blob || blob->bytes > kMaxImageManifestBytes) return std::nullopt;
  blob->name = image;
  return parse(*blob, parts_.sender->read(*blob, kPeersOnlyTime, caller.stop), "");
}

// A question that has timed out may never have left the queue, so it is repeated if time allows.
Waiting::Copies Source::find(const std::vector<Sha256>& digests, bool are_manifests,
                             const Search& search) {
  const auto wanted = transformed(digests, [&](const Sha256& digest) -> WantedBlob {
    return {digest, search.takes_private ? private_name({are_manifests, search.name}, digest) : ""};
  });
  for (;;) {
    const Time began = net::Loop::now();
    auto copies = parts_.waiting->find(wanted, search.until);
    const Time now = net::Loop::now();
    if (std::ranges::all_of(copies, [](const auto& copy) { return copy.has_value(); })) {
      const std::lock_guard lock(mutex_);
      last_found_ = now;
      return copies;
    }
    if (now - began < engine::kQuestionTimeout / 2 || now + engine::kQuestionTimeout > search.until)
      return copies;
  }
}

// Whether the cluster has all that this host needs of the image.
// Podman, CRI-O and Docker do not fall back during a pull, so in an outage they get only images
// whose layers are all available.
bool Source::is_complete(FoundManifest image, const Search& search, const Caller& caller) {
  for (int depth = 0; image.manifest->is_index; ++depth) {
    const BlobInfo* own = image.manifest->find(Platform::of_this_host());
    if (own == nullptr || depth == kMaxIndexDepth) return false;
    auto part = read_from_cluster(own->digest, search, caller);
    if (!part) return false;
    image = *std::move(part);
  }
  std::vector<Sha256> digests;
  for (const BlobInfo& blob : image.manifest->blobs)
    if (!blob.is_elsewhere) digests.push_back(blob.digest);
  const auto copies = find(digests, false, search);
  return !image.manifest->names_others &&
         std::ranges::all_of(copies, [](const auto& copy) { return copy.has_value(); });
}

bool Source::survives_outage(const ImageName& name) {
  const auto listed = registry(name.registry);
  const auto deadline = [] { return net::Loop::now() + kQueuedSearchTime; };
  Search search{name, listed != nullptr && listed->address().serves_private, deadline()};
  std::optional<Sha256> digest = name.digest;
  for (const std::string& record : {name.to_string(), private_name({true, name}, std::nullopt)}) {
    const bool is_private = record != name.to_string();
    if (digest || !parts_.serves_remembered_tags || (is_private && !search.takes_private)) break;
    if (const auto tag = parts_.waiting->look_up(record, deadline()); tag && !tag->is_withdrawal())
      digest = tag->digest;
  }
  if (!digest) return false;

  const Caller caller{.stop = parts_.waiting->ended()};
  search.until = deadline();
  const auto found = read_from_cluster(*digest, search, caller);
  search.until = deadline();
  return found && is_complete(*found, search, caller);
}

Time Source::search_deadline(const ImageName& name, const UpstreamReply& failure) const {
  const Time now = net::Loop::now();
  const auto before = known(name);
  if (failure.is_down() && before && !before->is_closed) return now + kQueuedSearchTime;
  const std::lock_guard lock(mutex_);
  if (failure.is_down() && (failure.response || now < last_found_ + kQueuedSearchTime))
    return now + kOutageSearchTime;
  const bool is_new_digest = name.digest && !before;
  const Time* const miss = misses_.find(name.registry + "/" + name.repository);
  const bool is_repeated = is_new_digest && miss != nullptr && now < *miss + kMissMemory;
  return now + (is_repeated ? kRepeatedSearchTime : kUnreachableSearchTime);
}

Refused Source::missed(const ImageName& name, UpstreamReply failure) {
  const std::lock_guard lock(mutex_);
  misses_.put(name.registry + "/" + name.repository, net::Loop::now());
  return std::move(failure).refusal();
}

Outcome<FoundBlob> Source::blob(const ImageName& name, const Caller& caller, Wait wait) {
  if (is_import(name)) return imported_blob(name, caller);
  const auto listed = registry(name.registry);
  if (listed == nullptr) return not_listed(name);
  auto told = describe(*listed, {false, name}, caller, wait);
  if (auto* described = std::get_if<Described>(&told)) {
    if (!described->bytes)
      return to_be_forwarded(name.registry + " does not state the length of " + name.to_string());
    return FoundBlob{{*name.digest, *described->bytes, std::move(described->request),
                      image_of(name), described->is_closed}};
  }
  auto& failure = std::get<UpstreamReply>(told);
  if (!failure.is_unavailable()) return std::move(failure).refusal();
  const auto before = known(name);
  // A runtime that got the manifest here may have no other way.
  Search search = begin_search({false, name}, failure, caller);
  if (search.is_refused) return std::move(failure).refusal();
  if (before && !before->is_closed && !caller.retries_upstream)
    search.until = std::max(search.until, net::Loop::now() + kOutageSearchTime);
  auto copy = find({*name.digest}, false, search).front();
  if (!copy) return missed(name, std::move(failure));
  if (before) copy->bytes = before->bytes;  // a manifest's length counts before a peer's
  copy->name = image_of(name);
  return FoundBlob{*std::move(copy), true};
}

}  // namespace p2p::images
