// The folder that a content is to be mounted at, and what an earlier mount has left there.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "base/result.h"

namespace p2p::mount {

// How the kernel's table of mounts knows ours: as "fuse.p2p".
inline constexpr const char* kMountType = "p2p";

enum class Standing {
  kNothing,  // none of ours is mounted there
  kMounted,
  kDead,  // the process behind it has died: all that is asked there fails
};
// Looks at the table alone, and at the folder where one of ours is mounted.
Standing look_at(const std::filesystem::path& folder);
// The folders of all mounts of p2p, dead or alive.
std::vector<std::filesystem::path> mounted_folders();

// MountOptions::shown_name of the last mount at this real path; empty if that cannot be told.
std::string source_at(const std::filesystem::path& folder);

// Makes the folder where it is missing (in one that is there), unmounts what a dead process has
// left there, and returns the folder's absolute path. `was_repaired` tells that there was such a
// thing. Errors, which say what to do: kExists for what is mounted there or has anything in it,
// kUsage, kIo.
Result<std::filesystem::path> make_ready(const std::filesystem::path& folder, bool& was_repaired);

// Unmounts what one of our processes, dead or alive, has mounted there. kUsage where there is
// nothing of ours; kExists where programs still use it.
Status unmount(const std::filesystem::path& folder);

}  // namespace p2p::mount
