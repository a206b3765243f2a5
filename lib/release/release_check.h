// Verifies a kept release before it becomes current again. Applications and hooks write into their
// releases, which must not block a rollback. All of these block.
//
// FOLDER/.records/ID.stamps is a HashRecord of the installed files. A file that a hook has changed,
// removed or replaced has the inode 0 there, and counts as zeros in the hashes of its chunks. So
// the other files in those chunks are still verified.
#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "content/manifest.h"
#include "release/releases_folder.h"

namespace p2p::release {

// Saves the manifest and the files' stamps of a release that was just fetched. Failures of these
// three are only logged.
void record_installation(const ReleasesFolder& folder, const ContentId& id,
                         const std::shared_ptr<const Manifest>& manifest);
void save_release_manifest(const ReleasesFolder& folder, const ContentId& id,
                           const Manifest& manifest);
// Call it when a hook has ended, with whatever result.
void record_hook_changes(const ReleasesFolder& folder, const ContentId& id);

// Null if it was not saved, or is damaged.
Result<std::shared_ptr<const Manifest>> load_release_manifest(const ReleasesFolder& folder,
                                                              const ContentId& id);

// Whether one of its installed files was reported as corrupt; see storage/records/suspects.h.
bool has_suspect_files(const ReleasesFolder& folder, const ContentId& id);

// Whether a file is missing or rewritten, and not by a hook. Reads no data, and is false for a
// release without saved stamps.
bool has_changed_files(const ReleasesFolder& folder, const ContentId& id);

// Tells whether a file or symlink at or below `inner` is known to be as it was published. Paths are
// relative to the release.
using IsPublished = std::function<bool(const std::filesystem::path&)>;
IsPublished published_files(const ReleasesFolder& folder, const ContentId& id,
                            const std::filesystem::path& inner);

// Where a usable release differs from the published one. Each is the first such file.
struct ReleaseChanges {
  std::optional<std::filesystem::path> rewritten;  // not by a hook
  std::optional<std::filesystem::path> edited_by_hook;
  std::optional<std::filesystem::path> removed;  // by a hook, or for a symlink
  // All removed files, if a hook has removed them and each was empty, like log/.keep.
  std::vector<std::size_t> empty_files;  // indexes of the manifest's entries
};

// kCorrupt if a file is missing otherwise, or has changed without a write. It ignores added files,
// and Python's bytecode. A release without a saved manifest is only logged, and an intact one
// without saved stamps gets them.
Result<ReleaseChanges> check_release(const ReleasesFolder& folder, const ContentId& id);

// Creates ReleaseChanges::empty_files again, with real folders in place of any symlinks above them.
// Both get the permissions that an installation gives them.
Status restore_empty_files(const ReleasesFolder& folder, const ContentId& id,
                           const std::vector<std::size_t>& entries, Restore restore);

}  // namespace p2p::release
