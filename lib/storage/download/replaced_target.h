// A file or folder that replaces a whole target gives no access that the target did not give.
#pragma once

#include <filesystem>
#include <optional>

#include "content/archive.h"
#include "storage/files/file_mover.h"

namespace p2p {

// Takes from the group and others what `replaced` does not give them. The staged entry then also
// gets its owner, group and ACL, as far as this user may, so that its readers are not locked out.
// Returns the staged entry's new metadata, or nothing if it needs no change.
Result<std::optional<Metadata>> keep_as_closed(const NameAt& staged, const NameAt& replaced,
                                               Restore restore, const std::filesystem::path& shown);

}  // namespace p2p
