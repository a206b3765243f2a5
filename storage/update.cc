#include "storage/update.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <set>

namespace p2p {
namespace {

// Up to this many files are synced one by one, so that a small update does not wait for all that
// other programs have written to the file system.
constexpr std::size_t kMaxSingleSyncs = 32;

bool is_staged(Change change) { return change == Change::kAdd || change == Change::kReplace; }

// `paths` are files and folders beneath `root`.
Status sync_paths(int root, const std::set<std::string>& paths,
                  const std::filesystem::path& shown) {
  const auto sync_one = [&](const std::string& path) {
    if (path.empty()) return fsync(root) == 0;
    Opened opened = try_open_beneath(root, path, O_RDONLY, 0);
    if (opened.error_number == EISDIR)
      opened = try_open_beneath(root, path, O_RDONLY | O_DIRECTORY, 0);
    // syncfs() does not report an error that fsync() has reported.
    return opened.fd ? fsync(opened.fd.get()) == 0 : syncfs(root) == 0;
  };
  const bool is_synced =
      paths.size() <= kMaxSingleSyncs ? std::ranges::all_of(paths, sync_one) : syncfs(root) == 0;
  return is_synced ? Status() : system_error("sync", shown, errno);
}

Status inherit_from_replaced(const UpdatePlan& plan, const StagedTree& staged, std::size_t entry) {
  const struct stat& old = plan.found(entry);
  if (!S_ISREG(old.st_mode)) return {};
  const auto shown = plan.shown_root() / plan.path_of(entry);
  const Opened file = try_open_beneath(staged.root(), staged.path_of(entry), O_RDONLY, 0);
  if (!file.fd) return open_error(shown, file.error_number);
  mode_t mode = finished_mode(plan.manifest().entries[entry], old.st_mode);
  // Without privileges the file becomes this user's. Another group gets no more than all users.
  if (fchown(file.fd.get(), old.st_uid, old.st_gid) != 0 &&
      fchown(file.fd.get(), static_cast<uid_t>(-1), old.st_gid) != 0)
    mode &= ~mode_t{S_IRWXG} | (mode & S_IRWXO) << 3;
  return fchmod(file.fd.get(), mode) == 0 ? Status()
                                          : system_error("set the mode of", shown, errno);
}

Status change_in_place(const UpdatePlan& plan, FolderCursor& cursor, std::size_t index,
                       RestoreJob& job) {
  const Entry& entry = plan.manifest().entries[index];
  const auto& archive = plan.manifest().archive;
  const std::string& path = plan.path_of(index);
  const auto shown = plan.shown_root() / path;
  const int folder = cursor.open(folder_part(path));
  if (folder < 0) return open_error(shown, errno);
  if (!entry.is_file())
    return restore_symlink_metadata(folder, name_part(path), archive->entries[index], job.restore,
                                    shown);
  const Opened file = try_open_beneath(folder, name_part(path), O_RDONLY, 0);
  if (!file.fd) return open_error(shown, file.error_number);
  // Somebody who can write to the target may have put another file there, to have it chowned.
  if (stamp_of(file.status) != stamp_of(plan.found(index))) return changed_during_update(shown);
  job.keeps_access = false;
  if (archive && job.restore != Restore::kNothing)
    return restore_metadata(file.fd.get(), archive->entries[index], job, shown);
  return fchmod(file.fd.get(), finished_mode(entry, file.status.st_mode)) == 0
             ? Status()
             : system_error("set the mode of", shown, errno);
}

Status move_into_target(const UpdatePlan& plan, const StagedTree& staged, FolderCursor& staging,
                        TargetFolders& folders, std::size_t entry) {
  const std::string &path = plan.path_of(entry), name = name_part(path);
  const std::string from = staged.path_of(entry);
  P2P_ASSIGN(const int folder, folders.open_for_change(folder_part(path)));
  if (S_ISDIR(plan.found(entry).st_mode)) {
    if (std::ranges::count(plan.surplus().tops, path) > 0)
      P2P_TRY(remove_tree_at(folder, name, plan.shown_root() / folder_part(path)));
    else
      unlinkat(folder, name.c_str(), AT_REMOVEDIR);  // the rename fails if this does
  }
  const int source = staging.open(folder_part(from));
  if (source < 0 || renameat(source, name_part(from).c_str(), folder, name.c_str()) != 0)
    return system_error("put into place", plan.shown_root() / path, errno);
  return {};
}

}  // namespace

Error changed_during_update(const std::filesystem::path& path) {
  return {ErrorCode::kCorrupt,
          path.string() + " changed during the update; run the same command again"};
}

mode_t finished_mode(const Entry& entry, mode_t found) {
  const mode_t mode = found & 0666;
  return entry.kind == Entry::Kind::kExecutable ? mode | (mode & 0444) >> 2 : mode;
}

std::vector<bool> entries_to_stage(const UpdatePlan& plan) {
  std::vector<bool> staged(plan.manifest().entries.size());
  for (std::size_t i = 0; i < staged.size(); ++i) staged[i] = is_staged(plan.change_of(i));
  return staged;
}

Status finish_staged(const UpdatePlan& plan, StagedTree& staged, const RestoreJob& job) {
  const bool restores = plan.manifest().archive && job.restore != Restore::kNothing;
  for (std::size_t i = 0; i < plan.manifest().entries.size(); ++i) {
    if (!is_staged(plan.change_of(i))) continue;
    const std::size_t first = plan.first_name(i);
    if (!restores) {
      if (plan.manifest().entries[i].is_file()) P2P_TRY(inherit_from_replaced(plan, staged, i));
    } else if (first == i) {
      P2P_TRY(staged.restore(i));
    } else if (is_staged(plan.change_of(first))) {
      P2P_TRY(staged.link(i, staged.root(), staged.path_of(first)));
    } else {
      P2P_TRY(staged.link(i, plan.root().get(), plan.path_of(first)));
    }
  }
  return {};
}

Status apply_update(const UpdatePlan& plan, const StagedTree& staged, TargetFolders& folders,
                    RestoreJob& job) {
  const std::vector<Entry>& entries = plan.manifest().entries;
  std::set<std::string> staged_files, changed{""};
  const auto note = [](std::set<std::string>& paths, std::string_view path) {
    if (paths.size() <= kMaxSingleSyncs) paths.emplace(path);
  };
  for (std::size_t i = 0; i < entries.size(); ++i)
    if (is_staged(plan.change_of(i)) && entries[i].is_file()) note(staged_files, staged.path_of(i));
  P2P_TRY(sync_paths(staged.root(), staged_files, plan.shown_root()));

  P2P_TRY(folders.prepare(true));
  FolderCursor staging(staged.root()), target(plan.root().get());
  for (std::size_t i = 0; i < entries.size(); ++i) {
    const Change change = plan.change_of(i);
    if (change == Change::kNone) continue;
    if (change != Change::kMetadata)
      P2P_TRY(move_into_target(plan, staged, staging, folders, i));
    else if (plan.first_name(i) == i)
      P2P_TRY(change_in_place(plan, target, i, job));
    const bool is_in_inode = change == Change::kMetadata && entries[i].is_file();
    note(changed, is_in_inode ? plan.path_of(i) : folder_part(plan.path_of(i)));
  }
  for (const std::string& path : plan.surplus().tops) {
    // A folder in a file's place has gone already, and the name is the file's now.
    if (std::ranges::binary_search(entries, path, {}, &Entry::path)) continue;
    P2P_ASSIGN(const int folder, folders.open_for_change(folder_part(path)));
    P2P_TRY(remove_tree_at(folder, name_part(path), plan.shown_root() / folder_part(path)));
    note(changed, folder_part(path));
  }
  return sync_paths(plan.root().get(), changed, plan.shown_root());
}

Result<std::vector<FileStamp>> check_kept_files(const UpdatePlan& plan,
                                                std::vector<FileStamp> staged,
                                                const std::vector<FileStamp>& placed) {
  for (std::size_t i = 0, next = 0; i < plan.manifest().entries.size(); ++i) {
    if (!plan.manifest().entries[i].is_file()) continue;
    const std::size_t file = next++;
    if (!plan.part().chosen[i] || plan.change_of(i) != Change::kNone) continue;
    const FileStamp hashed = stamp_of(plan.found(i));
    if (placed[file] != hashed) return changed_during_update(plan.shown_root() / plan.path_of(i));
    if (plan.is_settled(i) && placed[file].ctime_ns == hashed.ctime_ns) staged[file] = hashed;
  }
  return staged;
}

}  // namespace p2p
