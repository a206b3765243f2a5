// The permissions of staged files that have no archived metadata. The kernel gives such a file the
// group and the ACL of the partial folder, and not those of the folder that it is moved to.
#pragma once

#include <filesystem>
#include <optional>

#include "content/manifest.h"
#include "os/rooted.h"

namespace p2p {

// An executable gets an execute bit for each read bit.
mode_t finished_mode(const Entry& entry, mode_t found);

// Returns the metadata of a new file in the folder, or nothing without O_TMPFILE.
std::optional<Metadata> metadata_of_new_file(int folder);

// Gives a staged file the mode, the owner and the extended attributes of `model`, as far as this
// user may, and never more access. Setuid bits and capabilities do not pass to new bytes.
Status copy_permissions(const Metadata& model, const Entry& entry, const Opened& file,
                        const std::filesystem::path& shown);

// An ACL that a new folder has inherited would open the private files of an archive.
void remove_acls(int folder);

}  // namespace p2p
