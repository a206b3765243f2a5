// Verifies a kept release before it becomes current again.
#pragma once

#include "content/manifest.h"
#include "release/releases_folder.h"

namespace p2p::release {

// The time of the saved file counts as the time of the installation. A failure is only logged.
void save_release_manifest(const ReleasesFolder& folder, const ContentId& id,
                           const Manifest& manifest);

// kCorrupt if a file is missing, or has changed without a write. Applications do write into their
// releases, which must not block a rollback: added files are ignored, and rewritten ones are
// logged. So is a release without a saved manifest. Blocking.
Status check_release(const ReleasesFolder& folder, const ContentId& id);

}  // namespace p2p::release
