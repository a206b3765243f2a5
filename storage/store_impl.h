// What a Store is made of, for store.cc and store_copy.cc.
#pragma once

#include <mutex>
#include <shared_mutex>

#include "os/rooted.h"
#include "storage/file_set.h"
#include "storage/part_record.h"
#include "storage/partial_folder.h"
#include "storage/proof_journal.h"
#include "storage/store.h"

namespace p2p {

namespace fs = std::filesystem;

struct Store::Impl {
  std::shared_ptr<const Manifest> manifest;
  ContentId content;
  StoreOptions options;
  fs::path target;  // as it was given
  std::string target_name;
  MountPoint mount;
  Fd parent;  // of the target; closed when all is done
  PartialFolder partial;
  Fd data;              // of a folder content: partial/data, and the target once it is in place
  bool placed = false;  // in its place; only tidying is left to do
  Bitfield resumed;
  bool is_volume = false;  // a mounted folder, which is filled: `parent` is the target itself then
  bool linked = false;     // the files are another content's too, and are left as they are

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
  Status remove_others() const;
  Status note_ends();
  Status add_to_target();
  bool is_whole_now() const {
    return record.fetches.size() == 1 && record.fetches.front().patterns.empty();
  }
  fs::path record_folder() const { return is_volume ? target : target.parent_path(); }

  // Where chunks are read and written: the partial data, and the target once it is in place.
  std::shared_mutex files_mutex;
  std::unique_ptr<FileSet> files;  // guarded by files_mutex

  std::optional<ProofJournal> proof_journal;  // with options.proofs, until the data is in place

  bool is_folder() const { return manifest->root == Manifest::Root::kFolder; }

  Status prepare();
  Status check_target() const;
  Status check_names() const;
  Result<bool> open_data();
  Status check_space(const Bitfield& present) const;
  Status find_resumed();
  Status salvage();
  Status resume_blob(const FileSet::OnDisk& found);
  Status sync_data() const;
  Status try_sync_data() const;
  Status finish_entries();
  Status finish_file(int root, Looker& looker, const Entry& entry) const;
  Status mend_file(int root, const Entry& entry) const;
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
