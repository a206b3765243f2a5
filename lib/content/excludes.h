#pragma once

#include <optional>
#include <string>
#include <vector>

namespace p2p {

// The choice of --private, for files and folders that other users cannot read; see
// content/private_entries.h. An archive has its modes instead.
enum class PrivateEntries {
  kKeep,    // a source marks them; a receiver closes the existing ones too
  kOpen,    // new copies of them get the usual modes
  kRefuse,  // an error, unless it is only the top folder, which is then not marked
};

// TreeOptions: which files below a path become a content, whether their metadata does, and how they
// are cut.
struct TreeOptions {
  std::vector<std::string> excludes = {};  // content/name_pattern.h; the last match decides
  bool dereference = false;                // symlinks are replaced by what they lead to
  bool archive = false;                    // fills Manifest::archive
  bool cuts_at_files = false;              // fills Manifest::cuts for a folder
  // Unset in the records of 0.8.0 and before, which open them.
  std::optional<PrivateEntries> private_entries = std::nullopt;
  bool records_excludes = false;  // fills Manifest::excludes for a folder
  bool operator==(const TreeOptions&) const = default;
};

}  // namespace p2p
