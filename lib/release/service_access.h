// Keeps a service from being locked out of its release. All of this blocks, and needs the folder's
// lock.
//
// A umask is never overridden, since it may be all that protects the secrets in a link without
// private marks. Instead, root gives what only root can read to the owner of the deployment's
// folder.
#pragma once

#include "content/manifest.h"
#include "release/releases_folder.h"
#include "storage/files/metadata.h"

namespace p2p::release {

// For a release that was just fetched. Also opens the top of an archive. Warns if there is nobody
// to give its closed paths to.
Status admit_service(const ReleasesFolder& folder, const ContentId& id, const Manifest& manifest,
                     Restore restore);

}  // namespace p2p::release
