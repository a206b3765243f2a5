// Records what hooks change in a release, so that a --then can run there again. All of this blocks,
// and needs the folder's lock.
//
// Before a --then starts, ReleasesFolder::originals() gets a hard link to each published file,
// named by its index in the ReleaseTree. A file that --before has changed is copied instead, since
// no peer has it. After the hook, only the originals of changed files remain.
#pragma once

#include <cstddef>
#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "release/installed_files.h"
#include "release/path_record.h"

namespace p2p::release {

// Failures of these two are only logged, since a full disk must not block a rollback. The release
// then counts as one whose hooks are not all known. `then` is empty for --before.
void begin_hook(const ReleasesFolder& folder, const ContentId& id,
                const std::optional<std::string>& then);
// Call it when the hook has ended, with whatever result.
void end_hook(const ReleasesFolder& folder, const ContentId& id);

// Does the work of end_hook() if p2p was killed during a hook.
Status end_interrupted_hook(const ReleasesFolder& folder, const ContentId& id);

// Records that `then` has changed these entries, where an earlier version has run it.
// `were_published`: no --before can have changed them first.
Status blame_hook(const ReleasesFolder& folder, const ContentId& id, const std::string& then,
                  const std::vector<std::size_t>& entries, bool were_published);

// The saved data of a file that had this stamp. There is no descriptor if it is gone, or was
// written to.
Fd open_original(const Fd& originals, std::size_t index, const FileStamp& stamp);
// Saves a copy of `data` as that file.
Status save_original(const Fd& originals, std::size_t index, const FileStamp& stamp, int data,
                     const std::filesystem::path& shown);

}  // namespace p2p::release
