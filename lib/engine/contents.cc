#include "engine/contents.h"

#include <sys/stat.h>

#include <algorithm>
#include <set>

#include "absl/container/flat_hash_set.h"
#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "base/hex_id.h"
#include "base/local_time.h"
#include "base/units.h"
#include "content/bare_id.h"
#include "crypto/digest.h"
#include "engine/access.h"
#include "engine/cache/cache.h"
#include "engine/cache/evictor.h"
#include "engine/cache/older.h"
#include "engine/network.h"
#include "engine/path_access.h"
#include "engine/siblings/siblings.h"
#include "engine/stored_list.h"
#include "engine/transfer_queries.h"
#include "engine/url/sync/url_blob.h"
#include "net/jobs.h"
#include "net/log.h"
#include "origin/url.h"
#include "storage/scan/scan.h"

namespace p2p::engine {
namespace {

// A shorter prefix of an id would let a typing error match.
constexpr std::size_t kMinIdDigits = 4;
constexpr std::size_t kShownCandidates = 8, kShownIdDigits = 12;

// Keeps the most recently used entries, if there are more than a node can host.
void drop_excess(std::vector<Left>& all) {
  std::ranges::sort(all, std::greater(), [](const Left& each) { return each.record.last_used; });
  for (const bool blobs : {false, true}) {
    const std::size_t most = blobs ? kMaxBlobs : kMaxContents;
    std::size_t count = 0;
    std::erase_if(
        all, [&](const Left& each) { return each.record.is_blob() == blobs && ++count > most; });
    if (count > most)
      net::log_warn("the store has ", count, blobs ? " image blobs" : " contents",
                    ", above the agent's limit of ", most, "; the rest are not served");
  }
}

bool is_unfinished_download(const CacheEntry& entry) {
  return entry.record.is_blob() && !entry.is_complete() && !entry.is_repairing &&
         entry.record.in_store();
}

// Whether `consumer` may take the files of `earlier`, whose entry is then removed.
bool may_take_over(const Transfer& earlier, const Consumer& consumer) {
  if (!is_unfinished_download(earlier.entry()) || earlier.is_replica()) return false;

  const bool would_lose_pin = !consumer.pins && earlier.entry().record.is_pinned();
  return !would_lose_pin && !earlier.consumers().any(&Consumer::wants_files);
}

// The data of an unfinished download that the other does not take over is lost, so it must be
// mostly the same. After a restart, only its URL and patterns tell.
bool is_earlier_listing(const CacheEntry& earlier, const BlobSource& blob) {
  if (earlier.record.blob()->selection == 0) return false;
  if (earlier.record.blob()->selection == blob.selection)
    return earlier.partial_bytes <= kMaxOlderRatio * blob.bytes;
  if (!earlier.ids || !earlier.manifest || earlier.ids->size() != earlier.manifest->entries.size())
    return false;
  std::set<Digest> keys;
  for (const FileId& id : *blob.ids) keys.insert(id.key);
  std::uint64_t common = 0;
  for (std::size_t i = 0; i < earlier.ids->size(); ++i)
    if (keys.contains((*earlier.ids)[i].key)) common += earlier.manifest->entries[i].size_bytes;
  return earlier.record.bytes <= kMaxOlderRatio * common;
}

// Decides which unloaded lists a download searches for its files. It must not take much longer to
// load them than to download the files.
class SearchBudget {
 public:
  SearchBudget(const EntryRecord& wanted, std::size_t wanted_entries)
      : name_(wanted.name),
        entries_(kLeastEntries + wanted.bytes / kBytesPerEntry + wanted_entries * kVersions) {}

  // Call it for the newest entries first.
  bool admits(const CacheEntry& stored) {
    const bool is_newest_relative =
        is_related(stored.record.name) && seen_.insert(stored.record.name).second;
    if (is_newest_relative) return true;
    if (stored.listed_entries() > entries_) return false;
    entries_ -= stored.listed_entries();
    return true;
  }

 private:
  static constexpr std::uint64_t kLeastEntries = 50'000, kBytesPerEntry = 16'384, kVersions = 4;

  // Another version, or a prefix above or below the wanted one.
  bool is_related(const std::string& name) const {
    const std::vector<std::string> own = topics_of(name_), other = topics_of(name);
    if (own.empty() || other.empty()) return name == name_;
    return std::ranges::count(own, other.front()) > 0 || std::ranges::count(other, own.front()) > 0;
  }

  std::string name_;
  std::uint64_t entries_;
  std::set<std::string> seen_;
};

// The location of such a file is part of its key, so no other one can stand in for it.
bool is_file_of_url(const CacheEntry& entry) {
  const bool is_file = entry.manifest && entry.manifest->root == Manifest::Root::kFile;
  return is_file && entry.record.is_blob() && entry.record.blob()->kind == BlobKind::kUrl;
}

bool is_named_by_digest(const EntryRecord& record) {
  return record.is_blob() && record.blob()->kind <= BlobKind::kClosed;
}

// Drops the single files that the wanted content cannot have.
void drop_other_files(std::vector<const CacheEntry*>& stored, const EntryRecord& record,
                      const Manifest& wanted) {
  absl::flat_hash_set<std::uint64_t> sizes;
  std::erase_if(stored, [&](const CacheEntry* each) {
    if (each->listed_entries() != 1) return false;
    if (sizes.empty())
      for (const p2p::Entry& entry : wanted.entries) sizes.insert(entry.size_bytes);
    if (!sizes.contains(each->record.bytes)) return true;
    if (wanted.entries.size() != 1 || record.is_blob()) return false;

    const Manifest& other = *each->manifest_or_sample();
    return other.chunk_bytes == wanted.chunk_bytes && other.chunk_hashes != wanted.chunk_hashes;
  });
}

// It may be loading its list.
bool is_served(const Transfer& transfer) {
  return transfer.step() == Step::kServing ||
         (transfer.entry().unloaded && transfer.entry().is_complete());
}

void warn_about_access(const Contents& contents, const Network& network) {
  const bool has_key = !network.config().cluster_keys.empty();
  const auto count = std::ranges::count_if(contents.all(), [&](const auto& each) {
    const CacheEntry& entry = each.second->entry();
    return !entry.is_unknown && (has_key ? access_of(entry.record, network) == Access::kLink
                                         : !entry.record.has_link_secret);
  });
  if (count == 0) return;
  net::log_warn(
      count, count == 1 ? " stored content is " : " stored contents are ",
      has_key ? "open to anyone with the link, without the cluster key; see `p2p list`"
              : "protected by a cluster key and not served, since the agent has no --cluster-key");
}

OpenOldSources open_as_older(const Transfer& transfer, Cache* cache) {
  return [list = StoredList(cache, transfer.entry()), record = transfer.entry().record,
          path = transfer.data_path()]() -> Result<std::vector<OldSource>> {
    // The entry may be gone by now, which costs only bytes.
    const auto manifest = list.manifest().value_or(nullptr);
    if (!manifest) return std::vector<OldSource>();
    auto files = FileSet::open(manifest, path, read_mode(record.tree()), record.parts());
    if (!files) return std::vector<OldSource>();
    return std::vector{OldSource{manifest->layout(), *std::move(files), manifest}};
  };
}

}  // namespace

Status Contents::load() {
  P2P_ASSIGN(std::vector<Left> saved, context_.cache->catalog()->load(context_.is_daemon));
  drop_excess(saved);
  for (const Left& left : saved) context_.cache->on_loaded(left.record);
  for (Left& left : saved) restore(std::move(left));
  if (context_.is_daemon) warn_about_access(*this, context_.network);
  return {};
}

void Contents::restore(Left left) {
  Transfer& transfer = add(left.record.content, context_.cache);
  const CacheEntry& entry = transfer.entry();
  const bool had_key = has_cluster_key(left.record), had_secret = left.record.has_link_secret;
  const bool is_closed_now = follow_keys(left.record, context_.network) && had_secret;
  const bool is_changed = (had_key || is_closed_now) && context_.is_daemon;
  transfer.edit().load(std::move(left), is_changed, *context_.store_time());
  if (is_changed) transfer.edit().flush();  // the old record may have a cluster key

  if (entry.is_unknown) {
    net::log_warn(entry.title(), " is not served: ", entry.problem.text,
                  entry.is_unreadable ? ". It is kept until the file can be read"
                                      : ". Fetch it again by its link, or remove it");
  } else if (entry.record.is_transient && !entry.record.is_pinned()) {
    remove(entry.record.content);
  } else if (context_.is_daemon || origin::scheme_traits(entry.record.name).is_object_store) {
    const auto& catalog = context_.cache->catalog();
    if (entry.record.is_seeded()) {
      context_.cache->remove_data(entry);  // of an unfinished copy
      // At once, so that even the first request may take a missing manifest for lost.
      if (const auto held = catalog->load_manifest(entry.record))
        transfer.edit().set_manifest(held->manifest, false);
      if (entry.record.exposure == Exposure::kUndecided)
        expose_seeded_path(entry.record, !entry.manifest || has_private_paths(*entry.manifest));
      if (entry.listed_entries() >= kMinUnloadedEntries) transfer.edit().unload_list();
    } else if (entry.is_complete()) {
      // At once, or an early request would evict entries for files that are counted twice.
      const auto index = catalog->load_index(entry.record);
      context_.cache->files().set(entry.record.content, index);
      if (index && index->size() >= kMinUnloadedEntries)
        context_.cache->files().unload(entry.record.content);
    }
    transfer.restore();
  }
}

// Versions up to 0.9.0 do not record who has seeded a path, so its owner stands in.
void Contents::expose_seeded_path(const EntryRecord& record, bool has_private_paths) {
  const auto examine = [path = record.source()] {
    struct stat status {};
    const bool exists = stat(path.c_str(), &status) == 0;
    return std::pair(lies_in_closed_folder({path}),
                     exists ? Requester(User{status.st_uid}) : Requester());
  };
  run_job(context_.loop, record.source(), net::Loop::Job::kShort, examine,
          lifetime_.guard([=, this, id = record.content](const std::pair<bool, Requester>& found) {
            if (get(id) == nullptr) return;
            get(id)->edit().expose(has_private_paths || found.first);
            get(id)->edit().add_user(found.second);
          }));
}

Status Contents::reread(const ContentId& id) {
  Transfer* const transfer = get(id);
  if (transfer == nullptr || !transfer->entry().is_unreadable) return {};
  if (!transfer->entry().is_unknown) {
    if (transfer->step() == Step::kIdle) transfer->restore();
    return {};
  }
  std::optional<Left> left = context_.cache->catalog()->load_one(id);
  if (left && left->is_unreadable)
    return left->problem->reworded(left->problem->message,
                                   ". Make it readable, or delete the content with `p2p rm ",
                                   id.hex().substr(0, kShownIdDigits), "`");
  erase(id);
  if (left) restore(*std::move(left));
  return {};
}

void Contents::on_keys_changed() {
  for (const auto& [id, transfer] : transfers_)
    if (EntryRecord record = transfer->entry().record; follow_keys(record, context_.network))
      transfer->edit().set_access(record);
}

void Contents::change_access(Transfer& transfer, const Link& link) {
  EntryRecord record = transfer.entry().record;
  set_access(record, link, context_.network);
  add_addresses(record.trackers, link.trackers);
  // The other seeders serve the old link only.
  std::erase_if(record.seeders, [&](const HostPort& seeder) {
    return std::ranges::count(link.seeders, seeder) == 0;
  });
  net::log_info(transfer.entry().title() + (record.has_link_secret
                                                ? " is now open to anyone with its link"
                                                : " is now protected by the cluster key"));
  transfer.edit().set_access(record);
  transfer.edit().save();
  transfer.restore();
}

Transfer& Contents::add(const ContentId& id, std::shared_ptr<Storage> storage, EntryKind kind) {
  may_have_objects_.insert(id);
  may_have_layers_.insert(id);
  transfers_[id] = std::make_unique<Transfer>(context_, std::move(storage), id, std::move(kind),
                                              [this, id] { remove(id); });
  return *(awake_[id] = get(id));
}

void Contents::erase(const ContentId& id) {
  get(id)->wake();
  awake_.erase(id);
  may_have_objects_.erase(id);
  may_have_layers_.erase(id);
  transfers_.erase(id);
}

void Contents::flush() {
  for (auto next = awake_.begin(); next != awake_.end();) {
    Transfer* const transfer = (next++)->second;
    if (!transfer->flush()) continue;

    const std::uint64_t bytes = transfer->entry().counted_bytes();
    resting_bytes_ += bytes;
    awake_.erase(transfer->entry().record.content);
    transfer->rest([this, transfer, bytes] {
      resting_bytes_ -= bytes;
      awake_[transfer->entry().record.content] = transfer;
    });
  }
}

Result<Transfer*> Contents::entry_for(const ContentId& id, Consumer& consumer) {
  P2P_TRY(reread(id));
  Transfer* const transfer = get(id);
  if (transfer == nullptr || std::holds_alternative<StoredSource>(consumer.request.source))
    return transfer;
  const EntryRecord& record = transfer->entry().record;
  if (record.is_blob() == consumer.blob.has_value()) return transfer;
  const Error wrong_link{ErrorCode::kUsage,
                         "the link has the id of a file from a web server or a registry; fetch it "
                         "by its URL or name",
                         Cause::kNotFound};
  if (record.is_blob()) return wrong_link;
  consumer.pins |= record.is_pinned() && transfer->entry().is_unknown;
  transfer->consumers().fail(wrong_link);
  remove(id);
  return nullptr;
}

bool Contents::take_over_files(EntryEditor& edit, const Consumer& consumer) {
  const BlobSource& blob = *consumer.blob;
  if (blob.selection == 0 || !consumer.wants_files()) return false;
  const CacheEntry* largest = nullptr;
  for (const auto& [id, transfer] : transfers_) {
    if (!may_take_over(*transfer, consumer)) continue;
    const CacheEntry& other = transfer->entry();
    const bool is_largest = other.partial_bytes > (largest != nullptr ? largest->partial_bytes : 0);
    if (is_largest && is_earlier_listing(other, blob)) largest = &other;
  }
  if (largest == nullptr) return false;
  const ContentId earlier = largest->record.content, heir = edit.entry().record.content;
  edit.take_over(*largest);
  get(earlier)->edit().set_stored(0);
  context_.cache->change(
      [=](const Catalog& catalog) { return catalog.move_partial(earlier, heir); });
  context_.network.pass_on_stores(earlier, heir);
  remove(earlier);
  return true;
}

void Contents::remove(ContentId id, OnDone done) {
  Transfer& transfer = *transfers_.at(id);
  const CacheEntry entry = transfer.entry();
  transfer.consumers().fail(interrupted_error("the content was removed from the agent's store"));
  erase(id);
  context_.counters.removed += !entry.record.is_seeded() && !entry.record.is_transient;
  if (context_.cache) return context_.cache->remove(entry, std::move(done));
  if (done) context_.loop.post([done] { done({}); });
}

Transfer* Contents::get(const ContentId& id) const {
  const auto found = transfers_.find(id);
  return found == transfers_.end() ? nullptr : found->second.get();
}

bool Contents::is_visible(const ContentId& id, const Requester& user) const {
  const Transfer* const transfer = get(id);
  return transfer != nullptr && (transfer->entry().record.admits(user) || transfer->is_replica());
}

std::optional<ContentId> Contents::find_whole_id(const std::string& text,
                                                 const Requester& user) const {
  const auto id = id_of_hex<ContentId>(text);
  if (!id || get(*id) == nullptr) return std::nullopt;
  // The id of a blob follows from its URL.
  const bool is_link =
      !entry(*id)->record.is_blob() && !context_.network.config().cluster_keys.empty();
  return is_link || is_visible(*id, user) ? id : std::nullopt;
}

Result<ContentId> Contents::find(const std::string& given, const Requester& user) const {
  if (const auto id = find_whole_id(given, user)) return *id;

  const std::string text = origin::without_sas(given);
  const net::ClusterKeys& keys = context_.network.node().transport().cluster_keys();
  std::vector<const EntryRecord*> found;
  std::string advice = "; `p2p list` shows its contents";
  if (looks_like_id(text)) absl::StrAppend(&advice, ". ", kHowToGetLink);
  for (const auto& [id, transfer] : transfers_) {
    const EntryRecord& record = transfer->entry().record;
    if (!is_visible(id, user)) {
      if (link_text_of(id) == text && find_whole_id(id.hex(), user)) return id;
      continue;
    }
    if (id.hex() == text || (record.is_blob() && record.blob()->digest.hex() == text)) return id;
    const auto is_swarm = [&](const Secret& psk) {
      return swarm_id_of(record.content, psk).hex().starts_with(text);
    };
    const bool by_id = text.size() >= kMinIdDigits &&
                       (id.hex().starts_with(text) || link_text_of(id).starts_with(text) ||
                        std::ranges::any_of(keys.equivalents(record.psk), is_swarm));
    if (by_id || (!text.empty() && (record.name == text || record.source() == text)))
      found.push_back(&record);
    else if (record.is_blob() && record.name.ends_with("/" + text))
      advice = "; a download is named by its URL, like " + record.name;
    else if (record.is_blob() && record.name == text + kChangedFiles)
      advice = absl::StrCat(", only the changed files of its updates; ", kHowToStoreWhole);
  }
  if (found.size() == 1) return found.front()->content;
  if (found.empty())
    return usage_error(
        Cause::kNotFound, "the agent has no content with the name or id prefix '", text, "'",
        text.size() < kMinIdDigits
            ? absl::StrCat(" (an id prefix needs at least ", kMinIdDigits, " digits)")
            : "",
        advice);

  std::ranges::stable_sort(found, std::greater(), &EntryRecord::added);
  std::vector<std::string> each;
  for (const EntryRecord* record : found)
    if (each.size() < kShownCandidates)
      each.push_back(absl::StrCat(record->content.hex().substr(0, kShownIdDigits), " (",
                                  record->source().empty() ? record->name : record->source(), ", ",
                                  format_bytes(record->bytes), ", added ",
                                  local_time_text(record->added), ")"));
  return usage_error("'", text, "' matches ", found.size(),
                     " contents; pass one of these ids, the newest first: ",
                     absl::StrJoin(each, ", "), found.size() > each.size() ? ", ..." : "");
}

Result<std::vector<ContentId>> Contents::find_all(const std::string& text,
                                                  const Requester& user) const {
  if (const auto id = find_whole_id(text, user)) return std::vector{*id};

  const std::string name = origin::without_sas(text);
  const auto is_named = [&](const EntryRecord& record) {
    return record.name == name || (context_.stores_changes && record.name == name + kChangedFiles);
  };
  std::vector<ContentId> blobs;
  for (const auto& [id, transfer] : transfers_)
    if (const EntryRecord& record = transfer->entry().record;
        record.is_blob() && is_named(record) && is_visible(id, user))
      blobs.push_back(id);
  if (!blobs.empty()) return blobs;

  std::vector<std::string> words = absl::StrSplit(text, ',');
  const auto is_id = [](const std::string& word) {
    return word.size() == 2 * sizeof(ContentId) && std::ranges::all_of(word, absl::ascii_isxdigit);
  };
  if (!std::ranges::all_of(words, is_id)) words = {text};
  for (const std::string& word : words) P2P_SET(blobs.emplace_back(), find(word, user));
  return blobs;
}

std::optional<std::uint64_t> Contents::bytes_of_blob(const ContentId& id) const {
  const Transfer* const transfer = get(id);
  if (transfer == nullptr) return std::nullopt;
  const CacheEntry& entry = transfer->entry();
  const bool is_intact = entry.is_complete() && entry.problem.kind == Problem::Kind::kNone;
  return is_intact || is_in_use(*transfer) ? std::optional(entry.record.bytes) : std::nullopt;
}

std::optional<std::uint64_t> Contents::bytes_of_file(const Sha256& digest) const {
  if (const auto bytes = bytes_of_blob(blob_id(digest, BlobKind::kOpen))) return bytes;
  EntryRecord wanted;
  wanted.kind = StoredBlob{digest};
  const Digest key = FileId::of_digest(digest).key;
  for (const FileSource& source : load_sources_by_key(sources_for(wanted), {key}))
    for (std::size_t i = 0; source.by_digest && i < source.index->size(); ++i)
      if ((*source.index)[i].key == key) return source.manifest->entries[i].size_bytes;
  return std::nullopt;
}

// A store may have thousands of objects or layers, which must not each visit all the others.
std::vector<Transfer*> Contents::candidates_for(const EntryRecord& record) const {
  const CacheEntry* const own = entry(record.content);
  const bool is_object =
      own != nullptr && is_file_of_url(*own) && origin::scheme_traits(record.name).is_object_store;

  std::vector<Transfer*> candidates;
  if (is_named_by_digest(record)) {
    std::erase_if(may_have_layers_,
                  [this](const ContentId& id) { return is_named_by_digest(entry(id)->record); });
    for (const ContentId& id : may_have_layers_) candidates.push_back(get(id));
    for (const BlobKind kind : {BlobKind::kOpen, BlobKind::kClosed})
      if (Transfer* const same = get(blob_id(record.blob()->digest, kind)))
        candidates.push_back(same);
    return candidates;
  }
  if (!is_object) {
    for (const auto& [id, transfer] : transfers_) candidates.push_back(transfer.get());
    return candidates;
  }

  std::erase_if(may_have_objects_, [this](const ContentId& id) {
    return entry(id) == nullptr || is_file_of_url(*entry(id));
  });
  for (const ContentId& id : may_have_objects_) candidates.push_back(get(id));
  return candidates;
}

OpenOldSources Contents::older_versions_of(const ContentId& id) const {
  const Transfer* const own = get(id);
  if (own == nullptr || !own->entry().manifest || own->entry().record.is_blob()) return nullptr;

  std::vector<OpenOldSources> openers;
  for (const std::filesystem::path& path : own->older_paths()) openers.push_back(older_at({path}));
  // An agent reads a request's versions through its command, and only during the download.
  if (!context_.cache)
    for (const auto& consumer : own->consumers().all())
      if (consumer->request.older) openers.push_back(consumer->request.older);

  // A user's folder on another disk could hang, and with it all uploads from this one.
  const MountPoint mount = mount_of(own->data_path());
  std::vector<const CacheEntry*> intact;
  for (const auto& [other, transfer] : transfers_)
    if (const CacheEntry& each = transfer->entry();
        lends_whole(each) && each.problem.kind == Problem::Kind::kNone &&
        (each.record.in_store() || mount_of(transfer->data_path()) == mount))
      intact.push_back(&each);
  for (const ContentId& older : newest_versions(own->entry(), intact))
    openers.push_back(open_as_older(*get(older), context_.cache.get()));
  if (openers.empty()) return nullptr;

  return [openers = std::move(openers)] {
    std::vector<OldSource> sources;
    for (const OpenOldSources& open : openers) {
      const auto opened = open();
      if (opened)
        sources.insert(sources.end(), opened->begin(), opened->end());
      else
        net::log_warn(opened.error().message);
    }
    return sources;
  };
}

std::vector<FileSource> Contents::sources_for(const EntryRecord& record, bool with_targets) const {
  std::vector<const CacheEntry*> served;
  for (const Transfer* const transfer : candidates_for(record)) {
    const CacheEntry& entry = transfer->entry();
    if (!context_.cache || entry.record.content == record.content || !is_served(*transfer))
      continue;
    if (entry.record.in_store() || (with_targets && entry.record.target() != nullptr))
      served.push_back(&entry);
  }

  const Transfer* const own = get(record.content);
  if (own != nullptr && own->entry().manifest)
    drop_other_files(served, record, *own->entry().manifest);
  // Only an entry that was repaired has an intact copy of a corrupt file that several share.
  const bool is_repair = own != nullptr && own->entry().is_repairing;
  std::ranges::sort(served, std::greater(), [&](const CacheEntry* each) {
    return std::tuple(is_repair ? each->repairs : 0, each->record.added, each->touched);
  });
  std::vector<FileSource> sources;
  SearchBudget budget(record, own != nullptr ? own->entry().listed_entries() : 0);
  RecentVersions recent;
  for (const CacheEntry* const entry : served) {
    if (!is_repair &&
        !recent.admits(context_.cache->files(), entry->record.content, entry->record.name))
      continue;

    FileSource source =
        StoredList(context_.cache.get(), *entry).as_source(context_.cache->data_of(entry->record));
    allow_sharing(source, entry->record, record, context_.network);
    source.verified_at = entry->record.verified_at;
    if (entry->problem.kind == Problem::Kind::kNone)
      source.evidence = [catalog = context_.cache->catalog(), id = entry->record.content] {
        return catalog->load_hashes(id).value_or({}).files;
      };

    const bool may_share = source.by_version || source.by_digest || source.by_bytes;
    const bool is_usable = source.is_loaded()
                               ? source.index && source.index->size() == entry->listed_entries()
                               : may_share && (is_repair || budget.admits(*entry));
    if (is_usable) sources.push_back(std::move(source));
  }
  return sources;
}

std::uint64_t Contents::stored_bytes() const {
  std::uint64_t bytes = resting_bytes_;
  for (const auto& [id, transfer] : awake_) bytes += transfer->entry().counted_bytes();
  return bytes - std::min(bytes, context_.cache ? context_.cache->files().saved_bytes() : 0);
}

}  // namespace p2p::engine
