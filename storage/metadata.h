// Reads, compares and restores the metadata of one file, folder or symlink.
#pragma once

#include <sys/stat.h>

#include <filesystem>
#include <string>

#include "base/result.h"
#include "content/archive.h"

namespace p2p {

// `fd` is the open file or folder of `status`, or -1 for a symlink. `shown` is for errors.
Result<Metadata> read_metadata(int fd, const struct stat& status,
                               const std::filesystem::path& shown);

// Names what `found` has wrong, as "mode, time"; empty if nothing. Ignores what `restore` leaves
// alone.
std::string metadata_difference(const Metadata& archived, const Metadata& found, bool is_folder,
                                Restore restore);

// Changes what differs, in an order that never grants more access than the old or the new state.
// `keeps_access` leaves a folder's owner able to change it. Sets `lacks_xattrs`, and goes on, if
// the file system has no extended attributes of the user namespace.
struct RestoreJob {
  Restore restore = Restore::kUnprivileged;
  bool keeps_access = false;
  bool lacks_xattrs = false;
};
Status restore_metadata(int fd, const Metadata& archived, RestoreJob& job,
                        const std::filesystem::path& shown);
Status restore_symlink_metadata(int folder, const std::string& name, const Metadata& archived,
                                Restore restore, const std::filesystem::path& shown);

}  // namespace p2p
