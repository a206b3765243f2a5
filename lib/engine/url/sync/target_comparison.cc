#include "engine/url/sync/target_comparison.h"

#include <algorithm>
#include <map>
#include <utility>

#include "base/units.h"
#include "content/object_table.h"
#include "engine/access.h"
#include "engine/cache/cache.h"
#include "engine/cache/evictor.h"
#include "engine/contents.h"
#include "engine/path_access.h"
#include "engine/url/sync/checksum_comparison.h"
#include "os/disk_space.h"
#include "storage/download/place.h"
#include "storage/reuse/shared_files.h"

namespace p2p::engine {
namespace {

// A whole version needs new chunk hashes, and so a pass over all its objects. From this many
// unchanged bytes on, the store gets only the changed objects.
constexpr std::uint64_t kMinLentBytes = 16 * kMiB;
// A version that is spread over more entries is stored whole again, which lets those be evicted.
constexpr std::size_t kMaxLenders = 64;

// The entries that have some of a target's objects.
struct Lenders {
  std::set<std::filesystem::path> data;
  std::size_t listed_objects = 0;
};

// Those of `which` that no source has.
Bitfield missing_in(const std::vector<FileSource>& sources, const FileIds& ids, Bitfield which,
                    Lenders& lenders) {
  std::multimap<Digest, ChunkIndex> missing;
  for (ChunkIndex i = which.next_set(0); i < which.size() && !sources.empty();
       i = which.next_set(i + 1))
    missing.emplace((*ids)[i].key, i);
  for (const FileSource& source : sources) {
    if (missing.empty()) break;
    const auto index = source.is_loaded() ? source.index : source.index_loader();
    const std::size_t before = missing.size();
    for (std::size_t i = 0; index && i < index->size(); ++i)
      if (const Digest& key = (*index)[i].key; source.offers(key))
        while (const auto found = missing.extract(key)) which.reset(found.mapped());

    if (missing.size() == before) continue;
    lenders.data.insert(source.data);
    lenders.listed_objects += index->size();
  }
  return which;
}

// True if in doubt.
bool is_tight_disk(const std::filesystem::path& path, std::uint64_t bytes) {
  auto disk = disk_space_at(path);
  if (!disk) disk = disk_space_at(path.parent_path());
  return !disk || disk->free_bytes / 2 < bytes;
}

// Nothing if no file can be deleted before the download. An agent does not know the flags of an
// only copy.
std::optional<std::filesystem::path> place_of_deletions(const SyncScope& scope, TargetRole role) {
  if (role != TargetRole::kCopy) return scope.source.only_copy_at;
  const auto& target = scope.request.target;
  return target && target->placement.deletes ? std::optional(scope.spool_folder()) : std::nullopt;
}

// The changed objects alone might fit into the store. But the agent would then lose track of the
// target, which has its only copy of the others.
bool skips_store_again(const SyncScope& scope, const BlobSource& blob) {
  const Evictor* const evictor = scope.context.evictor;
  const bool may_skip =
      scope.consumer.notes.expects_full_store && scope.request.demand == Demand::kNow;
  if (!may_skip || evictor == nullptr || blob.selection == 0) return false;
  const CacheEntry* const same = scope.contents.entry(blob_id(blob.digest, blob.blob_kind()));
  if (same != nullptr && same->is_complete()) return false;

  bool has_only_copy = false;
  std::uint64_t needed = blob.bytes;
  for (const auto& [id, transfer] : scope.contents.all()) {
    const EntryRecord& record = transfer->entry().record;
    if (record.is_blob() && record.blob()->selection == blob.selection)
      has_only_copy |= record.target() != nullptr;
    else if (scope.context.is_kept(record))
      needed += transfer->entry().counted_bytes();
  }

  const std::uint64_t limit = evictor->limits().max_bytes;
  const auto disk = evictor->disk();
  const bool lacks_space = (limit > 0 && needed > limit) || (disk && blob.bytes > disk->free_bytes);
  return has_only_copy && lacks_space;
}

// They count as used, or they would be evicted before the changes that build on them.
void touch_lenders(SyncScope& scope, const std::set<std::filesystem::path>& data) {
  if (data.empty()) return;
  for (const auto& [id, transfer] : scope.contents.all())
    if (data.contains(scope.context.cache->data_of(transfer->entry().record)))
      transfer->edit().touch(scope.context.store_time());
}

bool has_all(const std::vector<FileSource>& sources, const std::set<std::filesystem::path>& data) {
  std::set<std::filesystem::path> present;
  for (const FileSource& source : sources) present.insert(source.data);
  return std::ranges::includes(present, data);
}

struct ComparisonJob {
  Result<Comparison> operator()() {
    P2P_ASSIGN(const Bitfield held,
               source.compare(with_weak_checksums(objects, *listing), options.stop));
    Lenders lenders;
    const Bitfield uncached = missing_in(stored, objects.ids, held, lenders);
    Comparison found{held, uncached.none()};

    std::uint64_t lacking_bytes = 0;
    for (ChunkIndex i = held.next_clear(0); i < held.size(); i = held.next_clear(i + 1))
      lacking_bytes += listing->objects[i].bytes();
    found.may_delete_first = deletes_at && is_tight_disk(*deletes_at, lacking_bytes);

    const std::uint64_t held_bytes = objects.manifest->layout().total_bytes - lacking_bytes;
    const bool is_mostly_held = held_bytes >= std::max(kMinLentBytes, lacking_bytes);
    const bool fits_note = lenders.data.size() <= kMaxLenders &&
                           lenders.listed_objects + held.size() - held.count() <= kMaxNoteObjects;
    found.lenders = std::move(lenders.data);
    found.stores_changes = may_store_changes && is_mostly_held && fits_note;
    if (found.stores_changes) found.is_cached = false;

    const bool needs_hashes = !found.is_cached && !found.stores_changes && serves_target;
    if (needs_hashes && source.only_copy_at.is_absolute()) hash_target(uncached, found);
    return found;
  }

  void hash_target(const Bitfield& which, Comparison& found) {
    bool are_certain = false;
    if (source.is_trusted)
      objects.ids =
          with_stated_checksums(*client, *listing, *objects.ids, which, options, are_certain);

    const auto target = intended_place(source.only_copy_at, *objects.manifest);
    if (check_may_read(user, *objects.manifest, target))
      found.held_files =
          source_of_target(target, objects, which, are_certain, options.stop, found.damaged);
    found.is_cached = found.held_files != nullptr;
    found.is_unchecked = !found.is_cached;

    for (const ChunkIndex i : found.damaged) {
      const std::string& path = objects.manifest->entries[i].path;
      if (struct stat file{}; lstat((path.empty() ? target : target / path).c_str(), &file) == 0)
        on_suspects({stamp_of(file)});
    }
  }

  UrlSource source;
  ObjectList objects;
  std::shared_ptr<const origin::Listing> listing;
  std::vector<FileSource> stored;
  bool serves_target;
  std::optional<std::filesystem::path> deletes_at;
  std::shared_ptr<origin::Client> client;
  origin::ListOptions options;
  OnSuspects on_suspects;
  Requester user;
  bool may_store_changes = false;
};

}  // namespace

void compare_target(SyncScope& scope, const BlobSource& blob, ObjectList objects, TargetRole role,
                    bool serves_target, std::function<void(const Result<Comparison>&)> done) {
  if (role == TargetRole::kCopy && skips_store_again(scope, blob))
    return done(limit_error("the store has no space for ", blob.name).on(Side::kStore));

  EntryRecord wanted{.kind = StoredBlob{.kind = blob.blob_kind(), .is_public = !blob.is_closed}};
  wanted.name = blob.name;
  wanted.bytes = blob.bytes;
  set_access(wanted, blob, scope.context.network);
  const auto find_stored = [&scope, wanted, role] {
    return scope.contents.sources_for(wanted, role != TargetRole::kCopy);
  };

  ComparisonJob job{scope.source,
                    std::move(objects),
                    blob.listing,
                    find_stored(),
                    serves_target && role != TargetRole::kCopy,
                    place_of_deletions(scope, role),
                    scope.context.origins,
                    scope.options(),
                    scope.context.on_suspects,
                    scope.request.user};
  // Hosts without a cluster key share a hub's files only as a whole version.
  const bool needs_whole = scope.request.pin || role == TargetRole::kOnlyCopy;
  job.may_store_changes = scope.context.stores_changes && blob.listing->bucket && !needs_whole;
  scope.run(std::move(job),
            [&scope, find_stored, done = std::move(done)](Result<Comparison> found) {
              // The command may have had entries evicted for its target.
              if (found && found->is_cached && !found->lenders.empty())
                found->is_cached = has_all(find_stored(), found->lenders);
              if (found && found->stores_changes) touch_lenders(scope, found->lenders);
              done(found);
            });
}

}  // namespace p2p::engine
