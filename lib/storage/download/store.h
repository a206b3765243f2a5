// Store: a download on disk, crash-safe. Chunks are written to their final offsets in a partial
// folder (storage/download/staging.h), and commit() moves the data into place
// (storage/download/placer.h).
//
// Resume after a crash loses nothing: chunks in the journal may be trusted, and every other chunk
// with data on disk is hashed. So the journal may lag behind the data, and is never ahead of it.
#pragma once

#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "content/chunk_reader.h"
#include "content/manifest.h"
#include "content/object_list.h"
#include "content/part.h"
#include "storage/download/download_store.h"
#include "storage/download/place.h"
#include "storage/files/file_set.h"
#include "storage/update/update_counts.h"

namespace p2p {

class ChunkProofs;
struct SharedFiles;
class UpdatePlan;

struct StoreOptions {
  bool overwrite = false;  // replace what is at the target, atomically, at commit()
  HashJob resume_job = {};
  // False: what an earlier fetch left is removed and not looked at, for copy_from() takes it all.
  bool resumes = true;
  // False: open() also hashes the chunks in the journal, which may have been damaged since.
  bool trusts_journal = true;
  // A copy of the content, which may be damaged or missing. open() clones it, or else copies its
  // intact chunks.
  std::filesystem::path salvage = {};
  FileSet::Mode salvage_mode = FileSet::Mode::kRead;
  FileSet::Parts salvage_parts = {};
  std::optional<Bitfield> salvage_only = std::nullopt;  // these chunks; size 0: none
  // Only what matches; nothing: all of it. A target that has a part of this content already gets
  // what it lacks (storage/download/part_record.h).
  std::optional<PartPatterns> part = std::nullopt;
  bool checks_space = true;  // open() refuses what the file system has no space for
  Bitfield selected = {};    // the chunks that the space check counts; size 0: all
  // Makes a blob resumable. write_chunk() journals the chunk's entry in `proofs`, and open()
  // restores the entries of the chunks that it resumes.
  std::shared_ptr<ChunkProofs> proofs = nullptr;
  // Tests stand in for a file system that folds names; by default the store tries in the partial
  // folder.
  std::function<bool(const std::filesystem::path& folder)> tells_names_apart = nullptr;
  Placement placement = {};
  // For an entry of a store: the files that share_files() has linked, now or earlier, stay linked.
  bool keeps_links = false;
  std::shared_ptr<const SharedFiles> shared = nullptr;  // its chunks are not hashed again
  std::uint64_t edition = 0;                            // see PartialFolder::claim_edition()
  FileIds ids = nullptr;  // of a blob's objects; see storage/reuse/earlier_version.h
  // Called before the check of space, with the bytes that the target still needs. May block.
  std::function<void(const std::filesystem::path& target, std::uint64_t bytes)> make_space =
      nullptr;
  bool drops_written_pages = false;  // see FileSet
  // Somebody reads the data through open_staged(), so each name of a hard link needs its own file
  // until commit().
  bool is_read_by_name = false;
};

// How the files of a copy come to be. kClone: they share their data until one is written to
// (reflink, on file systems that have it). kLink: they are the same files (hard links), so whoever
// writes to one writes to both.
// kAuto: a clone if the file system can make one, else a copy.
// kNone: the agent downloads into the target, and keeps no copy in its store.
enum class CopyMode { kAuto, kClone, kLink, kCopy, kNone };

// A checkpoint syncs up to this many files one by one. For more it must sync their file system.
inline constexpr std::size_t kMaxSyncedFiles = 128;
// The first of `chunks` that touch at most so many files.
Bitfield chunks_in_few_files(const Manifest& manifest, const Bitfield& chunks);

class Store final : public DownloadStore {
 public:
  // May a content of this kind be put there (storage/download/place.h)? Also asked by open() and
  // commit(). Errors: kExists, kIo.
  static Status check_place(const std::filesystem::path& target, Manifest::Root root,
                            bool overwrite);
  // Whether open() would update the target, and not create it.
  static bool is_updated(const std::filesystem::path& target, const Placement& placement);
  // Takes the lock and finds what an earlier fetch left. Errors: kExists (target there and no
  // overwrite; another fetch holds the lock), kDiskFull (the file system has less free than is
  // missing), kMalformed (colliding names on a file system that folds them), kIo. `target`'s parent
  // must exist.
  static Result<std::unique_ptr<Store>> open(std::shared_ptr<const Manifest> manifest,
                                             const ContentId& content,
                                             const std::filesystem::path& target,
                                             const StoreOptions& options);
  ~Store() override;

  // Chunks that were on disk and verified at open(), in the partial folder or in a target that is
  // updated, and zeros().
  const Bitfield& resumed() const override;
  // Chunks of zeros. They can be read at once, and commit() makes them holes.
  const Bitfield& zeros() const override;
  // Whether a chunk has had other bytes than a shared file that is known to be right.
  bool contradicts_shared() const override;
  // Null unless an existing target is updated. Not to be used while commit() runs.
  const UpdatePlan* update() const override;
  // Null unless an unfinished download of another version has left data that resumed() lacks.
  OpenOldSources earlier_version() const override;
  // After commit(): what an update has changed, and warnings for the user.
  std::optional<UpdateCounts> updated() const override;
  std::vector<std::string> notes() const override;
  // What is fetched, where it is a part of the content: nothing more is needed for commit(). Null:
  // all of it.
  const Part* part() const override;
  // Of a part: the chunks that cannot be read any more from commit() on, since they hold other
  // files too.
  Bitfield dropped() const override;

  Status write_chunk(ChunkIndex chunk, ByteView verified_bytes) override;
  Status read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const override;
  const MountPoint& mount() const override;
  // The file or folder that write_chunk() writes to, opened with O_PATH. Empty for the update of a
  // folder, whose staged files have other names.
  Fd open_staged() const;

  // Syncs the data, then writes the journal for `verified`, which must have been written before the
  // call. Blocking, may take seconds: for a worker thread. One call at a time.
  Status checkpoint(const Bitfield& verified) override;

  // Frees the disk space of these chunks and removes them from resumed(); the next open() resumes
  // the others. Chunks of zeros stay. On a file system that cannot punch
  // holes, all chunks are evicted. Crash-safe, and works on a full disk. Blocking; only for a store
  // that was just opened and that nobody else reads or writes.
  Status evict(const Bitfield& chunks);

  // All chunks, or those of the part, are verified: makes empty files and folders, modes and
  // symlinks, syncs everything, renames into place, syncs the parent, removes the partial folder.
  // Blocking. Reads go on afterwards, from the target, and answer kCorrupt where somebody changes
  // that. May be called again after an error.
  Status commit() override;

  // Clones or hard-links the files of a complete copy on this host, in place of all that was
  // written, and verifies them; then only commit() is left to do. `progress` gets the bytes so far,
  // from one thread at a time, and interrupts by returning false. Returns `mode`, which must be
  // kClone or kLink. An error leaves the store empty: kUsage if the file system cannot do it,
  // kCorrupt for a damaged source, kIo, kDiskFull. Blocking.
  Result<CopyMode> copy_from(const std::filesystem::path& source, CopyMode mode,
                             const std::function<bool(std::uint64_t bytes)>& progress);

  // Null unless copy_from() refuses this mode on any file system.
  const char* why_not_shared(CopyMode mode) const;

  // In place of commit(): what was written goes, and the target stays as it is. Blocking.
  Status discard() override;
  // In place of commit(): the next open() of a blob does not resume these chunks. Blocking.
  Status forget(const Bitfield& chunks) override;

  const std::filesystem::path& target() const override;

 private:
  struct Impl;
  explicit Store(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace p2p
