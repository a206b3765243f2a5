// Brings an existing target up to date, by an UpdatePlan. Only the files that change are staged,
// inside the target and under names that no glob for the real ones finds.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/units.h"
#include "crypto/digest.h"
#include "os/disk_space.h"
#include "os/mounts.h"
#include "storage/download/part_record.h"
#include "storage/download/placer.h"
#include "storage/download/replaced_target.h"
#include "storage/files/placeholders.h"
#include "storage/update/update.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

// For the journal, and for the last blocks of the staged files.
constexpr std::uint64_t kRecordBytes = 64 * 1024;

// Since the plan was made. The update would then change a backup, or open the folder again.
bool is_moved_or_closed(const UpdatePlan& plan) {
  struct stat named = {}, opened = {};
  const bool is_in_place = stat(plan.target().c_str(), &named) == 0 &&
                           fstat(plan.root().get(), &opened) == 0 &&
                           named.st_ino == opened.st_ino && named.st_dev == opened.st_dev;
  if (!is_in_place) return true;
  if (is_left_to_its_owner("", opened)) return false;

  const Metadata* const top = plan.folders().front().metadata;
  return top != nullptr && (top->mode & ~opened.st_mode & (S_IRWXG | S_IRWXO)) != 0;
}

class UpdatePlacer final : public Placer {
 public:
  UpdatePlacer(StoreJob& job, std::unique_ptr<UpdatePlan> plan)
      : Placer(job), plan_(std::move(plan)), present_files_(plan_->take_files()) {
    if (!plan_->part().all()) part_ = plan_->part();
    mount_ = present_files_->mount();
    shown_parent_ = plan_->shown_root().empty() ? "." : plan_->shown_root();
  }

  const UpdatePlan* update() const override { return plan_.get(); }

  // Writes nothing if there is nothing to do, so that the target may be read-only.
  Status begin(Staging& staging) override {
    const std::string name = partial_name();
    const bool has_leftovers = has_partial(name) || has_partial(PartialFolder::with_user(name)) ||
                               (job_.is_folder() && has_trash(plan_->root().get())) ||
                               !plan_->surplus().placeholders.empty();
    if (plan_->lines().empty() && !has_outdated_part_record() && !has_leftovers)
      return end_unchanged(staging);

    P2P_TRY(open_target_folders(plan_->root(), plan_->folders()));
    if (job_.is_folder()) P2P_TRY(target_folders_->open_for_change(""));
    P2P_SET(parent_, duplicate(plan_->root(), job_.target));
    job_.restore_job.file_system = FileSystem::at(shown_parent_);

    Status opened = staging.lock(parent_, shown_parent_, name);
    const auto is_full = [&] { return !opened && opened.error().code == ErrorCode::kDiskFull; };
    const bool deletes_before = job_.options.placement.deletes_before && !plan_->may_leak();
    if (deletes_before && (opened || is_full())) {
      // A disk without a block for the partial folder cannot be probed yet.
      if (opened) P2P_TRY(staging.check_file_system(entries_to_stage(*plan_)));
      P2P_TRY(delete_first(opened ? disk_bytes_of(staging.partial().path()) : 0));
      if (!opened) opened = staging.lock(parent_, shown_parent_, name);
    }
    if (opened) opened = staging.open(staging_plan());
    return with_deletion_advice(*plan_, opened);
  }

  Status finish(Staging& staging) override {
    if (!staging.is_frozen()) P2P_TRY(complete_staged(staging));
    StagedTree staged = staging.tree();
    {
      P2P_ASSIGN(const Staging::FilesLock frozen, staging.freeze());
      if (job_.restores()) P2P_TRY(finish_staged(*plan_, staged));
      // Otherwise the staged file gets the permissions of the plan when it is moved.
      if (job_.restores() && job_.restore_job.restore == Restore::kAll && !job_.is_folder() &&
          plan_->change_of(0) == Change::kReplace)
        P2P_TRY(keep_as_closed({staged.root(), staged.path_of(0)},
                               {parent_.get(), job_.target_name()}, Restore::kAll, job_.target));
    }
    return staging.note_sync(sync_staged(*plan_, staged));
  }

  Status place(Staging& staging) override {
    if (job_.options.placement.access.keeps_top && job_.is_folder() && is_moved_or_closed(*plan_))
      return changed_during_update(job_.target);
    P2P_TRY(plan_->review_surplus());
    // A staged file that has been moved could be created again, with holes where the journal has
    // data.
    P2P_TRY(staging.partial().remove_journal());
    Staging::FilesLock lock = staging.lock_files();
    const std::vector<bool> staged = entries_to_stage(*plan_);
    P2P_ASSIGN(auto written, staging.files().take_stamps(&staged));
    // libfuse deletes an open file even if the rename that was to replace it fails.
    present_files_->keep_no_descriptors();
    staging.files().keep_no_descriptors();  // BeeGFS moves no open file
    P2P_TRY(apply_update(*plan_, staging.tree(), *target_folders_, job_.restore_job, mover_));
    mover_.restamp(written);
    P2P_ASSIGN(auto stamps, placed_stamps(*plan_, *present_files_));
    P2P_ASSIGN(auto verified, check_kept_files(*plan_, std::exchange(written, {}), stamps));
    if (has_outdated_part_record()) {
      const bool is_inside = is_mount_point(AT_FDCWD, job_.target);
      const fs::path folder = is_inside ? job_.target : job_.target.parent_path() / ".";
      P2P_TRY(PartRecord::remove(open_folder(folder), job_.target_name(), folder));
    }
    // The descriptors of `present_files_` may be those of replaced files.
    P2P_ASSIGN(Fd root, duplicate(plan_->root(), job_.target));
    auto at_target = FileSet::open_at(job_.manifest, std::move(root), job_.target_name(),
                                      job_.target, FileSet::Mode::kRead);
    at_target->expect(evidence_of_looks(stamps));
    present_files_.reset();
    staging.on_placed(std::move(at_target));
    lock.unlock();  // the record may wait for the file clock
    return record_placed(std::move(verified), stamps, plan_->no_xattrs_before_ns());
  }

  Status tidy(Staging& staging) override {
    P2P_TRY(Placer::tidy(staging));
    PartialFolder::remove_abandoned_beside(job_.target);
    return {};
  }

 private:
  bool has_partial(const std::string& name) const {
    return faccessat(plan_->root().get(), PartialFolder::name_for(name).c_str(), F_OK, 0) == 0;
  }

  // The lock of a folder must not depend on the path by which it is reached. But a plain fetch may
  // have left its data in a volume.
  std::string partial_name() const {
    const std::string own = job_.target_name();
    const bool resumes_fetch = is_mount_point(plan_->root().get()) && has_partial(own);
    return job_.is_folder() && !resumes_fetch ? PartialFolder::kUpdateName : own;
  }

  bool has_outdated_part_record() const {
    const auto old = PartRecord::find(job_.target);
    return old && (!part_ || old->content != job_.content);
  }

  Status end_unchanged(Staging& staging) {
    if (job_.options.placement.url_copy) {
      P2P_ASSIGN(const auto now, present_files_->take_stamps(&plan_->part().chosen));
      P2P_ASSIGN(const auto verified,
                 check_kept_files(*plan_, std::vector<FileStamp>(now.size()), now));
      P2P_TRY(record_placed(verified, now));
    }
    PartialFolder::remove_abandoned_beside(job_.target);
    staging.open_placed(plan_->present(), std::move(present_files_));
    return {};
  }

  // The names that become hard links, also of files that stay.
  HardLinks further_names() const {
    if (!job_.restores()) return {};
    return hard_links_of(*job_.manifest, [&](std::size_t i) { return plan_->first_name(i); });
  }

  std::vector<bool> entries_with_staged_data() const {
    std::vector<bool> staged = entries_to_stage(*plan_);
    for (const auto& [name, first] : further_names()) staged[name] = false;
    return staged;
  }

  StagingPlan staging_plan() const {
    Bitfield chunks = wanted_chunks() -= plan_->present();
    chunks |= Part{entries_with_staged_data()}.chunks(*job_.manifest);
    return {.paths = job_.is_folder() ? with_staged_names(*job_.manifest) : job_.manifest,
            .chosen = chosen_entries(),
            .created = entries_to_stage(*plan_),
            .links = job_.links_among(chosen_entries()),
            .space = {std::move(chunks), further_names()},
            .present = plan_->present(),
            .present_files = present_files_};
  }

  // 0 if the file system does not tell its space.
  std::uint64_t lacking_bytes(std::uint64_t needed) const {
    const auto disk = disk_space_at(shown_parent_);
    return disk ? needed - std::min(needed, disk->free_bytes) : 0;
  }

  // Also without `checks_space`, whose callers check only after the deletion.
  Status check_deletion_suffices(std::uint64_t needed) const {
    if (lacking_bytes(needed) == 0) return {};

    const std::uint64_t outdated = outdated_bytes(*plan_);
    const std::uint64_t freed = surplus_bytes(*plan_) + outdated - std::min(outdated, kRecordBytes);
    if (needed <= freed) return {};
    if (job_.options.make_space) job_.options.make_space(job_.target, needed - freed);

    const std::uint64_t lacking = lacking_bytes(needed - freed);
    if (lacking == 0) return {};
    return disk_full_error("no space for ", job_.target.string(), ": ", format_bytes(lacking),
                           " more is needed even without the old files, so nothing was deleted; "
                           "free some space and run the same command again");
  }

  // The `staged_bytes` of an earlier download are either resumed or freed.
  Status delete_first(std::uint64_t staged_bytes) {
    const std::uint64_t all = staging_plan().space.bytes(job_, Bitfield(job_.zeros.size()));
    const std::uint64_t needed = all - std::min(all, staged_bytes);
    P2P_TRY(check_deletion_suffices(needed));

    present_files_->keep_no_descriptors();
    P2P_TRY(delete_surplus(*plan_, *target_folders_));
    plan_->on_surplus_deleted();

    const std::uint64_t lacking = lacking_bytes(needed);
    return lacking == 0 ? Status()
                        : delete_outdated(*plan_, *target_folders_, lacking + kRecordBytes);
  }

  // Completes each file that an update replaces with the chunks that its old version has.
  Status complete_staged(Staging& staging) {
    // An agent downloads the parts of a kept file that it has found damaged.
    Bitfield written(job_.zeros.size());
    for (ChunkIndex i = 0; job_.options.placement.url_copy && i < written.size(); ++i)
      if (staging.was_written(i)) written.set(i);
    P2P_TRY(plan_->decide(staging, written));
    const std::vector<bool> staged = entries_with_staged_data();
    const Bitfield chunks = Part{staged}.chunks(*job_.manifest);
    const Layout layout = job_.manifest->layout();
    Bytes bytes;
    for (ChunkIndex i = chunks.next_set(0); i < chunks.size(); i = chunks.next_set(i + 1)) {
      if (!plan_->present().test(i) || job_.zeros.test(i)) continue;
      bytes.resize(layout.length_of(i));
      if (!present_files_->read(i, 0, bytes) ||
          chunk_digest(bytes) != job_.manifest->chunk_hashes[i])
        return changed_during_update(present_files_->path_of(i));
      P2P_TRY(staging.files().write(i, bytes));
    }
    return staging.finish_entries(
        staged, (Part{chosen_entries()}.chunks(*job_.manifest) -= plan_->present()) |= chunks);
  }

  const std::unique_ptr<UpdatePlan> plan_;
  std::shared_ptr<FileSet> present_files_;  // until the update is in place
};

}  // namespace

PlacerResult update_placer(StoreJob& job) {
  // `deploy` and `follow` rely on the name of a release's folder.
  std::error_code ignored;
  const fs::path real = fs::canonical(job.target, ignored);
  const std::optional<ContentId> release = release_at(real);
  if (release && release != job.content)
    return exists_error(job.target.string(),
                        " is a release of another content, managed by `p2p deploy` or `p2p "
                        "follow`; use those to install the new version");
  if (release) job.install_as_release(real);
  P2P_ASSIGN(auto plan, UpdatePlan::make(job.manifest, job.target, job.options));
  if (!plan->root()) return target_appeared(job.target);
  return {std::make_unique<UpdatePlacer>(job, std::move(plan))};
}

}  // namespace p2p
