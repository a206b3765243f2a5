// Finds what `fetch --update --delete` removes from a target.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "content/exclude_check.h"
#include "content/part.h"
#include "os/rooted.h"

namespace p2p {

// The search holds a descriptor for each level.
inline constexpr std::size_t kMaxSurplusDepth = 400;

// Paths are relative to the target.
struct Surplus {
  std::vector<std::string> all;    // a folder's path ends in '/', and follows those below it
  std::vector<std::string> notes;  // for the user
  // Files that were deleted while open. They are not in `all`, since they may refuse to go.
  std::vector<std::string> placeholders;
  std::vector<std::string> unused_patterns;  // of `unmatched`: they match nothing here either
  std::size_t withheld = 0;                  // by spare_extensions()
  std::string first_excluded;                // a path that stays because of a pattern
};

struct SurplusRules {
  PartPatterns patterns = {};
  // The patterns of --except that may match nothing in the source. The user has given them to this
  // command, so an evident mistake is refused, as it is for `doubts`.
  std::vector<std::string> unmatched = {};
  std::vector<DoubtfulExclude> doubts = {};
  std::vector<std::string> excludes = {};  // of the source; none of them is refused
};

// Finds the paths that the content lacks and the patterns select. Keeps mount points, the folders
// above them, the lost+found at the top, and the stores, state folders and unfinished fetches of
// p2p. Also keeps what the excludes match in any reading. Follows no symlink.
Result<Surplus> find_surplus(const Manifest& manifest, const SurplusRules& rules, const Fd& target,
                             const std::filesystem::path& shown);

// Removes the paths that are not in `earlier`, which is sorted, and the folders above them.
void spare_new_paths(Surplus& surplus, const std::vector<std::string>& earlier);

// Removes the files that have one of these extensions, such as ".pt". A folder that the content
// lacks stays whole if it holds such a file.
void spare_extensions(Surplus& surplus, const Manifest& manifest,
                      const std::vector<std::string>& extensions);

}  // namespace p2p
