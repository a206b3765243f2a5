// Places a content, or a part of it, by one rename. With --overwrite, it swaps it with the target.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>

#include "storage/download/replaced_target.h"
#include "storage/download/tree_placer.h"
#include "storage/update/update.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

// This user could never remove such a folder after a swap.
bool has_foreign_update(const fs::path& target) {
  const Fd folder(open(target.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  return folder &&
         std::ranges::any_of(list_folder(folder, {}).value_or({}), [&](const Listed& each) {
           return PartialFolder::is_name_of_one(each.name) &&
                  faccessat(folder.get(), each.name.c_str(), R_OK, 0) != 0;
         });
}

class NewTargetPlacer final : public TreePlacer {
 public:
  explicit NewTargetPlacer(StoreJob& job) : TreePlacer(job, job.target.parent_path()) {}

 private:
  // The target's folder if the entries were moved into it, else empty.
  using KeptFolder = Result<Fd>;

  Status check_target() const {
    P2P_ASSIGN(const Standing standing,
               look_at_target(parent_.get(), job_.target_name(), job_.target, job_.manifest->root,
                              job_.options.overwrite));
    return standing == Standing::kVolume ? Status(target_appeared(job_.target)) : Status();
  }

  Status examine(Staging&) override {
    // The one who held the lock before us may just have put it there.
    P2P_TRY(check_target());
    if (!job_.options.part) return {};
    P2P_ASSIGN(Part wanted, choose_part(*job_.manifest, *job_.options.part));
    if (!job_.is_folder() || wanted.all()) return {};
    part_ = std::move(wanted);
    record_ = {job_.content, {{*job_.options.part, {}}}};
    return check_part_record_size(record_);
  }

  Status on_complete(Staging& staging) override {
    return part_ ? note_ends(staging, record_) : Status();
  }

  Status limit_to_replaced(Staging& staging) {
    if (job_.restore_job.restore == Restore::kNothing) return {};
    P2P_ASSIGN(
        const auto limited,
        keep_as_closed({staging.partial().fd().get(), PartialFolder::kData},
                       {parent_.get(), job_.target_name()}, job_.restore_job.restore, job_.target));
    if (!limited || !job_.restores() || !job_.is_folder()) return {};

    // The staged folder has all bits of its owner until it has been moved.
    top_ = *limited;
    top_->mode &= job_.manifest->archive->folders.front().mode | ~mode_t{S_IRWXU};
    if (job_.restore_job.restore != Restore::kAll)
      std::erase_if(top_->xattrs, [](const Xattr& each) { return each.name == kAccessAcl; });
    return {};
  }

  Result<Fd> prepare_move(Staging& staging) override {
    const Fd& root = job_.is_folder() ? staging.data() : parent_;
    if (job_.options.overwrite) {
      P2P_ASSIGN(const std::string obstacle, why_not_swapped(job_));
      if (!obstacle.empty()) return changed_during_update(job_.target);
      P2P_TRY(limit_to_replaced(staging));
    }
    if (job_.restores()) P2P_TRY(open_target_folders(root, chosen_folders()));
    return duplicate(root, job_.target);
  }

  // The record of a target that is replaced comes after the move: what stands there must never be
  // taken for what was fetched.
  Result<Moved> move(Staging& staging, Fd root) override {
    const std::string name = job_.target_name();
    const fs::path beside = job_.target.parent_path();
    P2P_ASSIGN(const FileStatus old, stat_at(parent_.get(), name, beside));
    P2P_TRY(part_ && !old ? record_.save(parent_, name, beside)
                          : PartRecord::remove(parent_, name, beside));
    P2P_ASSIGN(Fd kept, rename_into_place(staging));
    if (part_ && old) P2P_TRY(record_.save(parent_, name, beside));
    return kept ? Moved{std::move(kept)} : Moved{std::move(root), job_.is_folder()};
  }

  KeptFolder rename_into_place(Staging& staging) {
    P2P_TRY(check_target());
    if (job_.options.overwrite && has_foreign_update(job_.target) && job_.is_folder())
      return overwrite_in_place(staging);
    const int from = staging.partial().fd().get();
    const std::string name = job_.target_name();
    if (renameat2(from, PartialFolder::kData, parent_.get(), name.c_str(), RENAME_NOREPLACE) == 0)
      return Fd();
    if (errno == EEXIST) {
      if (!job_.options.overwrite) return target_appeared(job_.target);
      P2P_TRY(staging.partial().note_replacing());
      if (renameat2(from, PartialFolder::kData, parent_.get(), name.c_str(), RENAME_EXCHANGE) == 0)
        return Fd();
    }
    const bool lacks_flags = errno == EINVAL || errno == ENOSYS || errno == EOPNOTSUPP;
    const bool may_need_copy = errno == EXDEV || errno == EBUSY;
    if (lacks_flags || may_need_copy) return move_by_steps(staging);
    return system_error("move into place", job_.target, errno);
  }

  // As near to the renames above as can be had.
  KeptFolder move_by_steps(Staging& staging) {
    const int from = staging.partial().fd().get();
    const std::string own_name = job_.target_name();
    const char* name = own_name.c_str();
    P2P_ASSIGN(const FileStatus there,
               stat_at(parent_.get(), job_.target_name(), job_.target.parent_path()));
    if (there && !job_.options.overwrite) return target_appeared(job_.target);
    if (!there && !job_.is_folder()) {
      // A link replaces nothing, whoever comes between. Not all file systems have it.
      if (linkat(from, PartialFolder::kData, parent_.get(), name, 0) == 0) {
        P2P_TRY(remove_tree_at(from, PartialFolder::kData, staging.partial().path()));
        return Fd();
      }
      if (errno == EEXIST) return target_appeared(job_.target);
    }
    // A file takes a file's place in one step; else the old one goes aside first.
    const bool aside = there && (job_.is_folder() || S_ISDIR(there->st_mode));
    if (!aside && !job_.is_folder()) {
      P2P_TRY(mover_.move({from, PartialFolder::kData}, {parent_.get(), name},
                          FileMover::Existing::kReplace, job_.target));
      return Fd();
    }
    if (aside) {
      P2P_TRY(staging.partial().remove_entry(PartialFolder::kOld));
      if (renameat(parent_.get(), name, from, PartialFolder::kOld) != 0)
        return errno == EXDEV && job_.is_folder() ? overwrite_in_place(staging)
                                                  : system_error("replace", job_.target, errno);
    }
    if (renameat(from, PartialFolder::kData, parent_.get(), name) == 0) return Fd();
    const int why = errno;
    if (aside && renameat(from, PartialFolder::kOld, parent_.get(), name) != 0)
      return io_error("cannot move ", job_.target.string(),
                      " into place; the previous target is now at ",
                      (staging.partial().path() / PartialFolder::kOld).string());
    if (why == EEXIST || why == ENOTEMPTY || why == ENOTDIR || why == EISDIR)
      return target_appeared(job_.target);
    return system_error("move into place", job_.target, why);
  }

  // For a folder that cannot be moved away, such as the top of a quota project.
  KeptFolder overwrite_in_place(Staging& staging) {
    P2P_ASSIGN(Fd old, open_beneath(parent_.get(), job_.target_name(), O_RDONLY | O_DIRECTORY, 0,
                                    job_.target.parent_path()));
    const std::vector<ContentFolder> folders = chosen_folders();
    P2P_TRY(open_target_folders(old, folders));
    P2P_TRY(staging.partial().remove_journal());
    P2P_TRY(move_entries(staging, old, FileMover::Existing::kReplace));

    for (const ContentFolder& folder : folders)
      P2P_TRY(target_folders_->open_for_change(folder.path));
    P2P_TRY(remove_unchosen(old, job_.target));
    return old;
  }

  PartRecord record_;  // only with a part
};

}  // namespace

PlacerResult new_target_placer(StoreJob& job) { return {std::make_unique<NewTargetPlacer>(job)}; }

}  // namespace p2p
