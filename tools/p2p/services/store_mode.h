// The permissions of an agent's store. Its files are readable by all, since hard links to them must
// be, so only the top folder keeps other users out.
#pragma once

#include <filesystem>
#include <vector>

#include "base/result.h"

namespace p2p::cli {

// Fails if close_store() would lock other users out of their own files. `own` is as for
// check_can_become_store(). Call it before anything is written to the folder.
Status check_may_close(const std::filesystem::path& store,
                       const std::vector<std::filesystem::path>& own);

// Removes all access of others, also by an ACL, and that of the group unless it is the service's
// group or this user's private group. Never adds a permission.
Status close_store(const std::filesystem::path& store);

}  // namespace p2p::cli
