// Shared paths: those of a release that are symlinks into FOLDER/shared/, and so outlive it.
// Nothing here overwrites or deletes data in that folder, or data that was not published.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "content/archive.h"
#include "release/releases_folder.h"

namespace p2p::release {

struct SharedPath {
  std::filesystem::path path;  // relative and normal, without a final '/'
  bool may_start_empty = false;
};

// From the values of --shared. kUsage for one that leaves the release, or lies within another.
Result<std::vector<SharedPath>> parse_shared_paths(const std::vector<std::string>& texts);

// Checks all paths before it changes any. Repeating it completes an interrupted call. Needs the
// folder's lock, and blocks. Unless it restores all owners, root gives the paths that it creates to
// the owner of shared/, who runs the application.
Status link_shared_paths(ReleasesFolder& folder, const ContentId& id,
                         const std::vector<SharedPath>& paths, Restore restore);

// Names each shared path that only the earlier release has. Blocks.
void warn_of_unshared_paths(const ReleasesFolder& folder, const ContentId& earlier,
                            const ContentId& id);

}  // namespace p2p::release
