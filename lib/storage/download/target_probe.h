// Tries the calls that a fetch needs at its end, so that it can fail before the download.
#pragma once

#include <filesystem>
#include <vector>

#include "content/manifest.h"
#include "storage/download/partial_folder.h"
#include "storage/files/metadata.h"

namespace p2p {

// Fails if the file system cannot hold the symlinks of these entries, or their archive's metadata.
Status probe_file_system(const PartialFolder& partial, const Manifest& manifest,
                         const std::vector<bool>& entries, RestoreJob& job,
                         const std::filesystem::path& target);

// Fails for a folder from a lower layer of overlayfs, which cannot be renamed.
Status probe_replacement(const std::filesystem::path& target);

}  // namespace p2p
