// Staging: the data of a download in its partial folder, and the journal. It does not know where
// the data is going; see storage/download/placer.h.
//
// Order of calls: lock(), open(); then chunks are written, read and checkpointed from any thread;
// then finish_entries(), freeze() if files are to get their final modes, sync(), on_placed() and
// remove(). The methods that Store has too are described there.
#pragma once

#include <atomic>
#include <functional>
#include <mutex>
#include <shared_mutex>

#include "storage/download/journal.h"
#include "storage/download/partial_folder.h"
#include "storage/download/staged_tree.h"
#include "storage/download/store.h"
#include "storage/reuse/earlier_version.h"

namespace p2p {

// The arguments of Store::open().
struct StoreJob {
  std::shared_ptr<const Manifest> manifest;
  ContentId content;
  std::filesystem::path target;
  StoreOptions options;
  Bitfield zeros;
  RestoreJob restore_job = {};  // also collects what the file system cannot do

  std::string target_name() const { return target.filename(); }
  bool is_folder() const { return manifest->root == Manifest::Root::kFolder; }
  // See Placement::is_release.
  void install_as_release(const std::filesystem::path& release);
  bool restores() const { return manifest->archive && restore_job.restore != Restore::kNothing; }
  // The further names among these entries, if their links are restored.
  HardLinks links_among(const std::vector<bool>& chosen) const;
};

struct SpaceNeed {
  Bitfield chunks;
  HardLinks further_names;  // take no space

  // `stored`: the chunks that take their space already.
  std::uint64_t bytes(const StoreJob& job, Bitfield stored) const;
};

// What a placer wants staged.
struct StagingPlan {
  std::shared_ptr<const Manifest> paths;  // the content, with its paths in the partial folder
  std::vector<bool> chosen;               // the entries that the target is to have
  std::vector<bool> created;              // those that may have to be made for that
  HardLinks links;                        // these names are staged as one file
  SpaceNeed space;
  bool inherits_acls = false;
  // Chunks that are read from the target, and are never journaled.
  Bitfield present;
  std::shared_ptr<const FileSet> present_files = nullptr;
};

class Staging final : public ChunkReader {
 public:
  using FilesLock = std::unique_lock<std::shared_mutex>;

  // `job` must outlive this.
  explicit Staging(StoreJob& job);

  // As PartialFolder::open().
  Status lock(const Fd& parent, const std::filesystem::path& shown, const std::string& name);
  // Fails if the file system cannot hold these entries, whatever its space. open() checks that too.
  Status check_file_system(const std::vector<bool>& created);
  // Finds what an earlier fetch has left, and checks the space for the rest.
  Status open(StagingPlan plan);
  // In place of both, for a target that has these chunks and needs no others.
  void open_placed(const Bitfield& present, std::shared_ptr<FileSet> files);

  Status write_chunk(ChunkIndex chunk, ByteView verified_bytes);
  Status read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const override;
  Status checkpoint(const Bitfield& verified);
  Status evict(const Bitfield& chunks);
  Result<CopyMode> copy_from(const std::filesystem::path& source, CopyMode mode,
                             const std::function<bool(std::uint64_t bytes)>& progress);
  // False if they could not be erased from the journal.
  bool forget(const Bitfield& chunks) { return proof_journal_ && proof_journal_->erase(chunks); }
  Fd open_staged() const;
  bool contradicts_shared() const;
  const Bitfield& resumed() const { return resumed_; }
  bool was_written(ChunkIndex chunk) const { return checksums_[chunk] != 0; }
  const OpenOldSources& earlier_version() const { return earlier_version_; }

  // Makes sure that no other program has changed the `written` chunks, and completes the `staged`
  // entries. `tidy` runs in between, and only for a folder.
  Status finish_entries(const std::vector<bool>& staged, const Bitfield& written,
                        const std::function<Status()>& tidy = nullptr);
  // From now on the files are only read, since read-only or hard-linked ones cannot be opened for
  // writing. Reads wait for the returned lock.
  Result<FilesLock> freeze();
  // With `chunks`, other data need not be synced.
  Status sync(const Bitfield* chunks = nullptr) { return note_sync(try_sync(chunks)); }
  // For a sync by other means. After a failure, later fetches do not trust the data.
  Status note_sync(const Status& synced) const;

  // Reads wait for it. Hold it from the first move of a file until on_placed().
  FilesLock lock_files() { return FilesLock(files_mutex_); }
  // Chunks are read from `at_target` from now on.
  void on_placed(std::shared_ptr<FileSet> at_target);
  bool is_frozen() const { return phase_ >= Phase::kFrozen; }
  bool is_placed() const { return phase_ == Phase::kPlaced; }
  // Closes the partial folder, but not the files that are read.
  void close();

  // Once somebody has deleted the partial folder, a system error would not tell the user what to
  // do.
  Status unless_removed(Status outcome) const;

  PartialFolder& partial() { return partial_; }
  const Fd& data() const { return data_; }  // of a folder; it stays good when that is moved
  FileSet& files() { return *files_; }
  StagedTree tree() { return {*plan_.paths, root().get(), shown_root(), job_.restore_job}; }
  // Only reads, as is needed for hard links to another content's files.
  Result<std::unique_ptr<FileSet>> open_reader() const;

 private:
  // kVerified: no other program has written to the files.
  enum class Phase { kWriting, kVerified, kFrozen, kPlaced };
  class Copier;

  const Fd& root() const { return job_.is_folder() ? data_ : partial_.fd(); }
  std::filesystem::path shown_root() const {
    return job_.is_folder() ? partial_.data_path() : partial_.path();
  }
  bool has_staged_names() const { return plan_.paths != job_.manifest; }
  bool resumes_by_hashes() const { return job_.options.resumes && !job_.options.proofs; }

  Status check_names() const;
  Result<bool> open_data();
  Result<std::vector<Digest>> take_over(EarlierVersion& earlier);
  Status check_space(Bitfield stored) const;
  Status find_resumed(const std::vector<Digest>& carried, const EarlierVersion& earlier);
  Status adopt(const std::vector<Digest>& hashes, const FileSet::OnDisk& found);
  Status resume_blob(const FileSet::OnDisk& found);
  Status salvage(bool is_empty);
  bool has_twin_on_disk(ChunkIndex chunk) const;
  Digest hash_of(ChunkIndex chunk) const;
  Status verify_staged(Bitfield chunks, const Error& suspicion);
  Status try_sync(const Bitfield* chunks) const;

  StoreJob& job_;
  StagingPlan plan_;
  PartialFolder partial_;
  Fd data_;
  std::optional<ProofJournal> proof_journal_;  // with proofs, until the data is in place
  OpenOldSources earlier_version_;
  TwinChunks twins_;
  Bitfield resumed_, synced_;
  std::vector<std::atomic<std::size_t>> checksums_;  // of written chunks; 1 if hash_of() has one
  std::optional<CopyMode> copied_;                   // if copy_from() has made the files
  std::atomic<Phase> phase_ = Phase::kWriting;

  mutable std::shared_mutex files_mutex_;
  std::shared_ptr<FileSet> files_;  // guarded by files_mutex_, as is plan_.present_files
};

}  // namespace p2p
