// The target of `p2p cp` on a host. These functions block on the disk.
#pragma once

#include "copy/messages.h"
#include "storage/update/update_plan.h"

namespace p2p::copy {

struct TargetChoice {
  engine::Target target;       // its output is the copy itself
  bool only_compares = false;  // `target` is then for an UpdatePlan
  bool is_symlink = false;
  std::string warning = {};
  bool replaces_link = false;  // if it is overwritten; also with -T
  bool is_source = false;      // it may have changed since the scan, so it is never written
  // If set, only a Marker in this folder can tell whether a write would reach the source.
  std::filesystem::path to_mark = {};
  std::string backing = {};  // for that Marker
  bool has_source_inode = false;
  bool has_no_work = false;
  FileSizes longer_copies = {};  // of the files in Round::half_saved, which the job would replace
  std::vector<std::string> shortened = {};  // the paths of such copies for Round::open_text
};

// A folder becomes PATH/NAME, and so does a file if PATH is a folder or ends in a slash. Without
// --update, an existing target is only compared. Creates missing parent folders. Refuses a target
// that overlaps the source or is one level off. `home` is the login user's, also under sudo.
// `seen_in` is the folder in which the source has seen this target's Marker.
Result<TargetChoice> choose_target(const FetchJob& job, const std::string& home,
                                   const std::string& seen_in);

// Only an update can skip files. For a round that does, this creates the target folder, and moves
// the unfinished download of an earlier revision into it. Cause::kInUse if that is being written.
Status prepare_round(const FetchJob& job, const engine::Target& target);

// The target of --overwrite for a copy that differs. It is swapped as a whole, unless a file or
// its top folder would lose its permissions by that, or that is read-only and so cannot be moved.
engine::Target overwriting(const TargetChoice& choice, const UpdatePlan* plan);

// Whether others can read something at the target that they cannot read in the archive, a
// program is not executable there, or an owner differs that is to be restored.
bool has_wrong_modes(const UpdatePlan& plan);
// The error for a target that was compared and differs. Cause::kInUse if it is being written.
Error explain_difference(const TargetChoice& choice, const UpdatePlan& plan);

}  // namespace p2p::copy
