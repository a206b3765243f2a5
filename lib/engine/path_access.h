// Whether a user of the agent could read a path without the agent. It goes by modes and POSIX
// ACLs, since an agent has no privileges to take on another user's identity. All functions block.
#pragma once

#include <filesystem>
#include <vector>

#include "content/manifest.h"
#include "engine/user.h"
#include "storage/files/file_set.h"

namespace p2p::engine {

// Errors of both: kIo, with Cause::kPermissionDenied if the user may not. A missing path passes.
Status check_may_read(const Requester& user, const std::filesystem::path& path);
// With `seen`, the files must also be the very ones that were read when it was taken, so that the
// user cannot swap a path in between.
Status check_may_read(const Requester& user, const Manifest& manifest,
                      const std::filesystem::path& root, const FileSet::Parts& parts = {},
                      const std::vector<FileEvidence>* seen = nullptr);

// Fails if this process may not read a file. It reads no data.
Status check_readable(const Manifest& manifest, const std::filesystem::path& root);

// Whether other users cannot enter some folder above one of the paths. True if in doubt.
bool lies_in_closed_folder(const std::vector<std::filesystem::path>& paths);

}  // namespace p2p::engine
