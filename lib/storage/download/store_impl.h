// What a Store is made of, for store.cc and store_copy.cc.
#pragma once

#include <atomic>
#include <shared_mutex>

#include "os/rooted.h"
#include "storage/download/journal.h"
#include "storage/download/part_record.h"
#include "storage/download/partial_folder.h"
#include "storage/download/store.h"
#include "storage/files/file_set.h"
#include "storage/reuse/earlier_version.h"
#include "storage/update/update.h"

namespace p2p {

namespace fs = std::filesystem;

struct Store::Impl {
  std::shared_ptr<const Manifest> manifest;
  std::shared_ptr<const Manifest> staged_manifest;  // with the paths in the partial folder
  ContentId content;
  StoreOptions options;
  fs::path target;  // as it was given
  std::string target_name;
  std::string partial_name;  // as PartialFolder::name_for() takes it
  MountPoint mount;
  Fd parent;  // of the target; closed when all is done
  PartialFolder partial;
  fs::path bypassed_partial;
  Fd data;              // of a folder content: partial/data, and the target once it is in place
  bool placed = false;  // in its place; only tidying is left to do
  Bitfield resumed, zeros;
  OpenOldSources earlier_version;
  Bitfield synced;                                  // by the checkpoints so far
  std::vector<std::atomic<std::size_t>> checksums;  // of written chunks; 1 if there is a hash_of()
  bool is_volume = false;  // a mounted folder, which is filled: `parent` is the target itself then
  bool is_shared = false;  // copy_from() has made the files
  bool is_verified = false;  // commit() has found no other program's writes
  bool is_finished = false;  // the staged files have their final modes, and are only read
  bool linked = false;       // the files are another content's too, and are left as they are

  // An update of a folder has the target as `parent`, too.
  std::unique_ptr<UpdatePlan> update;
  std::unique_ptr<FileSet> present_files;  // guarded by files_mutex; null once it is placed
  RestoreJob restore_job;
  FileMover mover;
  std::optional<TargetFolders> target_folders;  // beneath `target_root`
  Fd target_root;
  bool restores() const { return manifest->archive && restore_job.restore != Restore::kNothing; }
  HardLinks links;   // the further names of the staged files, which commit() makes
  TwinChunks twins;  // by `links`
  void find_links();
  bool has_twin_on_disk(ChunkIndex chunk) const;
  Status open_parent();
  Status open_update();
  Status end_unchanged();
  Status free_space_for_update();
  Status record_placed(std::vector<FileEvidence> verified, const std::vector<FileStamp>& now) const;
  Status stage_update(const Store& store);
  bool has_outdated_part_record() const;
  Status place_update();
  Status open_target_folders(const Fd& root, std::vector<ContentFolder> folders);
  std::vector<bool> chosen_entries() const;

  // store_part.cc: what is fetched where it is not all of the content.
  std::optional<Part> part;
  bool adds = false;        // the target is there, and gets what it lacks
  Fd old_target;            // that target
  PartRecord record{};      // what the target is to have at the end
  bool adds_fetch = false;  // the record's last is this one
  bool chosen(std::size_t entry) const { return !part || part->chosen[entry]; }
  void find_old_target();
  Status choose();
  Result<bool> stands_there(Looker& looker, const Entry& entry, bool is_ours) const;
  Status verify_present(const Part& present) const;
  Status remove_others(int root, const fs::path& shown) const;
  Status note_ends();
  Status add_to_target();
  Status move_entries(FileMover::Existing existing);
  Status overwrite_in_place();
  bool is_whole_now() const {
    return record.fetches.size() == 1 && record.fetches.front().patterns.empty();
  }
  fs::path record_folder() const { return is_volume ? target : target.parent_path(); }

  // Where chunks are read and written: the partial data, and the target once it is in place.
  std::shared_mutex files_mutex;
  std::unique_ptr<FileSet> files;  // guarded by files_mutex

  std::optional<ProofJournal> proof_journal;  // with options.proofs, until the data is in place

  bool is_folder() const { return manifest->root == Manifest::Root::kFolder; }
  bool resumes_by_hashes() const { return options.resumes && !options.proofs; }
  const Fd& staged_root() const { return is_folder() ? data : partial.fd(); }
  fs::path shown_staged_root() const { return is_folder() ? partial.data_path() : partial.path(); }

  Status prepare();
  Status check_target() const;
  Status check_names() const;
  Result<bool> open_data();
  Status check_owners() const;
  std::uint64_t missing_bytes(Bitfield stored) const;
  Status adopt(const std::vector<Digest>& hashes, const FileSet::OnDisk& found);
  Result<std::vector<Digest>> take_earlier_files();
  Status verify_staged(Bitfield chunks, const Error& suspicion);
  Digest hash_of(ChunkIndex chunk) const;
  Status remove_strays(const Fd& root, const fs::path& shown) const;
  Status unless_removed(Status outcome) const;
  Status check_space(Bitfield stored) const;
  Status find_resumed(const std::vector<Digest>& carried, const EarlierVersion& earlier);
  Status salvage();
  Status resume_blob(const FileSet::OnDisk& found);
  // With `chunks`, other data need not be synced.
  Status sync_data(const Bitfield* chunks = nullptr);
  Status try_sync_data(const Bitfield* chunks) const;
  StagedTree staged_tree();
  Status finish_entries(const std::vector<bool>& staged, const Bitfield& written);
  Status restore_staged();
  Status finish_staging(const Store& store);
  Status finish_file(int root, Looker& looker, const Entry& entry);
  Status repair_file(int root, const Entry& entry);
  Status finish_link(int root, const Entry& entry) const;
  Status move_into_place();
  Status move_by_steps();
  Status fill_volume();
  Status take_back() const;
  static int move_to(int from, int to, const std::string& name);
  Status place();
  // store_copy.cc
  class Copier;
};

}  // namespace p2p
