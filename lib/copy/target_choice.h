// The target of `p2p cp` on a host. These functions block on the disk.
#pragma once

#include "copy/target_decision.h"
#include "storage/update/update_plan.h"

namespace p2p::copy {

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

// Returns the open files with the lengths and hashes of their copies at `place`.
std::vector<OpenFile> hash_copies(std::vector<OpenFile> files, const std::filesystem::path& place);

}  // namespace p2p::copy
