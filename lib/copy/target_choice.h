// The target of `p2p cp` on a host. These functions block on the disk.
#pragma once

#include "copy/messages.h"
#include "storage/update_plan.h"

namespace p2p::copy {

// Replaces a leading "~" by the home folder. An empty path is the working folder.
std::filesystem::path expand_home(const std::string& path);

// The last component, even of a symlink such as "current". Empty for "." and "..".
std::string typed_name(const std::filesystem::path& source);

struct TargetChoice {
  engine::Target target;       // its output is the copy itself
  bool only_compares = false;  // `target` is then for an UpdatePlan
  bool is_symlink = false;
};

// A folder becomes PATH/NAME, and so does a file if PATH is a folder or ends in a slash. Without
// --update, an existing target is only compared. Creates missing parent folders. Refuses a target
// within the source, and to delete from a folder that has the source or the home.
Result<TargetChoice> choose_target(const FetchJob& job);

// Whether others can read something at the target that they cannot read in the archive, or a
// program is not executable there.
bool has_wrong_modes(const UpdatePlan& plan);
// The error for a target that was compared and differs. Cause::kInUse if it is being written.
Error explain_difference(const TargetChoice& choice, const UpdatePlan& plan);

}  // namespace p2p::copy
