// Reads, compares and restores the metadata of one file, folder or symlink.
#pragma once

#include <sys/stat.h>

#include <filesystem>
#include <optional>
#include <string>

#include "base/result.h"
#include "content/archive.h"
#include "content/manifest.h"
#include "os/file_system.h"
#include "os/rooted.h"
#include "storage/files/access_policy.h"
#include "storage/update/access_rule.h"

namespace p2p {

// `fd` is the open file or folder of `status`, or -1 for a symlink. `shown` is for errors.
Result<Metadata> read_metadata(int fd, const struct stat& status,
                               const std::filesystem::path& shown);

// Few files have extended attributes, and opening each file would take longer than all else. So
// read_metadata() needs no descriptor if this is true. False also if that cannot be told.
bool lacks_xattrs(const std::string& file);
// True means that this process can read the file, and needs no system call.
bool is_own_and_readable(const struct stat& status);

inline constexpr const char* kAccessAcl = "system.posix_acl_access";
// Empty if there is none. Needs no permission to read the file, and follows no final symlink.
Result<std::string> read_acl(int folder, const std::string& name,
                             const std::filesystem::path& shown);

// Names what `found` has wrong, as "mode, time"; empty if nothing. Ignores what `restore` leaves
// alone.
std::string metadata_difference(const Metadata& archived, const Metadata& found, bool is_folder,
                                Restore restore, const FileSystem& file_system);

// Changes what differs, in an order that never grants more access than the old or the new state.
// `keeps_access` leaves a folder's owner able to change it. Sets `lacks_xattrs`, and goes on, if
// the file system has no extended attributes of the user namespace.
struct RestoreJob {
  Restore restore = Restore::kUnprivileged;
  AccessPolicy policy = kMirrorSource;
  bool keeps_access = false;
  FileSystem file_system = {};
  bool lacks_acls = false, lacks_ownership = false;
  OwnGroups groups = {};
  bool ignores_private_top = false;
  std::optional<uid_t> private_owner = std::nullopt;  // gets the private entries that root has
  std::optional<PrivateEntries> private_entries = std::nullopt;
  bool has_chosen_group = false;  // of the folder that gets a new tree; see FolderAccess

  // For a path in that tree.
  Audience limit_for(Audience mark) const {
    return decide_access(mark, std::nullopt, {{}, has_chosen_group}, private_entries).limit;
  }
};
Status restore_metadata(int fd, const Metadata& archived, RestoreJob& job,
                        const std::filesystem::path& shown);
Status restore_metadata(int fd, const struct stat& status, const Metadata& archived,
                        RestoreJob& job, const std::filesystem::path& shown);
Status restore_symlink_metadata(int folder, const std::string& name, const Metadata& archived,
                                const RestoreJob& job, const std::filesystem::path& shown);
// Whether the permissions differ in no more than the write bits of owner and group.
bool is_tolerable_mode(mode_t found, mode_t wanted);
// Only an owner can set times and modes. A best-effort policy or an unprivileged restore only
// notes such a failure in `job`, if the mode of `found` is tolerable.
Status unless_foreign(Status restored, const struct stat& found, mode_t mode, RestoreJob& job);

// The setgid group and the default ACL that a folder gives to new files.
using Inheritance = std::pair<std::optional<gid_t>, std::string>;
Result<Inheritance> inheritance_of(int folder, const std::filesystem::path& shown);
// Whether the folder is setgid or has a default ACL; see FolderAccess.
Result<bool> has_chosen_group(int folder, const std::filesystem::path& shown);
// Returns the audience that can reach the files in an existing folder, by its mode and the modes of
// all folders above it.
Result<Audience> audience_within(const std::filesystem::path& folder);

// The permissions of staged files that have no archived metadata. The kernel gives such a file the
// group and the ACL of the partial folder, and not those of the folder that it is moved to.

// An executable gets an execute bit for each read bit. `limit` is that of PathAccess.
mode_t finished_mode(const Entry& entry, Audience limit, mode_t found);
// Sets that mode. If the file system refuses, it only notes a missing execute bit in `job`, unless
// other users could then read a private file.
Status finish_mode(const Opened& file, const Entry& entry, Audience limit, RestoreJob& job,
                   const std::filesystem::path& shown);

// Returns the metadata of a new file in the folder, or nothing without O_TMPFILE.
std::optional<Metadata> metadata_of_new_file(int folder);

// Gives a staged file the mode, the owner and the extended attributes of `model`, as far as this
// user may, and never more access. Setuid bits and capabilities do not pass to new bytes.
Status copy_permissions(const Metadata& model, const Entry& entry, Audience limit,
                        const Opened& file, const std::filesystem::path& shown);

// For RestoreJob::private_owner in a release of this deployment. Only root has one.
std::optional<uid_t> private_owner_in(const std::filesystem::path& deployment, Restore restore);
// Gives a private file or folder to that owner.
Status give_to_private_owner(int fd, const struct stat& status, const RestoreJob& job,
                             const std::filesystem::path& shown);

// An ACL that a new folder has inherited would open the private files of an archive.
void remove_acls(int folder);

}  // namespace p2p
