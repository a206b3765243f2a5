// TreePlacer: the steps of the placers that stage files under their real names.
#pragma once

#include "storage/download/part_record.h"
#include "storage/download/placer.h"

namespace p2p {

class TreePlacer : public Placer {
 public:
  Status begin(Staging& staging) final;
  Status finish(Staging& staging) final;
  Status place(Staging& staging) final;

 protected:
  // The partial folder, and a part's record, go into `parent`.
  TreePlacer(StoreJob& job, const std::filesystem::path& parent) : Placer(job) {
    shown_parent_ = parent.empty() ? "." : parent;
  }

  // With the lock held: checks the target again, and sets part_.
  virtual Status examine(Staging& staging) = 0;
  // All staged entries are complete.
  virtual Status on_complete(Staging&) { return {}; }
  // All that can fail comes before the move. Returns the folder that will hold the entries.
  virtual Result<Fd> prepare_move(Staging& staging) = 0;
  struct Moved {
    Fd root;                    // of the entries
    bool keeps_ctimes = false;  // no file was renamed itself
  };
  virtual Result<Moved> move(Staging& staging, Fd root) = 0;

  std::vector<ContentFolder> chosen_folders() const;
  // For an existing top folder that stays: an archive's metadata must not open it.
  Status limit_top(const Fd& existing);
  // Keeps the folder as private as the content, before anything is moved into it.
  Status close_volume() const;
  // Sets the ends of the record's last fetch, which must all be staged.
  Status note_ends(const Staging& staging, PartRecord& record) const;
  // Into the open target folders beneath `root`, one entry at a time.
  Status move_entries(Staging& staging, const Fd& root, FileMover::Existing existing);
  // Removes from the tree what the content lacks, or what was not asked for.
  Status remove_unchosen(const Fd& root, const std::filesystem::path& shown) const;

  std::optional<Metadata> top_;  // in place of the archive's

 private:
  Status lock(Staging& staging);
  Status restore(Staging& staging);
};

// kLimit.
Status check_part_record_size(const PartRecord& record);

}  // namespace p2p
