#include "engine/cache/evictor.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/units.h"
#include "engine/cache/cache.h"
#include "engine/cache/older.h"
#include "engine/contents.h"
#include "engine/transfer_queries.h"
#include "net/log.h"
#include "origin/url.h"

namespace p2p::engine {
namespace {

// Each reservation examines all entries, so spare space is reserved in large steps.
constexpr std::uint64_t kGrowthBytes = 64 * 1024 * 1024;
// For the same reason, a new blob frees space for one more like it for each this many entries.
constexpr std::size_t kEntriesPerBatchedBlob = 128;
constexpr std::uint64_t kMaxBatchedBlobBytes = kMiB;
// On-demand reads leave an eighth of their disk space free, and at most this much.
constexpr std::uint64_t kMaxDiskMargin = 256 * 1024 * 1024;
// Recently used entries may take a fifth of the reserve. Of the default, that leaves 16 % free.
constexpr std::uint64_t kReserveToSparedRatio = 5;
// space() visits all entries, so its result lasts a second for each this many.
constexpr std::int64_t kEntriesPerSpaceSecond = 300;

std::uint64_t minus(std::uint64_t a, std::uint64_t b) { return a - std::min(a, b); }

// Returns the part of a reserve that recently used entries may not take.
std::uint64_t least_free(std::uint64_t reserve) {
  return reserve - reserve / kReserveToSparedRatio;
}

std::uint64_t evictable_bytes(Transfer& transfer) {
  const auto chunks = transfer.consumers().evictable();
  return chunks.empty() ? 0 : bytes_of_chunks(transfer.entry().manifest->layout(), chunks);
}

const char* advice_on_less(const CacheEntry& entry) {
  if (!entry.record.is_blob()) return "; a mount fits with --on-demand";
  if (entry.listed_entries() <= 1) return "";
  return origin::scheme_traits(entry.record.name).is_object_store
             ? "; or select fewer files with --only, or mount with --on-demand"
             : "; or select fewer files with --only";
}

// Takes back space that is reserved for on-demand reads, down to this size of the entry.
void limit_reads(Transfer& transfer, std::uint64_t bytes) {
  if (transfer.entry().read_bytes <= bytes) return;
  transfer.edit().set_reserved_for_reads(bytes);
  transfer.consumers().notify_need();
}

// False if it has borrowed nothing.
bool end_loans(EntryEditor& edit) {
  if (edit.entry().borrowed.empty()) return false;
  edit.set_borrowed({});
  return true;
}

// A seeded path or a target reserves space while it is copied into the store.
bool is_growing(const Transfer& transfer) {
  const CacheEntry& entry = transfer.entry();
  const bool is_outside = !entry.record.in_store() && entry.is_complete();
  return is_outside ? entry.reserved_bytes > 0 : transfer.step() == Step::kFetching;
}

bool shares_with_request(const Contents& contents, const FileLedger& files, const ContentId& id) {
  const auto is_requested = [&](const ContentId& other) {
    return contents.get(other) != nullptr && contents.get(other)->consumers().any();
  };
  return std::ranges::any_of(files.groups(), [&](const auto& group) {
    return group.first.contains(id) && std::ranges::any_of(group.first, is_requested);
  });
}

Shortage reserve_shortage(const DiskSpace& disk, const DiskReserve& min_free,
                          std::uint64_t incoming) {
  const std::uint64_t reserve = min_free.bytes_on(disk.total_bytes);
  if (reserve == 0) return {};
  // The incoming data is the most recent of all.
  return {minus(reserve + incoming, disk.free_bytes),
          minus(reserve / kReserveToSparedRatio, incoming),
          absl::StrCat(" to keep ", format_bytes(reserve), " of the disk free (--min-free)")};
}

}  // namespace

Evictor::Evictor(net::Loop& loop, Contents& contents, Cache& cache, CacheLimits limits,
                 Reclaim reclaim)
    : contents_(contents),
      cache_(cache),
      limits_(limits),
      reclaim_(std::move(reclaim)),
      measured_{disk_space_at(cache.catalog()->folder())},
      thread_(loop, 1) {}

void Evictor::start() {
  measure_common_files();
  if (!needs_lower_reserve()) return;
  limits_.min_free.ceiling = least_free(disk()->free_bytes);
  net::log_info("keeping only ", format_bytes(limits_.min_free.ceiling),
                " of the disk free while the store has unused contents of an earlier "
                "version; set --min-free to change that");
}

// Once the answer is no, the entries of earlier versions are like all others.
bool Evictor::needs_lower_reserve() {
  const auto space = disk();
  const DiskReserve full{limits_.min_free.bytes, limits_.min_free.percent};
  const bool is_short = limits_.min_free.is_default && space &&
                        space->free_bytes < least_free(full.bytes_on(space->total_bytes));
  if (is_short && std::ranges::any_of(contents_.all(), [](const auto& each) {
        const EntryRecord& record = each.second->entry().record;
        return record.predates_reserve && !record.is_seeded() && !record.is_pinned();
      }))
    return true;
  for (const auto& [id, transfer] : contents_.all()) transfer->edit().end_lower_reserve();
  return false;
}

void Evictor::set_limits(const CacheLimits& limits) {
  const std::uint64_t ceiling = limits.min_free.is_default ? limits_.min_free.ceiling : UINT64_MAX;
  limits_ = limits;
  space_expires_ = Time::min();
  batch_bytes_ = 0;
  limits_.min_free.ceiling = ceiling;
}

void Evictor::mark_used(const std::vector<ContentId>& ids) {
  Time turn = net::Loop::now();
  const std::int64_t now = cache_.clock().seconds(turn);
  for (const ContentId& id : ids)
    if (Transfer* const transfer = contents_.get(id)) {
      transfer->edit().touch(now);
      transfer->edit().set_touched(turn += Duration(1));
    }
}

// Each change rewrites a record, so a mark is renewed only after half of its time.
void Evictor::set_running(const std::vector<ContentId>& ids, bool has_pressure) {
  const std::int64_t now = cache_.clock().seconds(net::Loop::now());
  pressure_until_ = has_pressure ? now + kRunningSeconds : 0;

  const std::set<ContentId> running(ids.begin(), ids.end());
  std::vector<ContentId> ended;
  bool has_changed = false;
  for (const auto& [id, transfer] : contents_.all()) {
    const std::int64_t until = transfer->entry().record.runs_until;
    if (running.contains(id) ? until > now + kRunningSeconds / 2 : until == 0) continue;
    has_changed = true;
    transfer->edit().set_runs_until(running.contains(id) ? now + kRunningSeconds : 0);
    if (!running.contains(id)) ended.push_back(id);
  }
  mark_used(ended);
  if (!has_changed) return;

  Time turn = net::Loop::now();
  for (const ContentId& id : ids)
    if (Transfer* const transfer = contents_.get(id))
      transfer->edit().set_touched(turn += Duration(1));
}

bool Evictor::is_running(const CacheEntry& entry) const {
  return entry.record.runs_until > cache_.clock().seconds(net::Loop::now());
}

// The mirror can pass such a blob through, and its client stores a copy of its own.
bool Evictor::is_pull(const CacheEntry& entry) const {
  const StoredBlob* const blob = entry.record.blob();
  const Transfer* const transfer = contents_.get(entry.record.content);
  return blob != nullptr && (blob->kind == BlobKind::kOpen || blob->kind == BlobKind::kClosed) &&
         !entry.record.is_pinned() && (transfer == nullptr || !transfer->is_replica());
}

std::uint64_t Evictor::critical_bytes(const DiskSpace& disk) const {
  const bool has_pressure = pressure_until_ > cache_.clock().seconds(net::Loop::now());
  return std::max(limits_.critical_free.bytes_on(disk.total_bytes),
                  has_pressure ? least_free(limits_.min_free.bytes_on(disk.total_bytes)) : 0);
}

bool Evictor::has_spare_disk(std::uint64_t bytes) const {
  const auto space = disk();
  if (!space) return true;

  // It may be a pull, which takes twice its size.
  const std::uint64_t taken = bytes + incoming_bytes(), critical = critical_bytes(*space);
  return space->free_bytes > std::max(taken + limits_.min_free.bytes_on(space->total_bytes),
                                      critical > 0 ? 2 * taken + critical : 0);
}

void Evictor::measure(std::uint64_t needed_bytes, std::function<void()> then) {
  auto on_measured = [this, needed_bytes, then = std::move(then)](const Measurement& now) {
    measured_ = now;
    // Finding the links costs a system call for each entry, and matters only for evictions.
    const bool fits =
        fits_in_batch(needed_bytes) || (needed_bytes > 0 && has_spare_disk(needed_bytes));
    fits ? then() : find_links(!has_spare_disk(needed_bytes), then);
  };
  run_job(
      thread_,
      [catalog = cache_.catalog(), removals = cache_.pending_removals(), reclaim = reclaim_,
       min_free = limits_.min_free, incoming = reclaim_ ? incoming_bytes() : 0, needed_bytes] {
        Measurement now;
        const auto probe = [&] {
          now.disk = disk_space_at(catalog->folder());
          now.freed_bytes = removals->totals().freed;
          return now.disk && reclaim;
        };
        if (probe() && needed_bytes > now.disk->free_bytes)
          reclaim({needed_bytes - now.disk->free_bytes});
        if (reclaim && probe())
          if (const Shortage lack = reserve_shortage(*now.disk, min_free, incoming);
              lack.bytes > 0) {
            reclaim(lack);
            probe();
          }
        return now;
      },
      lifetime_.guard(std::move(on_measured)));
}

// Copies are made for requests, so resting entries are examined only before they may be evicted.
void Evictor::find_links(bool is_short, std::function<void()> then) {
  std::map<ContentId, Transfer*> examined = contents_.awake();
  if (is_short)
    for (const auto& [id, transfer] : contents_.all())
      if (!transfer->is_replica() && !transfer->entry().record.is_pinned())
        examined[id] = transfer.get();

  // The first file of an entry tells whether a user's copy has hard links to it.
  std::vector<std::pair<ContentId, std::filesystem::path>> stored;
  for (const auto& [id, transfer] : examined) {
    const CacheEntry& entry = transfer->entry();
    const Manifest* const manifest = entry.manifest_or_sample();
    if (!entry.record.in_store() || !entry.is_complete() || manifest == nullptr) continue;
    const auto first = std::ranges::find_if(manifest->entries, &p2p::Entry::size_bytes);
    if (first == manifest->entries.end()) continue;
    const std::filesystem::path data = cache_.data_of(entry.record);
    stored.emplace_back(id, first->path.empty() ? data : data / first->path);
  }

  using Linked = std::map<ContentId, struct stat>;
  auto find = [stored = std::move(stored)] {
    Linked linked;
    for (const auto& [id, path] : stored)
      if (struct stat status{}; lstat(path.c_str(), &status) == 0 && status.st_nlink > 1)
        linked[id] = status;
    return linked;
  };
  const auto on_found = [this, then = std::move(then)](const Linked& linked) {
    std::map<std::uint64_t, std::size_t> names;  // by stamp, since versions share their first file
    std::set<ContentId> with_copy;
    for (const auto& [id, status] : linked) {
      const auto [known, is_new] = names.try_emplace(stored_stamp_hash(stamp_of(status)));
      if (is_new) known->second = cache_.files().names_of(known->first);
      if (status.st_nlink > known->second) with_copy.insert(id);
    }

    for (const auto& [id, transfer] : contents_.awake())
      if (transfer->entry().is_linked) transfer->edit().set_linked(false);
    for (const ContentId& id : with_copy)
      if (Transfer* const transfer = contents_.get(id)) transfer->edit().set_linked(true);
    if (then) then();
  };
  run_job(thread_, std::move(find), lifetime_.guard(on_found));
}

std::optional<DiskSpace> Evictor::disk() const {
  auto space = measured_.disk;
  if (space)
    space->free_bytes += cache_.pending_removals()->totals().expected - measured_.freed_bytes;
  return space;
}

void Evictor::measure_common_files() {
  run_job(
      thread_, [catalog = cache_.catalog()] { return catalog->common_bytes(); },
      lifetime_.guard([this](std::uint64_t bytes) { common_bytes_ = bytes; }));
}

std::uint64_t Evictor::disk_bytes() const {
  std::uint64_t bytes = common_bytes_ + cache_.files().padding_bytes();
  for (const auto& [id, transfer] : contents_.all()) {
    const CacheEntry& entry = transfer->entry();
    bytes += cache_.overhead_of(id);
    if (entry.record.in_store() || entry.record.has_updated_target())
      bytes += entry.is_complete() ? entry.counted_bytes() : cache_.disk_bytes(entry);
  }
  return minus(bytes, cache_.files().saved_bytes());
}

StoreSpace Evictor::space() const {
  if (const Time now = net::Loop::now(); now >= space_expires_) {
    space_ = count_space();
    space_expires_ =
        now + std::chrono::seconds(std::ssize(contents_.all()) / kEntriesPerSpaceSecond);
  }
  return space_;
}

StoreSpace Evictor::count_space() const {
  std::uint64_t pinned = 0, usable = 0, pinned_replicas = 0;
  for (const Kept& each : kept(View::kDisk)) {
    const Transfer& transfer = *contents_.get(each.content);
    if (each.pinned && !transfer.is_replica())
      pinned += each.bytes;
    else
      usable += each.disk_bytes;
    if (transfer.is_replica() && transfer.entry().record.is_pinned()) pinned_replicas += each.bytes;
  }
  const std::uint64_t allowed =
      limits_.max_bytes == 0 ? UINT64_MAX : minus(limits_.max_bytes, pinned);
  const auto measured = disk();
  if (!measured)
    return {
        .capacity = allowed, .roomy_capacity = allowed, .pinned_replica_bytes = pinned_replicas};
  const std::uint64_t reserve = limits_.expected_free(measured->total_bytes);
  const std::uint64_t critical = critical_bytes(*measured);
  usable += measured->free_bytes;
  return {measured->free_bytes, reserve, std::min(allowed, minus(usable, critical)),
          std::min(allowed, minus(usable, std::max(reserve, critical))), pinned_replicas};
}

std::optional<std::uint64_t> Evictor::free_bytes() const {
  const auto space = disk();
  return space ? std::optional(minus(space->free_bytes, critical_bytes(*space))) : std::nullopt;
}

std::uint64_t Evictor::incoming_bytes() const {
  std::uint64_t bytes = 0;
  for (const auto& [id, transfer] : contents_.awake())
    if (const CacheEntry& entry = transfer->entry(); is_growing(*transfer))
      bytes += minus(std::max(entry.reserved_bytes, entry.read_bytes), entry.partial_bytes);
  return bytes;
}

std::uint64_t Evictor::read_margin(const CacheEntry& entry) const {
  return std::min(kMaxDiskMargin, (free_bytes().value_or(0) + entry.partial_bytes) / 8);
}

std::set<ContentId> Evictor::borrowed() const {
  std::set<ContentId> ids;
  for (const auto& [id, transfer] : contents_.awake())
    ids.insert(transfer->entry().borrowed.begin(), transfer->entry().borrowed.end());
  return ids;
}

std::vector<Kept> Evictor::kept(View view, const CacheEntry* except) const {
  const Time now = net::Loop::now();
  const std::set<ContentId> lent = view == View::kDiskAtBest ? std::set<ContentId>() : borrowed();
  const bool is_for_pull = except != nullptr && is_pull(*except);
  std::vector<Kept> all;
  for (const auto& [id, transfer] : contents_.all()) {
    const CacheEntry& entry = transfer->entry();
    if ((entry.record.is_seeded() && !is_growing(*transfer)) || &entry == except) continue;
    Kept one{id, entry.counted_bytes(), view == View::kSizes ? 0 : cache_.disk_bytes(entry)};
    one.is_running = is_running(entry);
    one.idle_seconds = one.is_running ? 0 : cache_.clock().idle_seconds(entry.record.used_at, now);
    one.is_superseded = entry.record.is_superseded;
    one.last_used = entry.record.last_used;
    one.touched = entry.touched;
    one.pinned = entry.record.is_pinned();
    one.in_use = is_in_use(*transfer) || is_growing(*transfer) || lent.contains(id) ||
                 (one.is_running && is_for_pull);
    one.growing = view != View::kSizes && is_growing(*transfer);
    one.is_blob = entry.record.is_blob();
    if (entry.is_complete() && entry.listed_entries() >= kMinUnloadedEntries) {
      // The name sets the changed files of an update apart from whole versions.
      one.series = std::hash<std::string>()(entry.record.name) ^
                   (one.is_blob ? entry.record.blob()->selection : 0);
      one.overhead_bytes = cache_.overhead_of(id);
      one.whole_bytes = one.bytes;
    }
    all.push_back(one);
  }
  count_shared_once(all, cache_.files().groups());
  return all;
}

RetentionLimits Evictor::retention() const {
  std::size_t seeded = 0;
  for (const auto& [id, transfer] : contents_.awake())
    seeded += transfer->entry().record.is_seeded();
  return {limits_.max_bytes, limits_.max_idle_seconds, kMaxContents - seeded, kMaxBlobs};
}

SpaceNeed Evictor::need_for(const CacheEntry& entry, std::uint64_t bytes) const {
  SpaceNeed need{.bytes = bytes + (entry.has_damaged ? entry.record.stored_bytes() : 0),
                 .missing_bytes = minus(bytes, entry.partial_bytes)};
  ++(entry.record.is_blob() ? need.blobs : need.contents);
  need.free_bytes = free_bytes();
  if (const auto space = disk(); space && critical_bytes(*space) > 0) {
    const std::uint64_t copies = is_pull(entry) ? need.missing_bytes + incoming_bytes() : 0;
    need.missing_bytes += copies + minus(critical_bytes(*space), space->free_bytes);
  }
  return need;
}

bool Evictor::fits_in_batch(std::uint64_t bytes) const {
  return bytes > 0 && bytes <= batch_bytes_ && batch_bytes_ <= free_bytes().value_or(UINT64_MAX);
}

Status Evictor::reserve(EntryEditor& edit, std::uint64_t bytes) {
  const CacheEntry& entry = edit.entry();
  if (bytes <= entry.reserved_bytes && bytes > 0) return {};
  if (fits_in_batch(bytes) && !entry.has_damaged) {
    batch_bytes_ -= bytes;
    edit.set_reserved(bytes);
    return {};
  }

  const bool is_small_blob = entry.record.is_blob() && bytes <= kMaxBatchedBlobBytes;
  batch_bytes_ = is_small_blob ? bytes * (contents_.all().size() / kEntriesPerBatchedBlob) : 0;
  if (batch_bytes_ > 0 && reserve_exactly(edit, bytes + batch_bytes_)) {
    edit.set_reserved(bytes);
    return {};
  }

  batch_bytes_ = 0;
  return reserve_exactly(edit, bytes);
}

Status Evictor::reserve_exactly(EntryEditor& edit, std::uint64_t bytes) {
  const CacheEntry& entry = edit.entry();
  if (has_spare_disk(bytes) &&
      (limits_.max_bytes == 0 || contents_.stored_bytes() + bytes <= limits_.max_bytes)) {
    edit.set_reserved(bytes);
    return {};
  }
  std::uint64_t spare = entry.has_damaged ? entry.record.stored_bytes() : 0;
  for (const auto& [id, transfer] : contents_.all()) {
    if (&transfer->entry() == &entry) continue;
    limit_reads(*transfer, 0);  // its readers reserve again
    spare += evictable_bytes(*transfer);
  }
  SpaceNeed at_best = need_for(entry, bytes);
  at_best.bytes = minus(at_best.bytes, spare);
  at_best.missing_bytes = minus(at_best.missing_bytes, spare);
  if (!free_space(kept(View::kDiskAtBest, &entry), retention(), at_best))
    return no_space(entry, bytes);
  do {
    if (const auto victims =
            free_space(kept(View::kDisk, &entry), retention(), need_for(entry, bytes))) {
      evict(*victims, " to free space for " + entry.record.name);
      edit.set_reserved(bytes);
      keep_reserve();
      return {};
    }
  } while (give_up_more(edit));
  return no_space(entry, bytes);
}

// A damaged copy shares more with the content than an older version does, so it stays longer.
bool Evictor::give_up_more(EntryEditor& edit) {
  if (end_loans(edit)) return true;
  if (edit.entry().has_damaged) {
    cache_.remove_damaged(edit);
    return true;
  }
  bool was_lent = false;
  for (const auto& [id, transfer] : contents_.awake()) was_lent |= end_loans(transfer->edit());
  return was_lent || evict_chunks(&edit.entry());
}

Status Evictor::grow(EntryEditor& edit, std::uint64_t taken, std::uint64_t wanted) {
  batch_bytes_ = 0;
  const CacheEntry& entry = edit.entry();
  const std::uint64_t chunk_bytes = entry.manifest->chunk_bytes;
  const std::uint64_t margin = read_margin(entry);
  const std::vector<Kept> others = kept(View::kDisk, &entry);
  SpaceNeed need = need_for(entry, 0);
  for (std::uint64_t chunks = std::max(wanted, kGrowthBytes) / chunk_bytes; chunks > 0;
       chunks /= 2) {
    need.bytes = std::min(taken + chunks * chunk_bytes, entry.record.stored_bytes());
    need.missing_bytes = minus(need.bytes, entry.partial_bytes) + margin;
    const auto victims = free_space(others, retention(), need);
    if (!victims || (!victims->empty() && chunks * chunk_bytes > wanted)) continue;
    evict(*victims, " to free space for " + entry.record.name);
    edit.set_reserved_for_reads(std::max(entry.read_bytes, need.bytes));
    keep_reserve();
    return {};
  }
  // Other readers give up half of their unused space. Taking all of it would make them take it
  // back.
  for (const auto& [id, transfer] : contents_.all()) {
    const CacheEntry& other = transfer->entry();
    const std::uint64_t unused = minus(other.read_bytes, other.partial_bytes);
    if (&other == &entry || unused == 0 ||
        unused < 2 * std::uint64_t{other.manifest_or_sample()->chunk_bytes})
      continue;
    limit_reads(*transfer, other.partial_bytes + unused / 2);
    return grow(edit, taken, wanted);
  }
  Error full = no_space(entry, taken + chunk_bytes);
  if (entry.record.is_pinned())
    full.message = absl::StrCat("the store is full, and no chunk of ", entry.title(),
                                " can be evicted while it is pinned; run `p2p unpin`");
  return full;
}

bool Evictor::evict_chunks(const CacheEntry* except) {
  Transfer* largest = nullptr;
  std::uint64_t most = 0;
  for (const auto& [id, transfer] : contents_.awake()) {
    const std::uint64_t bytes = &transfer->entry() == except ? 0 : evictable_bytes(*transfer);
    if (bytes <= most) continue;
    most = bytes;
    largest = transfer;
  }
  return largest != nullptr && largest->evict_chunks();
}

Error Evictor::no_space(const CacheEntry& entry, std::uint64_t bytes) const {
  const std::string what =
      absl::StrCat(entry.record.name, ", which needs ", format_bytes(bytes), ": ");
  std::uint64_t fixed = 0;
  for (const Kept& each : kept(View::kSizes, &entry))
    if (each.pinned || each.in_use) fixed += each.bytes;
  const std::uint64_t allowed = limits_.max_bytes;
  if (allowed > 0 && bytes > allowed)
    return limit_error("no space in the store for ", what, "the store is limited to ",
                       format_bytes(allowed), ". Raise the agent's --max-size, or pass --no-agent",
                       advice_on_less(entry))
        .on(Side::kStore);
  const std::uint64_t shared = cache_.files().shared_bytes(entry.record.content);
  if (allowed > 0 && fixed + bytes > allowed)
    return limit_error(
               "no space in the store for ", what, format_bytes(fixed), " of the ",
               format_bytes(allowed), " limit is pinned or in use (including replicas)",
               shared > 0 ? ", besides the " + format_bytes(shared) + " that it shares" : "",
               ". Unpin or remove contents, retry when peers have finished reading, or raise the "
               "agent's --max-size")
        .on(Side::kStore);
  const std::string free = format_bytes(free_bytes().value_or(0));
  if (const auto space = disk(); space && critical_bytes(*space) > 0)
    return disk_full_error("no space on the store's disk for ", what, free,
                           " is free above the agent's --critical-free, and evicting unused "
                           "contents would not be enough. Free some space, or unpin or remove "
                           "contents");
  if (reclaim_)
    return disk_full_error("no space on the cache's disk for ", what, free,
                           " is free. Free some space, or pass another --cache",
                           advice_on_less(entry));
  return disk_full_error("no space on the store's disk for ", what, free,
                         " is free, and evicting all unused contents would not be enough. Free "
                         "some space, or unpin or remove contents");
}

Status Evictor::admit(bool is_blob) {
  const std::size_t most = is_blob ? kMaxBlobs : kMaxContents;
  const auto has_space = [&] {
    std::size_t count = 0;
    for (const auto& [id, transfer] : contents_.all())
      count += transfer->entry().record.is_blob() == is_blob;
    return count < most;
  };
  if (contents_.all().size() < most || has_space()) return {};

  const std::vector<Kept> all = kept(View::kSizes);
  const RetentionLimits counts{0, 0, retention().max_contents, kMaxBlobs};
  SpaceNeed need;
  ++(is_blob ? need.blobs : need.contents);
  auto victims =
      is_blob ? free_space(all, counts, {.blobs = most / kEntriesPerBatchedBlob}) : std::nullopt;
  if (!victims) victims = free_space(all, counts, need);
  if (victims) evict(*victims, " to stay within the limit on the number of contents");
  if (has_space()) return {};
  return limit_error("the agent has reached its limit of ", most,
                     is_blob ? " image blobs" : " contents",
                     ", all pinned or in use; unpin or remove some, or withdraw replicas")
      .on(Side::kStore);
}

void Evictor::on_added() {
  cache_.change(nullptr, lifetime_.guard([this](const Status&) {
    has_new_entry_ = are_common_bytes_stale_ = true;
  }));
}

// A runtime that unpacks a layer fills the disk within seconds, and a kubelet looks every ten.
void Evictor::watch_critical_space() {
  if (!measured_.disk || critical_bytes(*measured_.disk) == 0) return;
  if (std::exchange(is_watching_, true)) return;

  const auto on_probed = [this](const std::optional<DiskSpace>& now) {
    is_watching_ = false;
    const bool has_shrunk = now && measured_.disk && now->free_bytes < measured_.disk->free_bytes;
    if (has_shrunk && now->free_bytes < critical_bytes(*now) + incoming_bytes()) enforce_limits();
  };
  run_job(
      thread_, [catalog = cache_.catalog()] { return disk_space_at(catalog->folder()); },
      lifetime_.guard(on_probed));
}

void Evictor::tick() {
  watch_critical_space();
  if (!std::exchange(has_new_entry_, false) || limits_.max_bytes == 0) return;
  const std::uint64_t excess = minus(disk_bytes(), limits_.max_bytes);
  if (excess == 0) return;

  std::vector<Kept> all = kept(View::kSizes);
  auto padding = cache_.files().unshared_padding();
  for (Kept& one : all) one.overhead_bytes += padding[one.content];
  evict(to_limit_overhead(all, cache_.files().groups(), excess),
        " for the folders and file lists of later versions");
}

// Much cheaper than the choice of what to evict.
bool Evictor::may_exceed_limits() const {
  if (contents_.all().size() > std::min(kMaxContents, kMaxBlobs)) return true;
  if (limits_.max_bytes > 0 && contents_.stored_bytes() > limits_.max_bytes) return true;
  if (limits_.max_idle_seconds == 0) return false;

  return std::ranges::any_of(contents_.all(), [this, now = net::Loop::now()](const auto& each) {
    const EntryRecord& record = each.second->entry().record;
    if (cache_.clock().idle_seconds(record.used_at, now) < limits_.max_idle_seconds) return false;
    return !record.is_pinned() && !is_in_use(*each.second) && !is_running(each.second->entry());
  });
}

// Such entries do not rest.
void Evictor::evict_expired() {
  const std::set<ContentId> lent = borrowed();
  std::vector<ContentId> expired;
  for (const auto& [id, transfer] : contents_.awake()) {
    const EntryRecord& record = transfer->entry().record;
    if (!record.expires() || record.is_pinned() || record.is_seeded()) continue;
    if (is_in_use(*transfer) || lent.contains(id)) continue;
    if (cache_.clock().idle_seconds(record.used_at, net::Loop::now()) >= kRecentSeconds)
      expired.push_back(id);
  }
  evict(expired, ", since a later version has replaced it");
}

void Evictor::enforce_limits() {
  batch_bytes_ = 0;
  evict_expired();
  if (std::exchange(are_common_bytes_stale_, false)) measure_common_files();
  if (may_exceed_limits()) evict(to_remove(kept(View::kSizes), retention()), "");
  if (limits_.max_bytes > 0 && contents_.stored_bytes() > limits_.max_bytes) evict_chunks();
  if (!std::exchange(is_checking_reserve_, true)) measure(0, [this] { check_reserve(); });
}

bool Evictor::fits_with_copy(const CacheEntry& entry, std::uint64_t missing_bytes, PlannedCopy copy,
                             std::uint64_t copy_bytes) const {
  // The records, and half a block for each file of both copies.
  const std::uint64_t overhead = kMiB / 4 + 4096 * entry.manifest->entries.size();
  const std::uint64_t bytes = missing_bytes + copy_bytes + overhead;
  const auto space = disk();
  if (!space || space->device != copy.device || has_spare_disk(bytes)) return true;

  // A copy takes hard links only to files that have no other name.
  const std::vector<Kept> others = kept(View::kDiskAtBest, &entry);
  const auto keeps_other_name = [&](const Kept& other) {
    return (other.pinned || other.in_use) &&
           std::ranges::any_of(cache_.files().groups(), [&](const auto& group) {
             return group.first.contains(other.content) &&
                    group.first.contains(entry.record.content);
           });
  };
  if (copy.may_link && std::ranges::none_of(others, keeps_other_name)) return true;
  return free_space(others, {}, {.missing_bytes = bytes, .free_bytes = free_bytes()}).has_value();
}

bool Evictor::make_space_for_copy(std::uint64_t device, std::uint64_t bytes) {
  batch_bytes_ = 0;
  const auto space = disk();
  if (!space || space->device != device || bytes > space->total_bytes) return false;
  if (has_spare_disk(bytes)) return true;
  const auto victims =
      free_space(kept(View::kDisk), {}, {.missing_bytes = bytes, .free_bytes = free_bytes()});
  if (!victims) {
    // The copy may now take hard links instead, but only to files that have no other name.
    for (const Kept& each : kept(View::kSizes))
      if (!each.pinned && !each.in_use &&
          shares_with_request(contents_, cache_.files(), each.content))
        evict({each.content}, " for a copy on the same disk");
    return false;
  }
  evict(*victims, " to free space for a copy on the same disk");
  keep_reserve(bytes);
  return true;
}

Shortage Evictor::keep_reserve(std::uint64_t more_bytes) {
  if (!measured_.disk) return {};
  const std::uint64_t incoming = incoming_bytes() + more_bytes, total = disk()->total_bytes;
  if (const Shortage lack = reserve_shortage(*disk(), limits_.min_free, incoming); lack.bytes > 0) {
    if (reclaim_ && !is_checking_reserve_) measure(0, nullptr);
    evict(to_restore_reserve(with_freed_overhead(kept(View::kDisk), cache_.files().groups()),
                             lack.bytes, *lack.spared_bytes,
                             minus(limits_.min_size.bytes_on(total), incoming)),
          lack.reason);
  }
  keep_critical_space(incoming);
  return reserve_shortage(*disk(), {.bytes = limits_.expected_free(total)}, incoming);
}

void Evictor::keep_critical_space(std::uint64_t incoming) {
  const std::uint64_t critical = critical_bytes(*disk());
  if (const std::uint64_t lack = minus(critical + incoming, disk()->free_bytes);
      lack > 0 && critical > 0)
    evict(to_free_disk(kept(View::kDisk), lack),
          absl::StrCat(" to keep ", format_bytes(critical), " of the disk free (--critical-free)"));
}

void Evictor::check_reserve() {
  if (limits_.min_free.ceiling != UINT64_MAX && !needs_lower_reserve())
    limits_.min_free.ceiling = UINT64_MAX;
  const Shortage shortage = keep_reserve();
  is_checking_reserve_ = false;
  const bool is_short = shortage.bytes > 0;
  std::uint64_t on_demand = 0;
  if (is_short)
    for (const auto& [id, transfer] : contents_.awake()) on_demand += evictable_bytes(*transfer);
  // A mount is in use, so it loses chunks only if that can restore the reserve.
  if (on_demand > shortage.bytes + shortage.spared_bytes.value_or(0) && evict_chunks())
    return net::log_info("evicting chunks of an on-demand mount" + shortage.reason);
  if (std::exchange(is_below_reserve_, is_short) == is_short) return;
  const std::string name = "the disk of " + cache_.catalog()->folder().string();
  if (!is_short) return net::log_info(name + " has enough free space again");
  const std::uint64_t total = disk()->total_bytes;
  if (limits_.expected_free(total) == limits_.critical_free.bytes_on(total))
    return net::log_warn(name, " is ", format_bytes(shortage.bytes),
                         " short of its reserve, so the store keeps only what is pinned or in use. "
                         "Free some space, or lower --critical-free");
  net::log_warn(name, " is ", format_bytes(shortage.bytes),
                " short of its reserve, so unpinned contents are evicted at most ",
                kRecentSeconds / 60,
                " minutes after their last use. Free some space, or lower --min-free");
}

void Evictor::evict_unused(const Requester& user) {
  for (const Kept& each : kept(View::kSizes))
    if (!each.pinned && !each.in_use && !each.is_running &&
        contents_.is_visible(each.content, user))
      evict({each.content}, "");
}

void Evictor::evict(const std::vector<ContentId>& ids, const std::string& reason) {
  for (const ContentId& id : ids) {
    are_common_bytes_stale_ = true;
    net::log_info("evicting ", contents_.get(id)->entry().title(), " from the store", reason);
    if (!contents_.get(id)->paths().use_spare_path()) contents_.remove(id);
  }
}

void Evictor::borrow_older(EntryEditor& edit, bool with_complete) {
  const CacheEntry& entry = edit.entry();
  if (entry.record.bytes < kMinOlderBytes) return;
  std::vector<const CacheEntry*> complete, unfinished;
  for (const auto& [id, transfer] : contents_.all()) {
    const CacheEntry& other = transfer->entry();
    const bool has_partial_data = other.partial_bytes > 0 && !other.record.is_blob();
    if (other.record.is_seeded() || !(lends_whole(other) ? with_complete : has_partial_data))
      continue;
    (lends_whole(other) ? complete : unfinished).push_back(&other);
  }

  std::vector<ContentId> ids = newest_versions(entry, complete);
  if (const auto latest = newest_versions(entry, unfinished); !latest.empty())
    ids.push_back(latest.front());
  edit.set_borrowed(std::move(ids));
}

std::vector<FileSource> Evictor::sources_for(const EntryRecord& record, bool with_targets) const {
  return contents_.sources_for(record, with_targets);
}

OpenOldSources Evictor::older_versions_of(const CacheEntry& entry) const {
  std::vector<std::pair<std::filesystem::path, bool>> paths;  // and whether each is unfinished
  for (const ContentId& id : entry.borrowed) {
    if (contents_.get(id) == nullptr) continue;
    const CacheEntry& older = contents_.get(id)->entry();
    const bool is_whole = lends_whole(older);
    paths.emplace_back(
        is_whole ? cache_.data_of(older.record) : cache_.catalog()->partial_data_of(id), !is_whole);
    net::log_info("searching ", older.title(), " for data shared with ", entry.title());
  }
  if (paths.empty()) return nullptr;
  // They need not be intact: each chunk that is made of them is verified.
  return [paths]() -> Result<std::vector<OldSource>> {
    std::vector<OldSource> sources;
    Status opened;
    for (const auto& [path, is_unfinished] : paths) {
      if (auto source = OldContents::source_at(path, is_unfinished))
        sources.push_back(*std::move(source));
      else if (!is_unfinished)  // it may just have been finished
        opened = source.error();
    }
    if (sources.empty()) P2P_TRY(opened);
    return sources;
  };
}

}  // namespace p2p::engine
