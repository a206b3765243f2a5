// Catalog: an agent's store folder.
//
//   lock              held (flock) by the agent that runs; the kernel releases it when that dies
//   clock             engine/cache/cache.h, in seconds, as text
//   suspects          engine/cache/store_suspects.h
//   names             what origins said of names, a JSON object a line (agent/store_blobs.h)
//   lost              engine/cache/lost_targets.h
//   contents/         other users cannot list it, since an id may be as good as a link
//   contents/ID/      one content, ID in hex; mode 0700 while it is restricted
//     holding         engine/cache/entry_record.h
//     manifest        encoded, as its peers have it
//     proofs          of a blob: who vouches for its chunks (content/chunk_proofs.h)
//     files           what its files looked like when they were verified
//                     (storage/records/hash_record.h): as long as they look so, nothing is hashed
//                     again
//     index           identifies its files, for sharing them (storage/records/file_index.h)
//     damaged         hard-linked data that failed a check; the repair copies its intact chunks
//     data            the file or folder; while it is fetched, the partial folder beside it
//   removed/          what is being removed: out of contents/ by one rename, then tree by tree
//
// Everything small is replaced as a whole, and synced before it is relied upon.
#pragma once

#include <filesystem>
#include <memory>
#include <optional>
#include <vector>

#include "content/chunk_proofs.h"
#include "content/manifest.h"
#include "engine/cache/entry_record.h"
#include "os/rooted.h"
#include "storage/files/file_set.h"
#include "storage/records/file_index.h"
#include "storage/records/hash_cache.h"
#include "storage/records/hash_record.h"
#include "storage/records/suspects.h"

namespace p2p::engine {

inline constexpr std::size_t kMaxCopiedPaths = 64;

// The data that is stored on disk beside an entry's record.
struct Held {
  Bytes encoded_manifest;
  std::shared_ptr<const Manifest> manifest;
  std::shared_ptr<ChunkProofs> proofs = nullptr;  // of a blob
};

// One content as the last agent left it.
struct Left {
  EntryRecord record;
  // Why its record cannot be used: it cannot be read, or is of another version. Then `record` is
  // what could be made out, pinned where even that is not known.
  std::optional<Error> problem;
  bool is_unreadable = false;  // the record may be intact
};

// What lies on the disk of one content.
struct Found {
  Held held;                       // empty where the manifest is not there, or damaged
  std::unique_ptr<FileSet> files;  // where all of it was verified, and looks as it did then
  bool has_data = false;           // something is where its data belongs
  bool has_damaged = false;
  bool has_suspects = false;         // among `files`; see storage/records/suspects.h
  std::uint64_t partial_bytes = 0;   // of a fetch that is not at its end
  Error problem;                     // why there are no files
  std::uint64_t overhead_bytes = 0;  // see Catalog::overhead_of()
};

class Catalog {
 public:
  // Makes the folder where it is missing (its parent must exist) and takes the lock: kExists where
  // another agent has it.
  static Result<Catalog> open(const std::filesystem::path& folder);

  // What the last agent left, in the order of their ids. What holds neither a record nor data is
  // removed.
  // `expects_records`: false skips contents without a record, which look() still finds.
  Result<std::vector<Left>> load(bool expects_records = true) const;
  std::optional<Left> load_one(const ContentId& id) const;

  // Looks at all that is there of the content. May take long, and for ever where its source lies on
  // a disk that does not answer.
  Found look(const EntryRecord& record) const;

  // The disk space of a content's records, folders and symlinks. `manifest` may be null.
  std::uint64_t overhead_of(const EntryRecord& record, const Manifest* manifest) const;
  // The disk space of the files that belong to no content.
  std::uint64_t common_bytes() const;
  // The unit in which small files take space.
  std::uint64_t block_bytes() const;

  // The folder of a content that is new.
  Status make_place(const ContentId& content) const;
  // Makes the content's folder where it is missing. On disk when it returns.
  Status save(const EntryRecord& record) const;
  Status save_manifest(const ContentId& content, ByteView encoded) const;
  // kMalformed where it is not the content's.
  Result<Held> load_manifest(const EntryRecord& record) const;
  Status save_proofs(const ContentId& content, const ChunkProofs& proofs) const;

  // What the files at data_of() look like now is to be trusted from now on: the files. Those in the
  // store are made read-only, and the manifest is written where it is not there. `as_checked`: what
  // they looked like before they were hashed; kCorrupt where somebody has changed them since.
  Result<std::unique_ptr<FileSet>> seal(
      const EntryRecord& record, std::shared_ptr<const Manifest> manifest,
      const std::optional<std::vector<FileStamp>>& as_checked = std::nullopt) const;
  // Do the files look as they did when they were sealed last?
  bool is_unchanged(const ContentId& content, const FileSet& files) const;
  // As seal(), with what a scan has found.
  Status save_hashes(const ContentId& content, const HashRecord& record) const;
  Result<HashRecord> load_hashes(const ContentId& content) const;
  // The hashes of the latest paths that were copied into the store, for their next seed.
  HashCache copied_paths() const {
    return HashCache(folder_ / "hashes", {.records = kMaxCopiedPaths, .in_use_time = {}});
  }
  // The content's saved stamps no longer vouch for these files. False if it has none of them.
  bool distrust(const ContentId& content, const Suspects& suspects) const;
  // Null if it is missing or corrupt.
  std::shared_ptr<const FileIndex> load_index(const EntryRecord& record) const;
  // Indexes the files as they were sealed. Without `ids`, they keep their keys.
  std::shared_ptr<const FileIndex> update_index(const EntryRecord& record, const Manifest& manifest,
                                                FileIds ids) const;
  // The files. Those that do not look as they did are hashed as they are read.
  Result<std::unique_ptr<FileSet>> open_files(const EntryRecord& record,
                                              std::shared_ptr<const Manifest> manifest) const;

  // Out of the way at once; empty_removed() frees the space, in the background.
  Status remove(const ContentId& content) const;
  // Its data becomes what lies at damaged_of(), in place of what was there; where there is none
  // that stays.
  Status set_aside_damaged(const ContentId& content) const;
  // As remove(), of that alone.
  Status remove_damaged(const ContentId& content) const;
  // Turns the data back into an unfinished download, so that a repair needs no second copy. Fails
  // if a file has a hard link, which may be a user's copy, unless `is_shared` with other entries.
  Status reopen(const ContentId& content, const Manifest& manifest, bool is_shared) const;
  // Gives the unfinished download of one content to another that has none.
  Status move_partial(const ContentId& from, const ContentId& to) const;
  // As remove(), of all that is there of its data in the store.
  Status remove_data(const ContentId& content) const;
  Status empty_removed(const OnFreed& on_freed = nullptr) const;

  // Where its data is when it is complete: in the store, or where its source lies.
  std::filesystem::path data_of(const EntryRecord& record) const;
  std::filesystem::path partial_data_of(const ContentId& content) const;
  std::filesystem::path damaged_of(const ContentId& content) const;
  std::filesystem::path manifest_path(const ContentId& content) const;
  const std::filesystem::path& folder() const { return folder_; }

 private:
  std::filesystem::path folder_of(const ContentId& content) const;
  Status move_away(const std::filesystem::path& path, const ContentId& content) const;

  std::filesystem::path folder_;
  Fd lock_;
};

}  // namespace p2p::engine
