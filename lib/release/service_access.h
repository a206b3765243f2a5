// Keeps a service from being locked out of its release. All of this blocks, and needs the folder's
// lock.
//
// A umask is never overridden, since it may be all that protects the secrets in a link without
// private marks. Instead, root gives what only root can read to the owner of the deployment's
// folder. While that is root, releases/.ID.root-only marks a release with such paths.
#pragma once

#include "content/manifest.h"
#include "release/releases_folder.h"
#include "storage/files/metadata.h"

namespace p2p::release {

// For a release that was just fetched. Also opens the top of an archive. Warns if there is nobody
// to give its closed paths to.
Status admit_service(const ReleasesFolder& folder, const ContentId& id, const Manifest& manifest,
                     Restore restore);

// Root gives a path that it has just made to the owner of the deployment's folder, if only root can
// read it. Does not follow a symlink.
Status give_if_closed(const ReleasesFolder& folder, int parent, const std::string& name,
                      const std::filesystem::path& shown);

// Repeats admit_service() in the releases with its warning, once the folder has another owner.
// Returns whether the current release has changed, whose command is then pending if `has_command`.
Result<bool> admit_new_owner(ReleasesFolder& folder, Restore restore, bool has_command);

// Whether the current release has had that warning. This needs no lock.
bool is_current_root_only(const ReleasesFolder& folder);

}  // namespace p2p::release
