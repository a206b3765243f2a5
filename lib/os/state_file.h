// Reading the files that p2p keeps for itself. A file is absent, intact, corrupt or unreadable, and
// an unreadable one is never taken for absent or corrupt, nor replaced. A process that must run
// without the file uses net::SavedState, which retries.
#pragma once

#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>

#include "base/result.h"

namespace p2p {

// Returns nothing if the file is absent. kMalformed means that it is corrupt, since it exceeds
// `max_bytes`. Any other error means that it is unreadable.
Result<std::optional<std::string>> read_state_file(const std::filesystem::path& path,
                                                   std::uint64_t max_bytes);

// The same for callers that replace a corrupt file: an oversized one is returned as empty.
Result<std::optional<std::string>> read_replaceable_file(const std::filesystem::path& path,
                                                         std::uint64_t max_bytes);

// Follows symlinks. An error means that it could not tell.
Result<bool> path_exists(const std::filesystem::path& path);
// True if in doubt, so that nothing is deleted, and the next access reports the error.
bool may_exist(const std::filesystem::path& path);

// Whether a failure to read some data shows that the data is gone or wrong.
bool proves_loss(const Error& error);

}  // namespace p2p
