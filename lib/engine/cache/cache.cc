#include "engine/cache/cache.h"

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "engine/context.h"
#include "engine/path_access.h"
#include "engine/stored_list.h"
#include "net/jobs.h"
#include "net/log.h"
#include "storage/scan/walk.h"

namespace p2p::engine {

constexpr std::uint64_t kMaxClockBytes = 64;

std::optional<std::int64_t> Context::store_time() const {
  return cache ? std::optional(cache->clock().seconds(net::Loop::now())) : std::nullopt;
}

Cache::Cache(net::Loop& loop, Catalog catalog, bool keeps_records)
    : loop_(loop),
      catalog_(std::make_shared<const Catalog>(std::move(catalog))),
      keeps_records_(keeps_records),
      clock_file_(loop, catalog_->folder() / "clock", kMaxClockBytes) {
  clock_file_.load([this](std::string_view text) -> Status {
    std::int64_t seconds = 0;
    if (!absl::SimpleAtoi(std::string(text), &seconds)) return malformed_error("not a number");
    clock_.raise(seconds);
    return {};
  });
  empty_removed(0);
}

Cache::~Cache() {
  lifetime_.end();
  save_clock();
  if (!threads_->finish(kLastChangesTimeout))
    net::log_warn(
        "the store's disk is not responding; recent changes, such as pins, were not saved");
}

void Cache::change(std::function<Status(const Catalog&)> apply, OnDone done) {
  auto outcome = std::make_shared<Status>();
  std::function<void()> then = [] {};
  if (done) {
    const std::function<void()> deliver =
        lifetime_.guard([done = std::move(done), outcome] { done(*outcome); });
    then = lifetime_.guard([&loop = loop_, deliver] { loop.post(deliver); });
  }
  threads_->change(
      [catalog = catalog_, apply = std::move(apply), outcome] {
        if (apply) *outcome = apply(*catalog);
        if (!*outcome) net::log_error(outcome->error().message);
      },
      std::move(then));
}

void Cache::write(const net::SavedState& file, std::string bytes, OnDone done) {
  change([job = file.writer(Bytes(bytes.begin(), bytes.end()))](const Catalog&) { return job(); },
         std::move(done));
}

// Pending changes come first: an entry that was just removed may still be on the disk.
void Cache::look(const EntryRecord& record, std::function<void(Found)> done) {
  const auto is_new = std::make_shared<bool>(record.in_store());
  const auto probe = [is_new, id = record.content](const Catalog& catalog) {
    std::error_code failure;
    *is_new = *is_new &&
              !std::filesystem::exists(catalog.manifest_path(id).parent_path(), failure) &&
              !failure;
    return Status();
  };
  change(probe, [this, is_new, record, done = std::move(done)](const Status&) {
    if (*is_new) return done({});
    run_job(
        loop_, data_of(record), net::Loop::Job::kShort,
        [catalog = catalog_, record] { return catalog->look(record); },
        lifetime_.guard([this, id = record.content, done](Found found) {
          if (found.overhead_bytes > 0) overheads_[id] = found.overhead_bytes;
          done(std::move(found));
        }));
  });
}

// A new entry does not wait for pending changes: an image has many small blobs.
std::function<Status(const std::stop_token&)> Cache::preparer(const ContentId& id,
                                                              Resume resume) const {
  return
      [catalog = catalog_, threads = threads_, id, resume](const std::stop_token& stop) -> Status {
        // An eviction may wait for an abandoned download, which must then not wait for the
        // eviction.
        const Time deadline = net::Loop::now() + kPendingChangesTimeout;
        for (bool is_done = resume == Resume::kNothing;
             !is_done && !stop.stop_requested() && net::Loop::now() < deadline;)
          is_done = threads->finish(std::chrono::milliseconds(20));
        if (stop.stop_requested()) return interrupted_error("interrupted");
        return catalog->make_place(id);
      };
}

OpenStore Cache::opener(const CacheEntry& entry, Resume resume) const {
  const EntryRecord& record = entry.record;
  const auto salvage = entry.former_target ? std::filesystem::path(entry.former_target->path)
                                           : catalog_->damaged_of(record.content);
  return [catalog = catalog_, prepare = preparer(record.content, resume), record, resume, salvage](
             const auto& manifest, StoreOptions options) -> Result<std::unique_ptr<DownloadStore>> {
    P2P_TRY(prepare(options.resume_job.stop));
    options.keeps_links = true;
    options.trusts_journal = resume == Resume::kTrust;
    if (!record.is_blob()) options.salvage = salvage;
    P2P_ASSIGN(std::unique_ptr<DownloadStore> store,
               Store::open(manifest, record.content, catalog->data_of(record), options));
    return store;
  };
}

void Cache::seal(const CacheEntry& entry, std::optional<std::vector<FileStamp>> as_checked,
                 OnSealed done) {
  const auto job = [catalog = catalog_, record = entry.record, manifest = entry.manifest,
                    user = entry.placed_by,
                    as_checked = std::move(as_checked)]() -> Result<std::unique_ptr<FileSet>> {
    if (record.target() != nullptr) P2P_TRY(check_may_read(user, *manifest, record.target()->path));
    return catalog->seal(record, manifest, as_checked);
  };
  run_job(loop_, data_of(entry.record), net::Loop::Job::kShort, job, std::move(done));
}

void Cache::check_stamps(const CacheEntry& entry, std::function<void(bool)> done) {
  const auto job = [catalog = catalog_, record = entry.record, list = StoredList(this, entry)] {
    const auto manifest = list.manifest();
    if (!manifest) return false;
    const auto files = FileSet::open(*manifest, catalog->data_of(record), read_mode(record.tree()),
                                     record.parts());
    return files && catalog->is_unchanged(record.content, **files);
  };
  run_job(loop_, data_of(entry.record), net::Loop::Job::kShort, job, std::move(done));
}

void Cache::save(const CacheEntry& entry, OnDone done) {
  // A blob always needs its record, which names its manifest.
  if (entry.is_unknown || (!keeps_records_ && !entry.record.is_blob()))
    return change(nullptr, std::move(done));
  EntryRecord record = entry.record;
  if (!keeps_records_ && record.psk != open_blob_key()) record.psk = Secret::random();
  change([record](const Catalog& catalog) { return catalog.save(record); }, std::move(done));
}

void Cache::on_loaded(const EntryRecord& record) {
  if (!clock_file_.readable()) clock_.raise(record.used_at.value_or(0));
}

void Cache::save_clock() {
  if (keeps_records_) write(clock_file_, absl::StrCat(clock_.seconds(net::Loop::now()), "\n"));
}

void Cache::reopen(const CacheEntry& entry, std::function<void(Found)> done) {
  const bool is_shared = files_.shared_bytes(entry.record.content) > 0;
  if (entry.record.is_blob()) forget_files(entry);
  change([record = entry.record, manifest = entry.manifest, is_shared](const Catalog& catalog) {
    if (!record.is_blob() && catalog.reopen(record.content, *manifest, is_shared)) return Status();
    return catalog.set_aside_damaged(record.content);
  });
  look(entry.record, std::move(done));
}

void Cache::set_aside_damaged(EntryEditor& edit) {
  const CacheEntry& entry = edit.entry();
  edit.set_damaged(true);
  forget_files(entry);
  change([id = entry.record.content](const Catalog& catalog) {
    return catalog.set_aside_damaged(id);
  });
}

void Cache::remove_damaged(EntryEditor& edit) {
  const CacheEntry& entry = edit.entry();
  if (!entry.has_damaged) return;
  edit.set_damaged(false);
  change(
      [id = entry.record.content](const Catalog& catalog) { return catalog.remove_damaged(id); });
  empty_removed(entry.record.stored_bytes());
}

void Cache::remove_data(const CacheEntry& entry) {
  const std::uint64_t bytes = forget_files(entry);
  change([id = entry.record.content](const Catalog& catalog) { return catalog.remove_data(id); });
  empty_removed(bytes);
}

void Cache::remove(const CacheEntry& entry, OnDone done) {
  const ContentId id = entry.record.content;
  const std::uint64_t bytes = forget_files(entry);
  removing_.insert(id);
  change([id](const Catalog& catalog) { return catalog.remove(id); },
         [this, id, done = std::move(done)](const Status& removed) {
           removing_.erase(removing_.find(id));
           overheads_.erase(id);
           if (done) done(removed);
         });
  empty_removed(bytes);
}

void Cache::index(const CacheEntry& entry, FileIds ids) {
  // The next mount of a bucket looks for its objects in the entries of earlier listings.
  if (!keeps_records_ && !entry.record.is_blob()) return;
  struct Made {
    std::shared_ptr<const FileIndex> index;
    std::uint64_t overhead_bytes = 0;
  };
  const auto made = std::make_shared<Made>();
  change(
      [made, record = entry.record, list = StoredList(this, entry),
       ids = std::move(ids)](const Catalog& catalog) {
        const auto manifest = record.is_seeded() ? nullptr : list.manifest().value_or(nullptr);
        if (manifest) made->index = catalog.update_index(record, *manifest, ids);
        made->overhead_bytes = catalog.overhead_of(record, manifest.get());
        return Status();
      },
      [this, made, id = entry.record.content](const Status&) {
        if (is_removing(id)) return;
        files_.set(id, made->index);
        overheads_[id] = made->overhead_bytes;
        if (on_indexed) on_indexed(id);
      });
}

std::uint64_t Cache::overhead_of(const ContentId& id) const {
  const auto found = overheads_.find(id);
  return found == overheads_.end() ? 0 : found->second;
}

std::uint64_t Cache::forget_files(const CacheEntry& entry) {
  const std::uint64_t shared = files_.shared_bytes(entry.record.content);
  files_.set(entry.record.content, nullptr);
  return std::max(disk_bytes(entry), shared) - shared;
}

void Cache::empty_removed(std::uint64_t bytes) {
  removals_->begin(bytes);
  threads_->remove([catalog = catalog_, removals = removals_] {
    const Status done =
        catalog->empty_removed([&](std::uint64_t freed) { removals->freed(freed); });
    if (!done) net::log_error(done.error().message);
    removals->end();
  });
}

void Cache::evict_chunks(EntryEditor& edit, const Bitfield& chunks,
                         std::function<void()> wait_until_closed) {
  const CacheEntry& entry = edit.entry();
  const std::uint64_t bytes = bytes_of_chunks(entry.manifest->layout(), chunks);
  edit.set_stored(entry.partial_bytes - std::min(bytes, entry.partial_bytes));
  removals_->begin(bytes);
  threads_->remove([manifest = entry.manifest, id = entry.record.content,
                    path = data_of(entry.record), chunks, bytes, removals = removals_,
                    wait = std::move(wait_until_closed)] {
    wait();
    StoreOptions options{.checks_space = false, .keeps_links = true};
    const auto store = Store::open(manifest, id, path, options);
    const Status evicted = store ? (*store)->evict(chunks) : store.error();
    if (!evicted) net::log_warn("cannot evict chunks: " + evicted.error().message);
    removals->freed(bytes);
    removals->end();
  });
}

std::uint64_t Cache::disk_bytes(const CacheEntry& entry) const {
  const EntryRecord& record = entry.record;
  if (record.is_seeded()) return 0;
  const std::uint64_t damaged = entry.has_damaged ? record.stored_bytes() : 0;
  if (!entry.is_complete() && !entry.is_unknown) return damaged + entry.partial_bytes;
  if (record.has_updated_target()) return entry.partial_bytes;
  return damaged + (entry.is_linked ? 0 : record.stored_bytes());
}

}  // namespace p2p::engine
