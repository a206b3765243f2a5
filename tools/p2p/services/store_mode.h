// The permissions of an agent's store. Its files are readable by all, since hard links to them must
// be, so only the top folder keeps other users out.
#pragma once

#include <filesystem>

#include "base/result.h"

namespace p2p::cli {

// Removes all access of others, and that of the group unless it is the service's group or this
// user's private group. Never adds a permission.
Status close_store(const std::filesystem::path& store);

}  // namespace p2p::cli
