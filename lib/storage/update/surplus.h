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
  std::vector<std::string> all;    // a folder's path ends in '/', and follows those below it
  std::vector<std::string> notes;  // for the user
  // Files that were deleted while open. They are not in `all`, since they may refuse to go.
  std::vector<std::string> placeholders;
  std::vector<std::string> unused_patterns;  // of `unmatched`: they match nothing here either
  std::size_t withheld = 0;                  // by spare_extensions()
};

// Finds the paths that the content lacks and the patterns select. Keeps mount points, the folders
// above them, the lost+found at the top, and the stores, state folders and unfinished fetches of
// p2p. Follows no symlink. `unmatched`: the patterns of --except that may match nothing in the
// source. `spared`: further patterns of paths that stay, with a note. `excluded`: the same, without
// one.
Result<Surplus> find_surplus(const Manifest& manifest, const PartPatterns& patterns,
                             const std::vector<std::string>& unmatched, const Fd& target,
                             const std::filesystem::path& shown,
                             const std::vector<std::string>& spared = {},
                             const std::vector<std::string>& excluded = {});

// Removes the paths that are not in `earlier`, which is sorted, and the folders above them.
void spare_new_paths(Surplus& surplus, const std::vector<std::string>& earlier);

// Removes the files that have one of these extensions, such as ".pt". A folder that the content
// lacks stays whole if it holds such a file.
void spare_extensions(Surplus& surplus, const Manifest& manifest,
                      const std::vector<std::string>& extensions);

}  // namespace p2p
