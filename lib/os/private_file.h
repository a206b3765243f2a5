// The small files that a program keeps for itself: some hold secrets, none must ever be seen
// half-written.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "base/result.h"
#include "os/rooted.h"

namespace p2p {

enum class Replace { kNo, kYes, kKeepingPermissions };
// Writes a file that only the user can read, or those that could read what it replaces; whole or
// not at all, and synced with its folder. kExists with kNo.
Status write_private_file(const std::filesystem::path& path, const std::string& text,
                          Replace replace);

// All of a file. Errors: kIo, kMalformed where it has more than `max_bytes`.
Result<std::string> read_whole_file(const std::filesystem::path& path, std::uint64_t max_bytes);
// Up to `bytes` from the start of a file that the user has named, which may be a pipe. Fails with
// kUsage.
Result<std::string> read_file_start(const std::string& path, std::size_t bytes);

// Makes the folder where it is missing, and syncs its parent, which must exist.
Status make_folder(const std::filesystem::path& path, mode_t mode);

// Locks the file, which is made where it is missing, for as long as what it returns is open; the
// kernel lets go of it when the process dies. kExists where another process has it.
Result<Fd> lock_file(const std::filesystem::path& path);

// Locks an open file without waiting: 0, EWOULDBLOCK or another error number. If its file system
// has no locks, `stand_in` holds one that excludes only the processes of this network namespace.
int try_lock(const Fd& file, Fd& stand_in);

// The same beneath a folder, with no symlink followed; `shown` is the folder's name in errors.
// Nothing: not there, or no file, or too large to be ours. An error: it may be ours, and cannot be
// read now.
Result<std::optional<Bytes>> read_small_file(const Fd& folder, const std::string& name,
                                             std::size_t max_bytes,
                                             const std::filesystem::path& shown);
// Whole or not at all, and synced with the folder.
Status replace_small_file(const Fd& folder, const std::string& name, ByteView bytes,
                          const std::filesystem::path& shown);

}  // namespace p2p
