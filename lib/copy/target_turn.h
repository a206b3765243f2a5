// The hosts of one `cp` may share a target without sharing locks, and would move each other's
// partial files. So they take turns by a name that only one can create. The name is this run's, so
// a crash blocks no later run. These functions block on the disk.
#pragma once

#include <filesystem>

#include "base/result.h"
#include "crypto/keys.h"

namespace p2p::copy {

// Returns the name, which is empty on a local or read-only disk. Cause::kInUse if another host has
// it.
Result<std::filesystem::path> take_turn(const std::filesystem::path& place, const Secret& run);
void release_turn(const std::filesystem::path& turn);

}  // namespace p2p::copy
