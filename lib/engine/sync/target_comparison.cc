#include "engine/sync/target_comparison.h"

#include <map>
#include <utility>

#include "engine/access.h"
#include "engine/contents.h"
#include "engine/sync/checksum_comparison.h"
#include "os/disk_space.h"
#include "storage/download/place.h"
#include "storage/reuse/shared_files.h"

namespace p2p::engine {
namespace {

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

// True if in doubt.
bool is_tight_disk(const std::filesystem::path& path, std::uint64_t bytes) {
  auto disk = disk_space_at(path);
  if (!disk) disk = disk_space_at(path.parent_path());
  return !disk || disk->free_bytes / 2 < bytes;
}

// Nothing if no file can be deleted before the download. An agent does not know the flags of an
// only copy, and gets an empty path from an old command.
std::optional<std::filesystem::path> place_of_deletions(const SyncScope& scope) {
  if (scope.consumer.wants_only_copy()) return scope.source.only_copy_at;
  const auto& target = scope.request.target;
  return target && target->placement.deletes ? std::optional(scope.spool_folder()) : std::nullopt;
}

struct ComparisonJob {
  Result<Comparison> operator()() {
    P2P_ASSIGN(const Bitfield held,
               source.compare(with_weak_checksums(objects, *listing), options.stop));
    const Bitfield uncached = missing_in(stored, objects.ids, held);
    Comparison found{held, uncached.none()};

    std::uint64_t lacking_bytes = 0;
    for (ChunkIndex i = held.next_clear(0); i < held.size(); i = held.next_clear(i + 1))
      lacking_bytes += listing->objects[i].bytes();
    found.may_delete_first = deletes_at && is_tight_disk(*deletes_at, lacking_bytes);

    if (!found.is_cached && serves_target && source.only_copy_at.is_absolute())
      hash_target(uncached, found);
    return found;
  }

  void hash_target(const Bitfield& which, Comparison& found) {
    bool are_certain = false;
    if (source.is_trusted)
      objects.ids =
          with_stated_checksums(*client, *listing, *objects.ids, which, options, are_certain);

    const auto target = intended_place(source.only_copy_at, *objects.manifest);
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
};

}  // namespace

void compare_target(SyncScope& scope, const BlobSource& blob, ObjectList objects,
                    bool serves_target, std::function<void(const Result<Comparison>&)> done) {
  EntryRecord wanted{.kind = StoredBlob{.kind = blob.blob_kind(), .is_public = !blob.is_closed}};
  wanted.name = blob.name;
  wanted.bytes = blob.bytes;
  set_access(wanted, blob, scope.context.network);
  const auto find_stored = [&scope, wanted] {
    return scope.contents.sources_for(wanted, scope.consumer.wants_only_copy());
  };

  ComparisonJob job{scope.source,          std::move(objects), blob.listing,
                    find_stored(),         serves_target,      place_of_deletions(scope),
                    scope.context.origins, scope.options(),    scope.context.on_suspects};
  const std::size_t stored = job.stored.size();
  scope.run(std::move(job),
            [find_stored, stored, done = std::move(done)](Result<Comparison> found) {
              // The command may have had entries evicted for its target.
              if (found && !found->held.none() && find_stored().size() < stored)
                found->is_cached = false;
              done(found);
            });
}

}  // namespace p2p::engine
