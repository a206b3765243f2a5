// Archive: the metadata that `seed --archive` adds to a manifest. It changes neither the entries
// nor the bytes of the content: each name of a hard-linked file is an entry with all its bytes.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"

namespace p2p {

struct Manifest;

// The kernel's limits (xattr(7)).
inline constexpr std::size_t kMaxXattrNameBytes = 255;
inline constexpr std::size_t kMaxXattrValueBytes = 64 * 1024;
// In one content. SELinux gives each file one.
inline constexpr std::size_t kMaxXattrs = 20'000'000;
// Folders that hold something; they are no entries.
inline constexpr std::size_t kMaxArchiveFolders = 10'000'000;

struct Xattr {
  std::string name, value;
  auto operator<=>(const Xattr&) const = default;
};

struct Metadata {
  std::uint32_t mode = 0;  // the bits of 07777; 0777 for a symlink
  std::uint32_t uid = 0, gid = 0;
  std::uint32_t mtime_nanoseconds = 0;
  std::int64_t mtime_seconds = 0;
  std::vector<Xattr> xattrs = {};  // sorted by name; none for a symlink
  bool operator==(const Metadata&) const = default;
};

struct Archive {
  std::vector<Metadata> entries;  // parallel to Manifest::entries
  // Parallel to Manifest::entries: the first entry that names the same file, or the entry itself.
  std::vector<std::uint32_t> first_names;
  std::vector<Metadata> folders;  // parallel to parent_folders()
  bool operator==(const Archive&) const = default;
};

// How much of an archive's metadata a copy gets.
enum class Restore {
  kNothing,  // for a cache
  // Modes without the setuid and setgid bits of files, times, hard links, and the extended
  // attributes of the user namespace.
  kUnprivileged,
  kAll,  // --same-owner: also owners, those bits, capabilities, ACLs and other attributes
};

bool is_restored(const Xattr& xattr, Restore restore);
// Returns the part of `archived` that a copy gets. The owner is returned unchanged.
Metadata restorable(Metadata archived, bool is_folder, Restore restore);

// The permissions that give nobody more access once the ACL is gone.
std::uint32_t plain_mode(const Metadata& metadata);

// The root, as "", and each folder with an entry below it, parents first. Empty for a single file.
// The views point into the manifest. Stops after kMaxArchiveFolders + 1 unless `is_unlimited`.
std::vector<std::string_view> parent_folders(const Manifest& manifest, bool is_unlimited = false);

// The namespaces user, security and trusted, and POSIX ACLs.
bool is_archived_xattr(std::string_view name);

// These are for manifest_codec.cc, and take a manifest whose entries are valid.
Status validate_archive(const Manifest& manifest);
Bytes encode_archive(const Archive& archive);
Result<Archive> decode_archive(ByteView bytes, const Manifest& manifest);

// The mode without the access that only its group has.
constexpr std::uint32_t with_group_as_others(std::uint32_t mode) {
  return mode & (~070U | (mode & 07U) << 3);
}

// An execute bit gives no more access, since a user who can read a file can run a copy of it.
constexpr std::uint32_t with_execute_for_readers(std::uint32_t mode) {
  return mode | (mode & 0444) >> 2;
}

}  // namespace p2p
