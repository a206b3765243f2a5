#include "storage/download/tree_placer.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <set>

#include "content/private_entries.h"
#include "os/mounts.h"
#include "storage/files/groups.h"
#include "storage/files/sync_set.h"
#include "storage/update/permissions.h"
#include "storage/update/surplus.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

// Files that other programs have left in the data, such as an editor's backups, are not delivered.
Status remove_strays(const Manifest& manifest, const Fd& root, const fs::path& shown) {
  P2P_ASSIGN(const Surplus strays, find_surplus(manifest, {}, root, shown));
  FolderCursor cursor(root.get());
  for (std::string_view path : strays.all) {
    path.remove_suffix(path.ends_with('/') ? 1 : 0);
    P2P_TRY(
        remove_tree_at(cursor.open(folder_part(path)), name_part(path), shown / folder_part(path)));
  }
  return {};
}

// Removes the entries that were not asked for.
Status remove_others(const Manifest& manifest, const Part& part, int root, const fs::path& shown) {
  Looker looker(root, shown);
  std::set<std::string> folders;
  for (std::size_t i = 0; i < manifest.entries.size(); ++i) {
    const Entry& entry = manifest.entries[i];
    if (part.chosen[i]) continue;
    P2P_ASSIGN(const FileStatus status, looker.look(entry.path));
    if (!status) continue;
    if (S_ISDIR(status->st_mode)) {
      folders.insert(entry.path);
      continue;
    }
    P2P_TRY(unlink_beneath(root, entry.path, shown));
    folders.emplace(folder_part(entry.path));
  }
  // Those that led to nothing else; the deepest come first.
  for (auto each = folders.rbegin(); each != folders.rend(); ++each)
    for (std::string folder = *each;
         !folder.empty() && unlinkat(root, folder.c_str(), AT_REMOVEDIR) == 0;)
      folder.resize(folder_part(folder).size());
  return {};
}

}  // namespace

Status check_part_record_size(const PartRecord& record) {
  if (record.encode().size() <= kMaxPartRecordBytes) return {};
  return limit_error("the patterns exceed ", kMaxPartRecordBytes, " bytes; pass fewer");
}

Status TreePlacer::lock(Staging& staging) {
  parent_ = open_folder(shown_parent_);
  if (!parent_) return system_error("open the folder", shown_parent_, errno);
  mount_ = mount_of_descriptor(parent_.get());
  job_.restore_job.file_system = FileSystem::at(shown_parent_);
  P2P_TRY(staging.lock(parent_, shown_parent_, job_.target_name()));
  // A store has no group of readers.
  bool& has_group = job_.restore_job.has_chosen_group;
  if (job_.restore_job.restore != Restore::kNothing && has_private_marks(*job_.manifest))
    P2P_SET(has_group, has_chosen_group(parent_.get(), shown_parent_));
  if (staging.partial().is_new() || !(job_.options.placement.access.inherits || has_group))
    return {};

  // The staged files must not keep access that the folder has withdrawn since.
  P2P_ASSIGN(const Inheritance then, inheritance_of(staging.partial().fd().get(), shown_parent_));
  P2P_ASSIGN(const Inheritance now, inheritance_of(parent_.get(), shown_parent_));
  if (then == now) return {};
  P2P_TRY(staging.partial().remove());
  return staging.lock(parent_, shown_parent_, job_.target_name());
}

Status TreePlacer::begin(Staging& staging) {
  P2P_TRY(lock(staging));
  P2P_TRY(examine(staging));
  const std::vector<bool> chosen = chosen_entries();
  const HardLinks links = job_.options.is_read_by_name ? HardLinks() : job_.links_among(chosen);
  return staging.open({.paths = job_.manifest,
                       .chosen = chosen,
                       .created = chosen,
                       .links = links,
                       .space = {wanted_chunks(), links},
                       .inherits_acls = job_.options.placement.access.inherits,
                       .present = Bitfield(job_.zeros.size())});
}

std::vector<ContentFolder> TreePlacer::chosen_folders() const {
  auto folders = folders_of(*job_.manifest, chosen_entries(), job_.restore_job.restore);
  for (ContentFolder& folder : folders) folder.limit = job_.restore_job.limit_for(folder.limit);
  if (top_) folders.front().metadata = &*top_;
  return folders;
}

Status TreePlacer::limit_top(const Fd& existing) {
  if (!job_.restores()) return {};
  struct stat status {};
  if (fstat(existing.get(), &status) != 0) return system_error("stat", job_.target, errno);
  P2P_ASSIGN(const Metadata found, read_metadata(existing.get(), status, job_.target));
  const RestoreJob& restoring = job_.restore_job;
  top_ = without_gains(job_.manifest->archive->folders.front(), found,
                       {restoring.policy, restoring.restore, getegid(), restoring.groups});
  return {};
}

Status TreePlacer::close_volume() const {
  if (!job_.restores() && !has_private_top(*job_.manifest)) return {};
  return TargetFolders({chosen_folders().front()}, parent_.get(), job_.target, job_.restore_job)
      .prepare(false);
}

Status TreePlacer::remove_unchosen(const Fd& root, const fs::path& shown) const {
  P2P_TRY(remove_strays(*job_.manifest, root, shown));
  return part_ ? remove_others(*job_.manifest, *part_, root.get(), shown) : Status();
}

Status TreePlacer::note_ends(const Staging& staging, PartRecord& record) const {
  P2P_ASSIGN(const auto reader, staging.open_reader());
  P2P_SET(record.fetches.back().ends,
          hash_ends(*job_.manifest, record.parts_of(*job_.manifest).back(), *reader));
  return {};
}

Status TreePlacer::restore(Staging& staging) {
  StagedTree staged = staging.tree();

  const std::vector<bool> entries = chosen_entries();
  const std::vector<std::size_t> first_names = first_chosen_names(*job_.manifest, entries);
  const auto is_first_name = [&](std::size_t i) {
    return entries[i] && first_names[i] == i &&
           job_.manifest->entries[i].kind != Entry::Kind::kEmptyFolder;
  };
  P2P_TRY(staged.restore_all(is_first_name));
  for (std::size_t i = 0; i < entries.size(); ++i)
    if (entries[i] && first_names[i] != i)
      P2P_TRY(staged.link(i, staged.root(), staged.path_of(first_names[i])));

  P2P_ASSIGN(const Heritage heritage,
             heritage_of(parent_.get(), job_.restore_job.policy, shown_parent_));
  P2P_TRY(staged.give_groups(is_first_name, heritage));
  TargetFolders folders(chosen_folders(), staged.root(), staging.partial().data_path(),
                        job_.restore_job);
  P2P_TRY(folders.give_groups(heritage));
  // Moving a folder needs write permission for it.
  return folders.finish(true);
}

Status TreePlacer::finish(Staging& staging) {
  if (!staging.is_frozen()) {
    const Part chosen{chosen_entries()};
    P2P_TRY(staging.finish_entries(chosen.chosen, chosen.chunks(*job_.manifest), [&] {
      return remove_unchosen(staging.data(), staging.partial().data_path());
    }));
    P2P_TRY(on_complete(staging));
  }
  if (job_.is_folder() && has_private_marks(*job_.manifest)) {
    std::vector<ContentFolder> folders = chosen_folders();
    std::erase_if(folders,
                  [](const ContentFolder& each) { return each.limit == Audience::kEverybody; });
    P2P_TRY(TargetFolders(std::move(folders), staging.data().get(), staging.partial().data_path(),
                          job_.restore_job)
                .prepare(false));
  }
  if (job_.restores()) {
    P2P_ASSIGN(const Staging::FilesLock frozen, staging.freeze());
    // A file whose owner may not read it cannot be opened for its sync afterwards.
    if (!job_.is_folder()) P2P_TRY(staging.sync());
    P2P_TRY(restore(staging));
    if (!job_.is_folder()) return {};
  }
  return staging.sync();
}

Status TreePlacer::move_entries(Staging& staging, const Fd& root, FileMover::Existing existing) {
  const bool replaces = existing == FileMover::Existing::kReplace;
  P2P_TRY(target_folders_->prepare(replaces));
  const std::vector<bool> chosen = chosen_entries();
  const std::vector<std::size_t> firsts = first_chosen_names(*job_.manifest, chosen);
  FolderCursor staged(staging.data().get());
  SyncSet changed;
  for (std::size_t i = 0; i < job_.manifest->entries.size(); ++i) {
    const Entry& entry = job_.manifest->entries[i];
    if (chosen[i]) changed.add_with_parents(entry.is_file() ? folder_part(entry.path) : entry.path);
    if (!chosen[i] || entry.kind == Entry::Kind::kEmptyFolder) continue;
    P2P_ASSIGN(const int above, target_folders_->open_for_change(folder_part(entry.path)));
    const int source = staged.open(folder_part(entry.path));
    const std::string name = name_part(entry.path);
    const fs::path shown = job_.target / entry.path;
    if (source < 0) return system_error("move into place", shown, errno);
    if (replaces && try_open_beneath(above, name, O_RDONLY | O_DIRECTORY, 0).fd)
      P2P_TRY(remove_tree_at(above, name, shown.parent_path()));

    std::optional<NameAt> first_name;
    if (job_.restores() && firsts[i] != i)
      first_name = {root.get(), job_.manifest->entries[firsts[i]].path};
    P2P_TRY(mover_.move({source, name}, {above, name}, existing, shown, first_name));
  }
  return changed.sync(root.get(), job_.target);
}

Status TreePlacer::place(Staging& staging) {
  const std::vector<bool>* const chosen = part_ ? &part_->chosen : nullptr;
  P2P_ASSIGN(auto stamps, staging.files().take_stamps(chosen));
  P2P_ASSIGN(Fd root, prepare_move(staging));
  const Staging::FilesLock held = staging.lock_files();
  staging.files().keep_no_descriptors();  // BeeGFS moves no open file
  P2P_ASSIGN(Moved moved, move(staging, std::move(root)));

  auto at_target = FileSet::open_at(job_.manifest, std::move(moved.root), job_.target_name(),
                                    job_.target, FileSet::Mode::kRead);
  mover_.restamp(stamps);
  at_target->expect(evidence_of_looks(stamps));
  const Placement& how = job_.options.placement;
  if (how.updates || how.url_copy || how.records_hashes) {
    if (moved.keeps_ctimes && !how.url_copy)
      P2P_TRY(record_placed(evidence_of_own_writes(stamps), stamps));
    else if (const auto now = at_target->take_stamps(chosen))
      P2P_TRY(record_placed(evidence_of_own_writes(stamps), *now));
  }
  at_target->release_folder();
  staging.on_placed(std::move(at_target));
  return {};
}

}  // namespace p2p
