// A file or folder that replaces a whole target gives no access that the target did not give, and
// takes nothing away that an update would keep.
#pragma once

#include <filesystem>
#include <optional>

#include "content/archive.h"
#include "storage/download/staging.h"
#include "storage/files/file_mover.h"

namespace p2p {

// Why a folder must be updated in place, since the deletion rules could spare a file in it. Empty
// if it can be swapped.
Result<std::string> why_not_swapped(const StoreJob& job);

// A file keeps its owner as in an update. Takes from the group and others what `replaced` does not
// give them. The staged entry then also gets its owner, group and ACL, as far as this user may, so
// that its readers are not locked out. Returns the staged entry's new metadata, or nothing if it
// needs no change.
Result<std::optional<Metadata>> keep_as_closed(const NameAt& staged, const NameAt& replaced,
                                               Restore restore, const std::filesystem::path& shown);

}  // namespace p2p
