// Carries out an UpdatePlan: moves staged files into the target, each by one rename.
#pragma once

#include "storage/download/staged_tree.h"
#include "storage/download/target_folders.h"
#include "storage/files/file_mover.h"
#include "storage/update/update_plan.h"

namespace p2p {

Error changed_during_update(const std::filesystem::path& path);

// For each entry: whether the plan adds or replaces it.
std::vector<bool> entries_to_stage(const UpdatePlan& plan);

// The staged entries must be complete; this gives them the links and the metadata of the archive.
Status finish_staged(const UpdatePlan& plan, StagedTree& staged);

Status sync_staged(const UpdatePlan& plan, const StagedTree& staged);

// Deletes the surplus whose paths begin with `prefix`, one name at a time: a folder that has got a
// new file stays.
Status delete_surplus(const UpdatePlan& plan, TargetFolders& folders, std::string_view prefix = {});
// The disk space that deleting the surplus, or all outdated files, would free.
std::uint64_t surplus_bytes(const UpdatePlan& plan);
std::uint64_t outdated_bytes(const UpdatePlan& plan);
// Deletions come last even on a full disk, so that a failed download takes nothing away. Adds the
// way round to such an error.
Status with_deletion_advice(const UpdatePlan& plan, Status outcome);
// Deletes as few of the plan's outdated files as free so many bytes, or none if they cannot.
Status delete_outdated(const UpdatePlan& plan, TargetFolders& folders, std::uint64_t bytes);

// Moves the staged files, which must be synced, changes metadata, deletes the surplus, and syncs
// the folders. `folders` must be those of the plan; the caller calls its finish(). After a crash,
// each file is the old or the new one. A file without archived metadata gets the permissions of the
// file that it replaces, or of a new file in its folder.
Status apply_update(const UpdatePlan& plan, const StagedTree& staged, TargetFolders& folders,
                    RestoreJob& job, FileMover& files);

// The stamps of the updated `target`. While the plan is recent, kept files are not examined again.
Result<std::vector<FileStamp>> placed_stamps(const UpdatePlan& plan, const FileSet& target);

// Takes the stamps of the staged files and those of the updated target, as FileSet::take_stamps()
// gives them, and returns the `verified` of record_of_placed(). kCorrupt if a file that the plan
// keeps is not the one that was hashed.
Result<std::vector<FileEvidence>> check_kept_files(const UpdatePlan& plan,
                                                   const std::vector<FileStamp>& staged,
                                                   const std::vector<FileStamp>& placed);

}  // namespace p2p
