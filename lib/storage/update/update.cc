#include "storage/update/update.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <map>
#include <optional>
#include <utility>

#include "base/units.h"
#include "storage/files/groups.h"
#include "storage/files/metadata.h"
#include "storage/files/placeholders.h"
#include "storage/files/sync_set.h"

namespace p2p {
namespace {

bool is_staged(Change change) { return change == Change::kAdd || change == Change::kReplace; }

int try_unlink(int folder, const std::string& name) {
  return unlinkat(folder, name.c_str(), 0) == 0 ? 0 : errno;
}

// Moves staged entries into the target.
class Mover {
 public:
  Mover(const UpdatePlan& plan, const StagedTree& staged, TargetFolders& folders, RestoreJob& job,
        FileMover& files)
      : plan_(plan), staged_(staged), folders_(folders), job_(job), files_(files) {}

  Status move(std::size_t entry) {
    const std::string &path = plan_.path_of(entry), name = name_part(path);
    const std::string from = staged_.path_of(entry);
    const bool is_folder = S_ISDIR(plan_.found(entry).st_mode);
    if (is_folder) P2P_TRY(delete_surplus(plan_, folders_, path + "/"));
    P2P_ASSIGN(const int folder, folders_.open_for_change(folder_part(path)));
    const int source = staging_.open(folder_part(from));
    if (source < 0) return system_error("move into place", plan_.shown_root() / path, errno);
    const bool keeps =
        restores_ && job_.restore != Restore::kAll && plan_.first_name(entry) == entry;
    struct stat above {};
    if (fstat(folder, &above) != 0) return system_error("stat", plan_.shown_root() / path, errno);
    if (keeps || !restores_) set_owner(entry, above, source, name_part(from));
    if (keeps) P2P_TRY(keep_acl(entry, folder, above, source, name_part(from)));
    if (keeps) P2P_TRY(give_new_group(entry, source, name_part(from)));
    if (!restores_ && plan_.manifest().entries[entry].is_file())
      P2P_TRY(set_permissions(entry, folder, above,
                              try_open_beneath(source, name_part(from), O_RDONLY, 0)));
    // The rename fails if this does.
    if (is_folder) remove_empty_folder(folder, name, plan_.root().get());

    using enum FileMover::Existing;
    std::optional<NameAt> first_name;
    if (const std::size_t first = plan_.first_name(entry); restores_ && first != entry)
      first_name = {plan_.root().get(), plan_.path_of(first)};
    return files_.move({source, name_part(from)}, {folder, name},
                       plan_.placement().only_adds ? kRefuse : kReplace, plan_.shown_root() / path,
                       first_name);
  }

 private:
  bool keeps_old_owner(std::size_t index, const struct stat& folder) const {
    const struct stat& old = plan_.found(index);
    return S_ISREG(old.st_mode) && keeps_owner(old, folder, geteuid());
  }

  // The staged file `name` has the group that `source` gives, but needs the owner and the group of
  // the file which it replaces, or else the group that `folder` gives. Only root can set an owner,
  // and a user outside a group cannot set that.
  void set_owner(std::size_t index, const struct stat& folder, int source,
                 const std::string& name) const {
    const bool is_file = plan_.manifest().entries[index].is_file();
    if (!is_file && (!restores_ || job_.file_system.follows_symlinks)) return;
    const auto set = [&](gid_t group, uid_t user = uid_t(-1)) {
      return fchownat(source, name.c_str(), user, group, AT_SYMLINK_NOFOLLOW) == 0;
    };
    const struct stat& old = plan_.found(index);
    if (is_file && keeps_old_owner(index, folder) &&
        (set(old.st_gid, old.st_uid) || set(old.st_gid)))
      return;

    const bool inherits = (folder.st_mode & S_ISGID) != 0;
    if (inherits && set(folder.st_gid)) return;
    if (struct stat staged{}; fstat(source, &staged) == 0 && (staged.st_mode & S_ISGID) != 0 &&
                              !(inherits && staged.st_gid == folder.st_gid))
      set(getegid());
  }

  // For a new entry, and for a file that could not keep the group of the one which it replaces.
  Status give_new_group(std::size_t index, int source, const std::string& name) {
    const bool is_file = plan_.manifest().entries[index].is_file();
    if (!is_file && job_.file_system.follows_symlinks) return {};
    const std::string& path = plan_.path_of(index);
    if (const struct stat& old = plan_.found(index); is_file && S_ISREG(old.st_mode)) {
      P2P_ASSIGN(const FileStatus staged, stat_at(source, name, plan_.shown_root()));
      if (staged && staged->st_gid == old.st_gid) return {};
    }

    if (std::exchange(probed_folder_, folder_part(path)) != folder_part(path))
      P2P_SET(heritage_, folders_.heritage(folder_part(path)));
    return give_group_and_limit(source, name, plan_.manifest().archive->entries[index], heritage_,
                                job_, plan_.shown_root() / path);
  }

  // A lost ACL would change who may read the staged file.
  Status keep_acl(std::size_t index, int folder, const struct stat& above, int source,
                  const std::string& name) const {
    if (!plan_.manifest().entries[index].is_file()) return {};
    const auto shown = plan_.shown_root() / plan_.path_of(index);
    std::string acl;
    if (keeps_old_owner(index, above))
      P2P_SET(acl, read_acl(folder, shown.filename(), shown));
    else if (job_.policy.inherits)
      P2P_SET(std::tie(std::ignore, acl), inheritance_of(folder, shown.parent_path()));
    Metadata wanted = plan_.metadata_of(index);
    if (acl.empty() && wanted.mode == plan_.manifest().archive->entries[index].mode) return {};
    const Opened file = try_open_beneath(source, name, O_RDONLY, 0);
    if (!file.fd) return open_error(shown, file.error_number);
    if (!acl.empty() && fsetxattr(file.fd.get(), kAccessAcl, acl.data(), acl.size(), 0) != 0) {
      if (errno != EINVAL) return system_error("keep the ACL of", shown, errno);
      // A user namespace can read an ACL with ids that it does not map, but cannot write it.
      wanted.xattrs = {{kAccessAcl, acl}};
      wanted.mode &= restorable(wanted, false, Restore::kUnprivileged).mode;
      job_.lacks_acls = true;
    }
    if (fchmod(file.fd.get(), file.status.st_mode & wanted.mode) == 0) return {};
    return system_error("keep the permissions of", shown, errno);
  }

  // The permissions of the file that `staged` replaces. Its own owner and group stand for those
  // that it must not get.
  Result<Metadata> old_permissions(std::size_t index, int folder, const struct stat& above,
                                   const struct stat& staged) const {
    const auto shown = plan_.shown_root() / plan_.path_of(index);
    const Opened old = try_open_beneath(folder, shown.filename(), O_RDONLY, 0);
    P2P_ASSIGN(Metadata model, read_metadata(old.fd.get(), plan_.found(index), shown));
    if (!old.fd) {
      P2P_ASSIGN(std::string acl, read_acl(folder, shown.filename(), shown));
      if (!acl.empty()) model.xattrs = {{kAccessAcl, std::move(acl)}};
    }
    if (keeps_old_owner(index, above)) return model;

    const mode_t mode = plain_mode(model);
    return Metadata{model.gid == staged.st_gid ? mode : with_group_as_others(mode), staged.st_uid,
                    staged.st_gid};
  }

  Status set_permissions(std::size_t index, int folder, const struct stat& above,
                         const Opened& file) {
    const Entry& entry = plan_.manifest().entries[index];
    const std::string& path = plan_.path_of(index);
    const auto shown = plan_.shown_root() / path;
    const Audience limit = plan_.limit_of(index);
    if (!file.fd) return open_error(shown, file.error_number);
    if (S_ISREG(plan_.found(index).st_mode)) {
      P2P_ASSIGN(const Metadata model, old_permissions(index, folder, above, file.status));
      return copy_permissions(model, entry, limit, file, shown);
    }

    if (std::exchange(probed_folder_, folder_part(path)) != folder_part(path))
      new_file_ = metadata_of_new_file(folder);
    return new_file_ ? copy_permissions(*new_file_, entry, limit, file, shown)
                     : finish_mode(file, entry, limit, job_, shown);
  }

  const UpdatePlan& plan_;
  const StagedTree& staged_;
  TargetFolders& folders_;
  RestoreJob& job_;
  FileMover& files_;
  const bool restores_ = plan_.manifest().archive && job_.restore != Restore::kNothing;
  FolderCursor staging_{staged_.root()};
  std::string_view probed_folder_ = "/";  // no folder has this path
  std::optional<Metadata> new_file_;      // in that folder
  Heritage heritage_;                     // likewise, for an archive
};

Status change_in_place(const UpdatePlan& plan, FolderCursor& cursor, std::size_t index,
                       RestoreJob& job) {
  const Entry& entry = plan.manifest().entries[index];
  const auto& archive = plan.manifest().archive;
  const std::string& path = plan.path_of(index);
  const auto shown = plan.shown_root() / path;
  const int folder = cursor.open(folder_part(path));
  if (folder < 0) return open_error(shown, errno);
  if (!entry.is_file())
    return unless_foreign(
        restore_symlink_metadata(folder, name_part(path), archive->entries[index], job, shown),
        plan.found(index), ACCESSPERMS, job);
  const Opened file = try_open_beneath(folder, name_part(path), O_RDONLY, 0);
  if (!file.fd) return open_error(shown, file.error_number);
  // Somebody who can write to the target may have put another file there, to have it chowned.
  if (!stamp_of(file.status).is_same_version(stamp_of(plan.found(index))))
    return changed_during_update(shown);
  job.keeps_access = false;
  if (archive && job.restore != Restore::kNothing)
    return unless_foreign(restore_metadata(file.fd.get(), plan.metadata_of(index), job, shown),
                          file.status, plan.metadata_of(index).mode, job);
  return finish_mode(file, entry, plan.limit_of(index), job, shown);
}

}  // namespace

Error changed_during_update(const std::filesystem::path& path) {
  return corrupt_error(path.string() + " changed during the update; run the same command again");
}

std::vector<bool> entries_to_stage(const UpdatePlan& plan) {
  std::vector<bool> staged(plan.manifest().entries.size());
  for (std::size_t i = 0; i < staged.size(); ++i) staged[i] = is_staged(plan.change_of(i));
  return staged;
}

Status finish_staged(const UpdatePlan& plan, StagedTree& staged) {
  P2P_TRY(staged.restore_all(
      [&](std::size_t i) { return is_staged(plan.change_of(i)) && plan.first_name(i) == i; }));

  for (std::size_t i = 0; i < plan.manifest().entries.size(); ++i) {
    const std::size_t first = plan.first_name(i);
    if (!is_staged(plan.change_of(i)) || first == i) continue;
    if (is_staged(plan.change_of(first)))
      P2P_TRY(staged.link(i, staged.root(), staged.path_of(first)));
    else
      P2P_TRY(staged.link(i, plan.root().get(), plan.path_of(first)));
  }
  return {};
}

Status sync_staged(const UpdatePlan& plan, const StagedTree& staged) {
  SyncSet files;
  for (std::size_t i = 0; i < plan.manifest().entries.size(); ++i)
    if (is_staged(plan.change_of(i)) && plan.manifest().entries[i].is_file())
      files.add(staged.path_of(i));
  return files.sync(staged.root(), plan.shown_root());
}

Status delete_surplus(const UpdatePlan& plan, TargetFolders& folders, std::string_view prefix) {
  SyncSet changed;
  FolderCursor cursor(plan.root().get());
  for (std::string_view path : plan.surplus().all) {
    if (!path.starts_with(prefix)) continue;
    const bool is_folder = path.ends_with('/');
    path.remove_suffix(is_folder ? 1 : 0);
    if (cursor.open(folder_part(path)) < 0 && is_missing_or_other(errno)) continue;
    P2P_ASSIGN(const int folder, folders.open_for_change(folder_part(path)));
    const int failure = is_folder ? remove_empty_folder(folder, name_part(path), plan.root().get())
                                  : try_unlink(folder, name_part(path));
    const bool has_new_entries = failure == ENOTEMPTY || failure == EEXIST;
    if (failure != 0 && !is_missing_or_other(failure) && !has_new_entries)
      return system_error("remove", plan.shown_root() / path, failure);
    changed.add(folder_part(path));
  }
  return changed.sync(plan.root().get(), plan.shown_root());
}

Status delete_outdated(const UpdatePlan& plan, TargetFolders& folders, std::uint64_t bytes) {
  std::vector<std::size_t> files = plan.outdated_files();
  std::uint64_t freed = 0;
  std::size_t count = 0;
  for (; count < files.size() && freed < bytes; ++count)
    freed += static_cast<std::uint64_t>(plan.found(files[count]).st_blocks) * S_BLKSIZE;
  files.resize(freed < bytes ? 0 : count);

  for (const std::size_t entry : files) {
    const std::string& path = plan.path_of(entry);
    P2P_ASSIGN(const int folder, folders.open_for_change(folder_part(path)));
    if (const int failure = try_unlink(folder, name_part(path)); failure != 0 && failure != ENOENT)
      return system_error("remove", plan.shown_root() / path, failure);
  }
  return {};
}

// A file's space is freed with its last name.
std::uint64_t surplus_bytes(const UpdatePlan& plan) {
  Looker looker(plan.root().get(), plan.shown_root());
  std::map<ino_t, nlink_t> names;
  std::uint64_t blocks = 0;
  for (const std::string& path : plan.surplus().all) {
    const bool is_folder = path.ends_with('/');
    const FileStatus status = looker.look(path.substr(0, path.size() - is_folder)).value_or({});
    if (!status) continue;
    if (is_folder || status->st_nlink == 1 || ++names[status->st_ino] == status->st_nlink)
      blocks += static_cast<std::uint64_t>(status->st_blocks);
  }
  return blocks * S_BLKSIZE;
}

std::uint64_t outdated_bytes(const UpdatePlan& plan) {
  std::uint64_t blocks = 0;
  for (const std::size_t entry : plan.outdated_files())
    blocks += static_cast<std::uint64_t>(plan.found(entry).st_blocks);
  return blocks * S_BLKSIZE;
}

Status with_deletion_advice(const UpdatePlan& plan, Status outcome) {
  const bool has_deleted = plan.placement().deletes_before && !plan.may_leak();
  if (outcome || outcome.error().code != ErrorCode::kDiskFull || has_deleted) return outcome;

  const std::uint64_t bytes = surplus_bytes(plan) + outdated_bytes(plan);
  if (bytes == 0) return outcome;

  return outcome.error().reworded(
      outcome.error().message, ". The old files take ", format_bytes(bytes),
      ", and stay until the new ones are complete; to delete them first, pass --delete-before",
      plan.may_leak() ? " with --private keep or --private open" : "");
}

Status apply_update(const UpdatePlan& plan, const StagedTree& staged, TargetFolders& folders,
                    RestoreJob& job, FileMover& files) {
  const std::vector<Entry>& entries = plan.manifest().entries;
  SyncSet changed;
  changed.add("");
  P2P_TRY(folders.prepare(!plan.placement().only_adds));
  Mover mover(plan, staged, folders, job, files);
  FolderCursor target(plan.root().get());
  for (std::size_t i = 0; i < entries.size(); ++i) {
    const Change change = plan.change_of(i);
    if (change == Change::kNone) continue;
    Status done;
    if (change != Change::kMetadata)
      done = mover.move(i);
    else if (plan.first_name(i) == i)
      done = change_in_place(plan, target, i, job);
    if (!done && done.error().cause == Cause::kPermissionDenied)
      return done.error().reworded(
          done.error().message,
          "; the copy may be partly updated, so have its owner change the permissions, or leave "
          "the path out with --except, and run this again");
    P2P_TRY(done);

    const bool is_in_inode = change == Change::kMetadata && entries[i].is_file();
    changed.add(is_in_inode ? plan.path_of(i) : folder_part(plan.path_of(i)));
  }
  // Those of a client that has crashed do not go by themselves.
  for (const std::string& path : plan.surplus().placeholders)
    (void)unlink_beneath(plan.root().get(), path, plan.shown_root());
  P2P_TRY(delete_surplus(plan, folders));
  return changed.sync(plan.root().get(), plan.shown_root());
}

Result<std::vector<FileStamp>> placed_stamps(const UpdatePlan& plan, const FileSet& target) {
  if (!plan.is_recent()) return target.take_stamps(&plan.part().chosen);

  const std::vector<Entry>& entries = plan.manifest().entries;
  std::vector<bool> examined = plan.part().chosen;
  for (std::size_t i = 0; i < entries.size(); ++i)
    if (plan.change_of(i) == Change::kNone && !plan.evidence(i).is_none()) examined[i] = false;

  P2P_ASSIGN(std::vector<FileStamp> stamps, target.take_stamps(&examined));
  for (std::size_t i = 0, file = 0; i < entries.size(); file += entries[i++].is_file())
    if (entries[i].is_file() && examined[i] != plan.part().chosen[i])
      stamps[file] = stamp_of(plan.found(i));
  return stamps;
}

Result<std::vector<FileEvidence>> check_kept_files(const UpdatePlan& plan,
                                                   const std::vector<FileStamp>& staged,
                                                   const std::vector<FileStamp>& placed) {
  std::vector<FileEvidence> verified = evidence_of_own_writes(staged);
  for (std::size_t i = 0, next = 0; i < plan.manifest().entries.size(); ++i) {
    if (!plan.manifest().entries[i].is_file()) continue;
    const std::size_t file = next++;
    if (!plan.part().chosen[i] || plan.change_of(i) != Change::kNone) continue;
    if (!placed[file].is_same_version(stamp_of(plan.found(i))))
      return changed_during_update(plan.shown_root() / plan.path_of(i));
    if (plan.evidence(i).holds(placed[file], FileEvidence::Purpose::kSkipHash))
      verified[file] = plan.evidence(i);
  }
  return verified;
}

}  // namespace p2p
