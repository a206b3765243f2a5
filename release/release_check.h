// Verifies a kept release before it becomes current again.
#pragma once

#include <filesystem>
#include <memory>
#include <optional>

#include "content/manifest.h"
#include "release/releases_folder.h"

namespace p2p::release {

// Saves the manifest and the files' stamps of a release that was just fetched. Failures of these
// two are only logged.
void record_installation(const ReleasesFolder& folder, const ContentId& id,
                         const std::shared_ptr<const Manifest>& manifest);
void save_release_manifest(const ReleasesFolder& folder, const ContentId& id,
                           const Manifest& manifest);

// kCorrupt if a file is missing, or has changed without a write. Applications do write into their
// releases, which must not block a rollback: added files are ignored, and the result is the first
// rewritten one, if any. A release without a saved manifest is only logged. Blocking.
Result<std::optional<std::filesystem::path>> check_release(const ReleasesFolder& folder,
                                                           const ContentId& id);

}  // namespace p2p::release
