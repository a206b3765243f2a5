// Finds what `fetch --update --delete` removes from a target.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "content/part.h"
#include "os/rooted.h"

namespace p2p {

// The search holds a descriptor for each level.
inline constexpr std::size_t kMaxSurplusDepth = 400;

// Paths are relative to the target.
struct Surplus {
  std::vector<std::string> tops;    // each goes with all that is below it
  std::vector<std::string> all;     // for the user; a folder's path ends in '/'
  std::vector<std::string> mounts;  // would go, but are mount points
};

// Finds the paths that the content lacks and the patterns select. Keeps mount points, the folders
// above them, the lost+found at the top, and unfinished fetches. Follows no symlink.
Result<Surplus> find_surplus(const Manifest& manifest, const PartPatterns& patterns,
                             const Fd& target, const std::filesystem::path& shown);

}  // namespace p2p
