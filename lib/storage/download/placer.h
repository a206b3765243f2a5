// Placer: puts the staged data of a download at its target. Store::open() chooses one by what it
// finds there:
//
//   new_target_placer.cc   nothing, or what is overwritten   one rename of the file or folder
//   volume_placer.cc       an empty mounted folder           a rename of each name at the top
//   part_placer.cc         a part of the same content        a rename of each missing file
//   update_placer.cc       any copy, with --update           a rename of each changed file
//
// The first three stage files under their real names, and share storage/download/tree_placer.h.
//
// Order of calls: begin(); the download; then, until they succeed, finish() and place(); tidy().
// For a crash, all data is synced before its first move, and the parent before the journal goes.
#pragma once

#include "storage/download/staging.h"
#include "storage/download/target_folders.h"
#include "storage/files/file_mover.h"

namespace p2p {

class Placer {
 public:
  Placer(const Placer&) = delete;
  Placer& operator=(const Placer&) = delete;
  virtual ~Placer() = default;

  // Decides what to stage, and opens `staging` for it.
  virtual Status begin(Staging& staging) = 0;
  // Completes the staged files, and syncs them. The target is not changed yet.
  virtual Status finish(Staging& staging) = 0;
  // Moves them, and calls Staging::on_placed().
  virtual Status place(Staging& staging) = 0;
  // Makes the move durable, and removes the partial folder.
  virtual Status tidy(Staging& staging);

  virtual const UpdatePlan* update() const { return nullptr; }
  // Null if all of the content is fetched.
  const Part* part() const { return part_ ? &*part_ : nullptr; }
  const MountPoint& mount() const { return mount_; }
  // After tidy(), and at once for a target that needs no change.
  bool is_done() const { return !parent_; }

 protected:
  // `job` must outlive this.
  explicit Placer(StoreJob& job) : job_(job) {}

  std::vector<bool> chosen_entries() const;
  // The chunks of those, unless the caller has selected others.
  Bitfield wanted_chunks() const;
  Status open_target_folders(const Fd& root, std::vector<ContentFolder> folders);
  // Remembers the hashes for the next update; see record_of_placed().
  Status record_placed(std::vector<FileEvidence> verified, const std::vector<FileStamp>& now,
                       std::int64_t no_xattrs_before_ns = 0) const;

  StoreJob& job_;
  Fd parent_;  // holds the partial folder
  std::filesystem::path shown_parent_;
  MountPoint mount_;
  std::optional<Part> part_;
  FileMover mover_;
  std::optional<TargetFolders> target_folders_;

 private:
  Fd target_root_;  // of target_folders_
};

using PlacerResult = Result<std::unique_ptr<Placer>>;
PlacerResult new_target_placer(StoreJob& job);
PlacerResult volume_placer(StoreJob& job);
// Null unless the target has a part of this content, or is a volume that is to get one.
PlacerResult part_placer(StoreJob& job);
PlacerResult update_placer(StoreJob& job);

// Of a target to which nothing is added; see Store::check_place().
Status check_new_place(const std::filesystem::path& target, Manifest::Root root, bool overwrite);
// kExists.
Error target_appeared(const std::filesystem::path& target);

}  // namespace p2p
