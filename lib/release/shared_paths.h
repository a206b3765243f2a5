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
  bool is_inherited = false;  // from the current release, and not named by a flag
};

// The shared paths of a deployment.
struct Sharing {
  // From the values of --shared and --unshare. kUsage for one that leaves the release, or lies
  // within another.
  static Result<Sharing> parse(const std::vector<std::string>& shared,
                               const std::vector<std::string>& unshared);

  std::vector<SharedPath> paths = {};
  std::vector<std::filesystem::path> ended = {};
};

struct HookFlags {
  bool has_before = false, has_then = false;
};

// Adds the shared paths of the current release to `flags`. A hook that makes its own symlink into
// shared/ must not find one, so the symlink of an earlier version or another tool counts only if no
// hook makes it. If that cannot be told, `is_strict` makes it an error. Blocks.
Result<Sharing> inherit_shared_paths(const ReleasesFolder& folder, Sharing flags, HookFlags hooks,
                                     bool is_strict);

// Returns those of `ended` that are shared paths of a kept release, and makes sure that its list
// names them until link_shared_paths() has succeeded. Needs the folder's lock, and blocks.
Result<std::vector<std::filesystem::path>> begin_unsharing(
    const ReleasesFolder& folder, const ContentId& id,
    const std::vector<std::filesystem::path>& ended, HookFlags hooks);

// Whether link_shared_paths() would make or remove a symlink in the current release. Blocks.
bool would_change_links(ReleasesFolder& folder, const ContentId& id, const Sharing& sharing);

// Checks all paths before it changes any. Repeating it completes an interrupted call. Needs the
// folder's lock, and blocks. Unless it restores all owners, root gives the paths that it creates to
// the owner of shared/, who runs the application. It removes the symlinks of ended paths, unless a
// ReleaseRepair has put published files in their place.
Status link_shared_paths(ReleasesFolder& folder, const ContentId& id, const Sharing& sharing,
                         Restore restore);

// Names each symlink into shared/ that only the earlier release has, as one from a hook. Blocks.
void warn_of_lost_links(const ReleasesFolder& folder, const ContentId& earlier, const ContentId& id,
                        const std::vector<std::filesystem::path>& ended);

}  // namespace p2p::release
