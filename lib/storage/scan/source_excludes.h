// Decides what a source includes: completes and checks the excludes that a user has given for it.
// These functions block on the disk.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "content/exclude_check.h"

namespace p2p {

struct GivenExcludes {
  std::vector<std::string> patterns;  // see content/exclude_list.h
  bool gitignore = false, dereference = false;
  std::string name = {};                     // see ExcludeTop
  std::vector<DoubtfulExclude> doubts = {};  // besides those of doubts_about()
};

struct SourceExcludes {
  std::vector<std::string> patterns;
  std::vector<std::string> warnings = {};
};

// `paths` are as for walk_paths(). The given patterns override those of .gitignore files. Lists the
// tree only if that is needed. kUsage for an evident mistake; kLimit; kIo for a .gitignore.
Result<SourceExcludes> source_excludes(const std::vector<std::filesystem::path>& paths,
                                       const GivenExcludes& given);

// For excludes that are relative to `folder`.
ExcludeTop exclude_top(const std::filesystem::path& folder, std::string name);

}  // namespace p2p
