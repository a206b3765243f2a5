#include "engine/seed/seeder.h"

#include <algorithm>
#include <set>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "content/private_entries.h"
#include "crypto/digest.h"
#include "engine/access.h"
#include "engine/cache/cache.h"
#include "engine/cache/evictor.h"
#include "engine/path_access.h"
#include "engine/storage.h"
#include "engine/stored_list.h"
#include "net/jobs.h"
#include "net/log.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "storage/scan/scan.h"

namespace p2p::engine {

struct Scanned {
  Scan scan;
  Bytes encoded;
  bool is_cached = false;  // the cache has an intact copy
  // Earlier seeds of these paths with other options, whose files are unchanged.
  std::set<ContentId> coexisting = {};
  // The options that give its id, if those of the request do not.
  std::optional<TreeOptions> tree = std::nullopt;
  bool has_closed_folder = false;  // above a path
};

namespace {

constexpr Duration kHashingEventInterval = std::chrono::milliseconds(200);
// Callers of check_paths() wait at most this long.
constexpr Duration kCheckWait = std::chrono::seconds(1);
// A larger folder is checked by a sample of its files.
constexpr std::size_t kMaxCheckedFiles = 10'000;

// A seeded path or the target of `--copy none`. Empty for data in the store.
std::string user_path_of(const EntryRecord& record) {
  return record.target() != nullptr ? record.target()->path : record.source();
}

// An agent reads nothing for a user who could not read it alone.
Status check_access(const SeedRequest& request, const Scan& scan) {
  if (!request.user) return {};
  const std::filesystem::path& root = scan.root.empty() ? request.paths.front() : scan.root;
  P2P_TRY(check_may_read(request.user, *scan.manifest, root, scan.parts, &scan.record.files));
  for (const std::filesystem::path& older : request.older)
    if (const auto listed = list_path(older))
      P2P_TRY(check_may_read(request.user, *listed->manifest, older));
  return {};
}

Status check_files_of(const CacheEntry& entry, const StoredList& list) {
  const EntryRecord& record = entry.record;
  const std::string path = user_path_of(record);
  const bool is_sampled = entry.unloaded && entry.unloaded->entries > kMaxCheckedFiles;
  auto manifest = is_sampled ? entry.unloaded->sample : list.manifest().value_or(nullptr);
  if (!manifest) return {};
  P2P_ASSIGN(const auto files,
             FileSet::open(std::move(manifest), path, read_mode(record.tree()), record.parts()));
  return files->check_lengths(kMaxCheckedFiles);
}

// Reads no data. The flag says that the path itself is gone.
std::pair<Status, bool> check_path(const CacheEntry& entry, const StoredList& list) {
  const std::string path = user_path_of(entry.record);
  const Result<bool> exists = path_exists(path);
  if (!exists) return {exists.error(), false};
  if (!*exists) return {io_error(Cause::kNotFound, path + " no longer exists"), true};
  return {check_files_of(entry, list), false};
}

Result<Scanned> check_against(ByteView encoded, const std::filesystem::path& path,
                              const ScanOptions& options) {
  const FileSet::Mode mode = read_mode(options.tree);
  P2P_ASSIGN(Manifest manifest, decode_manifest(encoded));
  Scanned checked{{std::make_shared<const Manifest>(std::move(manifest))},
                  Bytes(encoded.begin(), encoded.end())};
  Scan& scan = checked.scan;
  // The stamps come first, so that a change during the check is noticed later.
  P2P_ASSIGN(const auto before, FileSet::open(scan.manifest, path, mode));
  const std::int64_t look_ns = file_clock_ns();
  P2P_ASSIGN(const auto stamps, before->take_stamps());
  P2P_ASSIGN(scan.files, open_checked_source(scan.manifest, path, options.job, mode));
  scan.record = {scan.manifest->chunk_bytes, {}, scan.manifest->chunk_hashes, scan.manifest->cuts};
  for (const FileStamp& stamp : stamps)
    scan.record.files.push_back(FileEvidence::of_settled_read(stamp, look_ns));
  return checked;
}

Result<Scanned> scan_for(const SeedRequest& request, const ScanOptions& options) {
  const std::filesystem::path& path = request.paths.front();
  // The scan has the better error for a path that cannot be examined.
  if (const std::string seen = request.identity.empty() ? "" : identity_of(request.paths);
      !seen.empty() && seen != request.identity)
    return io_error("the agent sees another file or folder at " + path.string());

  if (request.link_manifest)
    return check_against(encode_manifest(*request.link_manifest), path, options);
  if (request.link && !request.manifest.empty())
    if (const auto kept = read_whole_file(request.manifest, kMaxManifestBytes);
        kept && content_id_of(bytes_of(*kept)) == request.link->content)
      return check_against(bytes_of(*kept), path, options);
  P2P_ASSIGN(Scan scan, scan_with_either_cuts(options, std::bind_front(scan_paths, request.paths)));
  Bytes encoded = encode_manifest(*scan.manifest);
  if (request.link && request.link->content != content_id_of(encoded))
    return corrupt_error(path.string() +
                         (request.paths.size() > 1 ? " and the other paths do" : " does") +
                         " not match the link");
  return Scanned{std::move(scan), std::move(encoded)};
}

// The entry's record is about to describe the store's files instead.
void keep_hashes_of_path(const Catalog& catalog, const EntryRecord& record) {
  const auto key = HashCache::key_of(record.source(), 0);
  const auto hashes = catalog.load_hashes(record.content);
  if (key && hashes) (void)catalog.copied_paths().save(*key, *hashes);
}

std::optional<HashRecord> known_hashes(const Catalog& catalog, const std::filesystem::path& path,
                                       const std::vector<CacheEntry>& earlier) {
  if (!earlier.empty())
    if (auto known = catalog.load_hashes(earlier.back().record.content)) return *std::move(known);
  const auto key = HashCache::key_of(path, 0);
  return key ? catalog.copied_paths().load(*key) : std::nullopt;
}

Status copy_into(const Catalog& catalog, EntryRecord record,
                 const std::shared_ptr<const Manifest>& manifest,
                 const std::vector<FileSource>& sources, const std::stop_token& stop) {
  StoreOptions options{.overwrite = true};
  options.resume_job.stop = stop;
  options.salvage = user_path_of(record);
  options.salvage_mode = read_mode(record.tree());
  options.salvage_parts = record.parts();
  const EntryRecord seeded = record;
  record.move_to_store();
  options.keeps_links = true;
  options.shared =
      share_files({record.content, catalog.data_of(record), manifest, nullptr, sources}, stop);
  P2P_ASSIGN(const auto store,
             Store::open(manifest, record.content, catalog.data_of(record), options));
  if (!store->resumed().all()) {
    P2P_TRY(store->discard());
    return corrupt_error(options.salvage.string() + " has changed since it was " +
                         (seeded.is_seeded() ? "seeded" : "fetched"));
  }
  P2P_TRY(store->commit());
  if (seeded.is_seeded()) keep_hashes_of_path(catalog, seeded);
  P2P_TRY(catalog.seal(record, manifest));
  return {};
}

bool is_served_from_path(const Transfer* transfer) {
  return transfer != nullptr && !user_path_of(transfer->entry().record).empty();
}

Error removed_during_copy() {
  return usage_error(Cause::kNotFound,
                     "the content was removed from the agent while it was being copied");
}

// Touches no disk. A wrong guess only supplies hashes that no file matches.
bool may_be_same(const EntryRecord& record, const std::vector<std::filesystem::path>& paths) {
  const FileSet::Parts parts = record.parts();
  if (paths.size() == 1) return parts.empty() && record.source() == paths.front().native();
  return parts.size() == paths.size() && std::ranges::all_of(paths, [&](const auto& path) {
           return parts.contains((path / "").parent_path().filename().string());
         });
}

bool has_same_options(const CacheEntry& earlier, const SeedRequest& request,
                      const Manifest& manifest) {
  const Manifest* const known = earlier.manifest_or_sample();
  return earlier.record.tree() == request.tree && earlier.record.name == manifest.name &&
         (known == nullptr || known->chunk_bytes == manifest.chunk_bytes);
}

// The options with which 0.8.0 makes a manifest of the same files.
TreeOptions without_marks(TreeOptions tree, bool cuts_at_files) {
  tree.cuts_at_files = cuts_at_files;
  tree.private_entries.reset();
  tree.records_excludes = false;
  return tree;
}

// Returns the scan that has the id of an earlier seed without marks, if there is one; see
// SeedRequest::keeps_id. `changed` gets the earlier seeds whose files have changed.
Result<std::optional<Scanned>> scan_for_earlier_id(const SeedRequest& request, ScanOptions options,
                                                   const std::vector<CacheEntry>& earlier,
                                                   std::set<ContentId>& changed) {
  const auto has_new_id = [&](const CacheEntry& each) {
    return each.record.tree() == request.tree;
  };
  if (!request.keeps_id || request.link || std::ranges::any_of(earlier, has_new_id))
    return {std::nullopt};

  options.on_refused = nullptr;
  for (auto each = earlier.rbegin(); each != earlier.rend(); ++each) {
    SeedRequest before = request;
    before.tree = without_marks(request.tree, each->record.tree().cuts_at_files);
    if (each->record.tree() != before.tree) continue;

    options.tree = before.tree;
    if (request.tree.private_entries == PrivateEntries::kRefuse ||
        request.tree.private_entries == PrivateEntries::kOpen)
      options.tree.private_entries = request.tree.private_entries;
    Result<Scanned> scanned = scan_for(before, options);
    if (!scanned && scanned.error().code == ErrorCode::kInterrupted) return scanned.error();
    if (!scanned) continue;

    if (content_id_of(scanned->encoded) == each->record.content) {
      scanned->tree = before.tree;
      if (request.tree.records_excludes)
        scanned->scan.notes.emplace_back(
            "this path keeps its link, whose excludes protect nothing from fetch --delete; pass "
            "--private keep for a new link that does");
      return {*std::move(scanned)};
    }
    if (has_same_options(*each, before, *scanned->scan.manifest))
      changed.insert(each->record.content);
  }
  return {std::nullopt};
}

// Also finds the options for its record.
Result<Scanned> scan_request(const SeedRequest& request, const ScanOptions& options,
                             const std::vector<CacheEntry>& earlier, std::set<ContentId>& changed) {
  P2P_ASSIGN(auto kept, scan_for_earlier_id(request, options, earlier, changed));
  if (kept) return *std::move(kept);

  P2P_ASSIGN(Scanned scanned, scan_for(request, options));
  const Manifest& manifest = *scanned.scan.manifest;
  if (request.link && !has_private_marks(manifest) && manifest.excludes.empty())
    scanned.tree = without_marks(request.tree, manifest.cuts.has_value());
  return scanned;
}

bool may_be_intact(const Catalog& catalog, const CacheEntry& seeded, const HashJob& job) {
  const EntryRecord& record = seeded.record;
  const auto manifest =
      seeded.unloaded ? catalog.load_manifest(record).value_or({}).manifest : seeded.manifest;
  if (!manifest) return true;
  const FileSet::Mode mode = read_mode(record.tree());
  const auto files = FileSet::open(manifest, record.source(), mode, record.parts());
  if (files && catalog.is_unchanged(record.content, **files)) return true;
  const auto checked = open_checked_source(manifest, record.source(), job, mode, record.parts());
  return checked || !proves_loss(checked.error());
}

// The seeded path replaces a copy that is not intact, so a doubt is an error. An intact copy gets
// its manifest back if that is lost.
Result<bool> check_stored_copy(const Catalog& catalog, const Scanned& scanned, const HashJob& job) {
  const ContentId id = content_id_of(scanned.encoded);
  const auto copy = open_checked_source(scanned.scan.manifest, catalog.data_of({id}), job);
  if (copy && !catalog.load_manifest({id})) P2P_TRY(catalog.save_manifest(id, scanned.encoded));
  if (copy || proves_loss(copy.error())) return copy.has_value();
  return copy.error().reworded(
      "cannot check the store's copy of this content: ", copy.error().message,
      ". Try again, or delete that copy with `p2p rm ", id.short_hex(), "`");
}

}  // namespace

void Seeder::seed(const SeedRequest& request, OnLink done, const SeedEvents& events) {
  const OnLink later = [this, done](const Result<Link>& link) {
    context_.loop.post(lifetime_.guard([link, done] { done(link); }));
  };
  if (const Status usable = request.link ? check_link(*request.link, context_.network) : Status();
      !usable)
    return later(usable.error());
  if (request.scan) {
    Bytes encoded = std::move(request.scan->encoded);
    if (encoded.empty()) encoded = encode_manifest(*request.scan->manifest);
    const Status served =
        serve(request, {std::move(*request.scan), std::move(encoded)}, events, later);
    return served ? void() : later(served.error());
  }
  std::vector<CacheEntry> earlier;
  for (const auto& [id, transfer] : contents_.awake())
    if (may_be_same(transfer->entry().record, request.paths)) earlier.push_back(transfer->entry());
  std::ranges::sort(earlier, {}, &CacheEntry::touched);
  run_job(
      context_.loop, request.paths.front(), net::Loop::Job::kLong,
      [request, events, earlier, catalog = context_.cache ? context_.cache->catalog() : nullptr,
       on_suspects = context_.on_suspects, stop = context_.stop.get_token()]() -> Result<Scanned> {
        ScanOptions options{.chunk_bytes = request.chunk_bytes,
                            .name = request.name,
                            .tree = request.tree,
                            .on_refused = events.on_refused};
        if (request.link) options.expected = request.link->content;
        options.job.stop = stop;
        options.job.progress = [&, next = Time()](std::uint64_t hashed,
                                                  std::uint64_t total) mutable {
          if (!events.on_hashing || stop.stop_requested() || net::Loop::now() < next) return;
          next = net::Loop::now() + kHashingEventInterval;
          events.on_hashing(hashed, total);
        };
        options.rehashes = request.rehash;
        if (catalog)
          if (auto known = known_hashes(*catalog, request.paths.front(), earlier))
            options.known = std::make_shared<HashRecord>(*std::move(known));
        // Also before the scan, whose errors name files.
        for (const auto* const paths : {&request.paths, &request.older})
          for (const std::filesystem::path& path : *paths)
            P2P_TRY(check_may_read(request.user, path));
        std::set<ContentId> changed;
        P2P_ASSIGN(Scanned scanned, scan_request(request, options, earlier, changed));
        P2P_TRY(check_access(request, scanned.scan));
        on_suspects(scanned.scan.suspects);
        if (!catalog) return scanned;
        scanned.has_closed_folder = lies_in_closed_folder(request.paths);
        P2P_ASSIGN(scanned.is_cached, check_stored_copy(*catalog, scanned, options.job));
        for (const CacheEntry& each : earlier)
          if (!has_same_options(each, request, *scanned.scan.manifest) &&
              !changed.contains(each.record.content) && may_be_intact(*catalog, each, options.job))
            scanned.coexisting.insert(each.record.content);
        return scanned;
      },
      lifetime_.guard([this, request, events, done = std::move(done)](Result<Scanned> scanned) {
        if (context_.is_stopping()) return done(context_.stopping_error());
        const Status served =
            scanned ? serve(request, *std::move(scanned), events, done) : scanned.error();
        if (!served) done(served.error());
      }));
}

Status Seeder::serve(const SeedRequest& request, Scanned scanned, const SeedEvents& events,
                     const OnLink& done) {
  Scan& scan = scanned.scan;
  const std::string path = (scan.parts.empty() ? request.paths.front() : scan.root).string();
  EntryRecord bare;
  bare.kind = SeededPath{"/", request.tree, scan.parts};
  if (context_.cache && !scan.parts.empty() && encode_record(bare).size() > kMaxPathListBytes)
    return limit_error("the names of these ", scan.parts.size(),
                       " paths exceed the agent's limit of ", kMaxPathListBytes,
                       " bytes; seed their folder instead");
  const ContentId id = content_id_of(scanned.encoded);
  P2P_TRY(contents_.reread(id));
  for (auto next = contents_.awake().begin(); next != contents_.awake().end();) {
    const auto& [other, stale] = *next++;
    const CacheEntry& entry = stale->entry();
    const bool has_same_paths = entry.record.source() == path && entry.record.parts() == scan.parts;
    const bool is_superseded = has_same_paths && other != id && !scanned.coexisting.contains(other);
    if (!is_superseded) continue;
    if (stale->paths().use_spare_path()) continue;

    const std::string ended =
        absl::StrCat(path, " has changed: content ", other.short_hex(), " is no longer served");
    net::log_info(ended);
    if (!has_same_options(entry, request, *scan.manifest)) scan.notes.push_back(ended);
    stale->consumers().fail(corrupt_error(path + " has changed since it was seeded"));
    contents_.remove(other);
  }
  Transfer* const known = contents_.get(id);
  P2P_ASSIGN(const SeedPlan plan,
             plan_seed({request,
                        {path, scanned.tree.value_or(request.tree), scan.parts},
                        id,
                        *scan.manifest,
                        scanned.is_cached,
                        known != nullptr ? &known->entry() : nullptr,
                        known != nullptr && known->step() == Step::kServing},
                       context_.network));
  if (plan.action == SeedPlan::Action::kNothing) {
    if (!request.older.empty()) known->set_older_paths(request.older);
    known->edit().add_user(request.user);
    done(context_.network.link_of(known->entry().record));
    return {};
  }
  if (known == nullptr && context_.evictor != nullptr) P2P_TRY(context_.evictor->admit(false));
  scan.notes.insert(scan.notes.end(), plan.notes.begin(), plan.notes.end());
  if (events.on_warning) std::ranges::for_each(scan.notes, events.on_warning);
  carry_out(plan, request, std::move(scanned), done);
  return {};
}

void Seeder::carry_out(const SeedPlan& plan, const SeedRequest& request, Scanned scanned,
                       const OnLink& done) {
  const bool is_transient = request.is_transient;
  const ContentId& id = plan.record.content;
  const bool is_known = contents_.get(id) != nullptr;
  Transfer& transfer =
      is_known
          ? *contents_.get(id)
          : contents_.add(id, context_.cache ? context_.cache : in_place_storage(context_.loop));
  if (!request.older.empty()) transfer.set_older_paths(request.older);
  const CacheEntry& entry = transfer.entry();
  const bool keeps_copy = plan.action == SeedPlan::Action::kKeepCopy;
  // Its manifest may have been lost until this scan.
  if (keeps_copy && (transfer.step() == Step::kIdle || !entry.manifest)) transfer.restore();
  if (plan.has_new_secret && context_.cache && entry.is_complete() &&
      transfer.step() != Step::kIdle)
    contents_.change_access(transfer, context_.network.link_of(plan.record));
  const auto link_when_saved = [&] {
    return lifetime_.guard(
        [done, link = context_.network.link_of(entry.record)](const Status& saved) {
          done(saved ? Result<Link>(link) : saved.error());
        });
  };
  const auto admit = [&] {
    transfer.edit().expose(scanned.has_closed_folder || has_private_paths(*scanned.scan.manifest));
    transfer.edit().add_user(request.user);
  };
  if (keeps_copy) {
    admit();
    transfer.edit().set_superseded(false);
    transfer.edit().on_request(!is_transient);
    transfer.edit().set_transient(false);
    return transfer.edit().save(link_when_saved());
  }
  const CacheEntry before = entry;
  transfer.edit().seed(plan.record, scanned.scan.manifest);
  admit();
  transfer.edit().touch(context_.store_time());
  if (context_.cache)
    context_.cache->change(
        [record = entry.record, encoded = scanned.encoded,
         hashes = std::move(scanned.scan.record)](const Catalog& catalog) -> Status {
          P2P_TRY(catalog.save_manifest(record.content, encoded));
          P2P_TRY(catalog.save_hashes(record.content, hashes));
          return catalog.save(record);
        },
        is_transient ? OnDone() : link_when_saved());
  transfer.serve(std::move(scanned.scan.files), std::move(scanned.encoded));
  if (context_.cache && is_known && !before.record.is_seeded()) context_.cache->remove_data(before);
  if (context_.cache) context_.cache->index(entry, nullptr);
  // A transient entry needs its consumer before the loop turns.
  if (is_transient || !context_.cache) link_when_saved()(Status());
}

void Seeder::copy_to_cache(const ContentId& id, OnDone done) {
  std::vector<OnDone>& callers = copies_[id];
  callers.push_back(std::move(done));
  if (callers.size() > 1) return;
  const auto begin = lifetime_.guard([this, id] {
    if (const Status begun = begin_copy(id); !begun) end_copy(id, begun);
  });
  // A transient seed gets its link before the catalog has made the entry's folder.
  context_.cache->change(
      nullptr, lifetime_.guard([this, begin, bytes = contents_.get(id)->entry().record.bytes](
                                   const Status&) { context_.evictor->measure(bytes, begin); }));
}

Status Seeder::begin_copy(const ContentId& id) {
  if (context_.is_stopping()) return context_.stopping_error();
  Transfer* const transfer = contents_.get(id);
  if (!is_served_from_path(transfer)) return removed_during_copy();
  const CacheEntry& entry = transfer->entry();
  if (entry.manifest_or_sample() == nullptr) return io_error(entry.title() + " cannot be read yet");
  P2P_TRY(context_.evictor->reserve(transfer->edit(), entry.record.bytes));
  run_job(
      context_.loop, user_path_of(entry.record), net::Loop::Job::kLong,
      [catalog = context_.cache->catalog(), entry, sources = contents_.sources_for(entry.record),
       list = StoredList(context_.cache.get(), entry),
       stop = context_.stop.get_token()]() -> Status {
        P2P_ASSIGN(const auto manifest, list.manifest());
        return copy_into(*catalog, entry.record, manifest, sources, stop);
      },
      lifetime_.guard(std::bind_front(&Seeder::on_copied, this, entry)));
  return {};
}

void Seeder::on_copied(const CacheEntry& source, Status outcome) {
  const ContentId id = source.record.content;
  Transfer* const transfer = contents_.get(id);
  const bool is_outside = is_served_from_path(transfer);
  // An entry that was removed and seeded again has no reservation.
  if (!is_outside || transfer->entry().reserved_bytes != source.reserved_bytes)
    outcome = removed_during_copy();
  else if (context_.is_stopping())
    outcome = context_.stopping_error();
  if (is_outside) transfer->edit().set_reserved(0);
  const OnDone end = lifetime_.guard(
      [this, id, outcome](const Status& saved) { end_copy(id, outcome ? saved : outcome); });
  if (outcome) {
    transfer->edit().move_to_store(*context_.store_time());
    context_.cache->index(transfer->entry(), nullptr);
    context_.evictor->on_added();
    transfer->edit().save(end);
    return transfer->on_moved();
  }
  if (transfer == nullptr) return context_.cache->remove(source, end);
  if (is_outside) context_.cache->remove_data(source);  // otherwise a new download owns the data
  context_.cache->change(nullptr, end);
}

void Seeder::end_copy(const ContentId& id, const Status& outcome) {
  const auto ended = copies_.extract(id);
  for (const OnDone& caller : ended.mapped()) caller(outcome);
}

std::vector<ContentId> Seeder::served_from(const std::string& path) const {
  std::vector<ContentId> ids;
  for (const auto& [id, transfer] : contents_.awake()) {
    const std::string own = user_path_of(transfer->entry().record);
    const absl::string_view folder = absl::StripSuffix(own, "/");
    if (!own.empty() && absl::StartsWith(path, folder) &&
        (path.size() == folder.size() || path[folder.size()] == '/'))
      ids.push_back(id);
  }
  return ids;
}

// One check at a time for each path, since its disk may hang.
void Seeder::check_paths(std::function<void()> done,
                         const std::function<bool(const EntryRecord&)>& only) {
  const Time now = net::Loop::now();
  std::erase_if(damaged_, [this](const auto& each) {
    const Transfer* const transfer = contents_.get(each.first);
    return transfer == nullptr || (transfer->step() == Step::kServing &&
                                   transfer->entry().problem.kind == Problem::Kind::kNone);
  });
  for (const auto& [id, transfer] : contents_.awake()) {
    const CacheEntry& entry = transfer->entry();
    // Between listings, a target is checked by its stamps; see Transfer::check_files().
    const bool is_listed_target = done && entry.record.target() != nullptr && entry.is_complete();
    if ((!entry.record.is_seeded() && !is_listed_target) || entry.is_unknown) continue;
    if (only && !only(entry.record)) continue;
    if (const auto [check, is_new] = checks_.try_emplace(id, now); !is_new) {
      if (now - check->second >= kDiskTimeout && entry.record.is_seeded())
        transfer->edit().set_problem(
            {Problem::Kind::kNoAnswer,
             "the disk with " + entry.record.source() + " is not responding"});
      continue;
    }
    if (!done && entry.problem.kind == Problem::Kind::kDamaged && entry.manifest)
      check_damaged(id, entry);
    run_job(context_.loop, user_path_of(entry.record), net::Loop::Job::kShort,
            std::bind_front(check_path, entry, StoredList(context_.cache.get(), entry)),
            lifetime_.guard([this, id = id](const std::pair<Status, bool>& seen) {
              on_path_checked(id, seen.first, seen.second);
              // The check ends after the removal of a lost target's entry, which is posted too.
              context_.loop.post(lifetime_.guard([this, id] {
                checks_.erase(id);
                tick();
              }));
            }));
  }
  if (!done) return;
  waiting_for_checks_.push_back(std::move(done));
  context_.loop.post(lifetime_.guard([this] { tick(); }));
}

// The user may have restored the files. They are hashed once after each change, but only when two
// checks in a row find the same stamps, so that a file that is being written is left alone.
void Seeder::check_damaged(const ContentId& id, const CacheEntry& entry) {
  const auto take = [record = entry.record,
                     manifest = entry.manifest]() -> Result<std::vector<FileStamp>> {
    P2P_ASSIGN(const auto files,
               FileSet::open(manifest, record.source(), read_mode(record.tree()), record.parts()));
    return files->take_stamps();
  };
  const auto compare = [this, id](const Result<std::vector<FileStamp>>& stamps) {
    Transfer* const transfer = contents_.get(id);
    if (!stamps || transfer == nullptr || transfer->entry().problem.kind != Problem::Kind::kDamaged)
      return;
    Damaged& damaged = damaged_[id];
    if (!are_same_versions(damaged.stamps, *stamps))
      damaged = {*stamps};
    else if (!std::exchange(damaged.is_verified, true))
      transfer->step() == Step::kIdle ? transfer->restore() : transfer->verify();
  };
  run_job(context_.loop, entry.record.source(), net::Loop::Job::kShort, take,
          lifetime_.guard(compare));
}

void Seeder::tick() {
  const Time now = net::Loop::now();
  if (std::ranges::any_of(checks_,
                          [now](const auto& check) { return now - check.second < kCheckWait; }))
    return;
  for (const auto& done : std::exchange(waiting_for_checks_, {})) done();
}

void Seeder::on_path_checked(const ContentId& id, const Status& seen, bool is_gone) {
  using Kind = Problem::Kind;
  Transfer* const transfer = contents_.get(id);
  if (transfer != nullptr && !seen) transfer->on_target_failed(seen.error(), is_gone);
  if (transfer == nullptr || !transfer->entry().record.is_seeded()) return;
  const Problem& problem = transfer->entry().problem;
  if (!seen) {
    const Error& why = seen.error();
    if (why.cause == Cause::kOutOfResources || transfer->paths().fail_over(why)) return;
    transfer->edit().set_problem(
        {why.code == ErrorCode::kCorrupt ? Kind::kChanged : Kind::kMissing,
         absl::StrCat(why.message, "; restore it, or stop seeding it with `p2p rm ",
                      id.hex().substr(0, 12), "`")});
    // A durable handle is reopened then, and offers its own copy.
    transfer->consumers().fail(unreachable_error(problem.text), [&](const Consumer& each) {
      const LinkSource* const source = each.request.link();
      return source != nullptr && source->local_copy &&
             source->local_copy->path != transfer->entry().record.source();
    });
  } else if (problem.kind == Kind::kMissing || problem.kind == Kind::kChanged ||
             problem.kind == Kind::kNoAnswer) {
    transfer->edit().set_problem({});
    if (transfer->step() == Step::kIdle) transfer->restore();
  }
}

}  // namespace p2p::engine
