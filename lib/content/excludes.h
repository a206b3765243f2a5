#pragma once

#include <string>
#include <vector>

namespace p2p {

// TreeOptions: which files below a path become a content, whether their metadata does, and how they
// are cut.
struct TreeOptions {
  std::vector<std::string> excludes = {};  // content/name_pattern.h; the last match decides
  bool dereference = false;                // symlinks are replaced by what they lead to
  bool archive = false;                    // fills Manifest::archive
  bool cuts_at_files = false;              // fills Manifest::cuts for a folder
  bool operator==(const TreeOptions&) const = default;
};

}  // namespace p2p
