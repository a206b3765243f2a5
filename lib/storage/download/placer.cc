#include "storage/download/placer.h"

#include <fcntl.h>
#include <unistd.h>

#include "storage/download/target_probe.h"
#include "storage/records/url_copy.h"
#include "storage/update/target_hashes.h"

namespace p2p {

namespace fs = std::filesystem;

Error target_appeared(const fs::path& target) {
  return exists_error(target.string() +
                      " was created during the fetch; choose another target with -o");
}

Status check_new_place(const fs::path& target, Manifest::Root root, bool overwrite) {
  P2P_ASSIGN(const Standing standing,
             look_at_target(AT_FDCWD, target.string(), target, root, overwrite));
  if (std::error_code ignored; standing != Standing::kVolume)
    return fs::is_directory(fs::symlink_status(target, ignored)) ? probe_replacement(target)
                                                                 : Status();
  const Fd volume = open_folder(target);
  if (!volume) return system_error("open the folder", target, errno);
  const std::string partial = PartialFolder::name_for(target.filename().string());
  // What a crash left half filled is looked at once it is taken back.
  const bool is_begun = faccessat(volume.get(), partial.c_str(), F_OK, 0) == 0;
  return is_begun ? Status() : check_empty(volume, partial, target);
}

std::vector<bool> Placer::chosen_entries() const {
  return part_ ? part_->chosen : std::vector<bool>(job_.manifest->entries.size(), true);
}

Bitfield Placer::wanted_chunks() const {
  if (part_) return part_->chunks(*job_.manifest);
  const Bitfield& selected = job_.options.selected;
  return selected.size() > 0 ? selected : Bitfield(job_.zeros.size(), true);
}

Status Placer::open_target_folders(const Fd& root, std::vector<ContentFolder> folders) {
  P2P_ASSIGN(target_root_, duplicate(root, job_.target));
  target_folders_.emplace(std::move(folders), target_root_.get(), job_.target, job_.restore_job);
  return {};
}

Status Placer::record_placed(std::vector<FileEvidence> verified, const std::vector<FileStamp>& now,
                             std::int64_t no_xattrs_before_ns) const {
  wait_until_writes_show(now);
  if (const auto& copy = job_.options.placement.url_copy)
    return copy->record(*job_.manifest, verified, now);
  if (const auto records =
          open_target_hashes(job_.target, *job_.manifest,
                             job_.options.part.value_or(PartPatterns()), job_.options.placement))
    (void)records->save(
        record_of_placed(*job_.manifest, std::move(verified), now, no_xattrs_before_ns));
  return {};
}

Status Placer::tidy(Staging& staging) {
  P2P_TRY(sync_fd(parent_.get(), shown_parent_));
  // With --overwrite the old target is in there.
  if (Status removed = staging.partial().remove(); !removed)
    return removed.error().reworded(job_.target.string(), " is complete and in place, but ",
                                    removed.error().message);
  // After the removal, which changes the time of a target that holds the partial folder.
  if (target_folders_) P2P_TRY(target_folders_->finish(false));

  // It may be served for years, and needs none of these for that.
  target_folders_.reset();
  target_root_ = Fd();
  staging.close();
  parent_ = Fd();
  return {};
}

}  // namespace p2p
