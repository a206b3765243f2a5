// Verifies a kept release before it becomes current again. Applications and hooks write into their
// releases, which must not block a rollback. All of these block.
#pragma once

#include <filesystem>
#include <functional>
#include <memory>

#include "release/installed_files.h"
#include "release/kept_release.h"

namespace p2p::release {

// Saves the records of a release that is as it was published. Failures of these two are only
// logged.
void record_installation(const ReleasesFolder& folder, const ContentId& id,
                         const std::shared_ptr<const Manifest>& manifest);
// See accept_harmless_changes().
void record_harmless_changes(const ReleasesFolder& folder, const ContentId& id);

// Whether one of its installed files was reported as corrupt; see storage/records/suspects.h.
bool has_suspect_files(const ReleasesFolder& folder, const ContentId& id);

// Whether a path may be missing or rewritten, and not by a hook. Reads no data, and is false for a
// release without a saved manifest.
bool has_changed_files(const ReleasesFolder& folder, const ContentId& id);

// Tells whether a file or symlink at or below `inner` is known to be as it was published. Paths are
// relative to the release.
using IsPublished = std::function<bool(const std::filesystem::path&)>;
IsPublished published_files(const ReleasesFolder& folder, const ContentId& id,
                            const std::filesystem::path& inner);

// kCorrupt if a file has changed without a write, or is unreadable. It ignores added files, and
// Python's bytecode. A release without a saved manifest is only logged, and an intact one without
// saved stamps gets them.
Result<ReleaseChanges> check_release(const ReleasesFolder& folder, const ContentId& id);

}  // namespace p2p::release
