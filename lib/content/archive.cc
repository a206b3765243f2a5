#include "content/archive.h"

#include <algorithm>
#include <utility>

#include "content/manifest.h"
#include "content/path_rules.h"

namespace p2p {
namespace {

constexpr std::uint32_t kModeBits = 07777;
constexpr std::uint32_t kSetIdBits = 06000;
constexpr std::uint32_t kMaxNanoseconds = 999'999'999;
// chown(2) takes the next value as "leave unchanged".
constexpr std::uint32_t kMaxOwnerId = UINT32_MAX - 1;

Error bad_metadata(std::string_view path, const char* problem) {
  return malformed_error("manifest: the metadata of '", std::string(path), "' ", problem);
}

Error too_many(const char* what, std::size_t limit) {
  return limit_error("manifest: more than ", limit, " ", what);
}

Status check_metadata(const Metadata& metadata, std::string_view path, std::size_t& xattrs) {
  if (metadata.mode > kModeBits) return bad_metadata(path, "has an invalid mode");
  if (metadata.uid > kMaxOwnerId || metadata.gid > kMaxOwnerId)
    return bad_metadata(path, "has an invalid owner");
  if (metadata.mtime_nanoseconds > kMaxNanoseconds)
    return bad_metadata(path, "has an invalid time");
  const std::string* previous = nullptr;
  for (const auto& [name, value] : metadata.xattrs) {
    if (!is_archived_xattr(name) || value.size() > kMaxXattrValueBytes)
      return bad_metadata(path, "has an invalid extended attribute");
    if (previous != nullptr && name <= *previous)
      return bad_metadata(path, "has unsorted extended attributes");
    previous = &name;
  }
  xattrs += metadata.xattrs.size();
  return xattrs > kMaxXattrs ? too_many("extended attributes", kMaxXattrs) : Status();
}

bool is_valid_hard_link(const Manifest& manifest, std::size_t index, std::size_t first) {
  const Archive& archive = *manifest.archive;
  if (first >= index || archive.first_names[first] != first) return false;

  const Entry& entry = manifest.entries[index];
  const Entry& original = manifest.entries[first];
  if (!entry.is_file() || !original.is_file()) return false;
  return original.size_bytes == entry.size_bytes &&
         archive.entries[first] == archive.entries[index];
}

Status check_archived_entry(const Manifest& manifest, std::size_t index) {
  const Archive& archive = *manifest.archive;
  const Entry& entry = manifest.entries[index];
  const Metadata& metadata = archive.entries[index];
  if (entry.kind == Entry::Kind::kSymlink && (metadata.mode != 0777 || !metadata.xattrs.empty()))
    return bad_metadata(entry.path, "gives a symlink a mode or extended attributes");
  if (entry.is_file() && (entry.kind == Entry::Kind::kExecutable) != ((metadata.mode & 0100) != 0))
    return bad_metadata(entry.path, "disagrees with its entry on whether it is executable");
  const std::size_t first = archive.first_names[index];
  if (first == index || is_valid_hard_link(manifest, index, first)) return {};
  return bad_metadata(entry.path, "has an invalid hard link");
}

// With an ACL, the group bits of a mode are its mask (acl(5)). Returns the bits that give nobody
// more access once the ACL is gone. The format is that of linux/posix_acl_xattr.h.
std::uint32_t access_without(ByteView acl) {
  constexpr std::size_t kHeaderBytes = 4, kAclEntryBytes = 8;
  constexpr std::uint8_t kNamedUser = 0x02, kOwningGroup = 0x04, kNamedGroup = 0x08, kMask = 0x10;
  std::uint32_t group = 7, others = 7, mask = 7;
  bool has_names = false;
  for (std::size_t at = kHeaderBytes; at + kAclEntryBytes <= acl.size(); at += kAclEntryBytes) {
    const std::uint8_t tag = acl[at], access = acl[at + 2];
    if (tag == kNamedUser || tag == kOwningGroup) group &= access;
    if (tag == kNamedUser || tag == kNamedGroup) others &= access, has_names = true;
    if (tag == kMask) mask = access;
  }
  return 07700 | group << 3 | (has_names ? others & mask : others);
}

// Unsigned LEB128.
inline void put_number(Bytes& out, std::uint64_t value) {
  for (; value >= 0x80; value >>= 7) out.push_back(static_cast<std::uint8_t>(value | 0x80));
  out.push_back(static_cast<std::uint8_t>(value));
}

void put_metadata(Bytes& out, const Metadata& metadata) {
  put_number(out, metadata.mode);
  put_number(out, metadata.uid);
  put_number(out, metadata.gid);
  put_number(out, static_cast<std::uint64_t>(metadata.mtime_seconds));
  put_number(out, metadata.mtime_nanoseconds);
  put_number(out, metadata.xattrs.size());
  for (const Xattr& xattr : metadata.xattrs)
    for (const std::string* text : {&xattr.name, &xattr.value}) {
      put_number(out, text->size());
      out.insert(out.end(), text->begin(), text->end());
    }
}

// After a failure all reads return zero or nothing.
class ArchiveReader {
 public:
  explicit ArchiveReader(ByteView bytes) : rest_(bytes) {}

  bool has_failed() const { return has_failed_; }
  bool is_at_end() const { return rest_.empty(); }

  template <typename T>
  T number(T most) {
    std::uint64_t value = 0;
    for (unsigned shift = 0; !has_failed_ && !rest_.empty() && shift < 64; shift += 7) {
      const std::uint8_t byte = rest_.front();
      rest_ = rest_.subspan(1);
      value |= std::uint64_t{byte & 0x7fU} << shift;
      if (byte >= 0x80) continue;
      if (value <= most) return static_cast<T>(value);
      break;
    }
    has_failed_ = true;
    return 0;
  }

  Metadata metadata() {
    Metadata read;
    read.mode = number(kModeBits);
    read.uid = number(kMaxOwnerId);
    read.gid = number(kMaxOwnerId);
    read.mtime_seconds = static_cast<std::int64_t>(number<std::uint64_t>(UINT64_MAX));
    read.mtime_nanoseconds = number(kMaxNanoseconds);
    for (std::size_t left = number(kMaxXattrs - xattrs_); left > 0 && !has_failed_; --left) {
      std::string name = text(kMaxXattrNameBytes);
      has_failed_ |= !is_archived_xattr(name);
      read.xattrs.push_back({std::move(name), text(kMaxXattrValueBytes)});
      ++xattrs_;
    }
    return read;
  }

 private:
  std::string text(std::size_t most) {
    const std::size_t size = number(most);
    has_failed_ |= size > rest_.size();
    if (has_failed_) return {};
    const ByteView bytes = rest_.first(size);
    rest_ = rest_.subspan(size);
    return {bytes.begin(), bytes.end()};
  }

  ByteView rest_;
  std::size_t xattrs_ = 0;
  bool has_failed_ = false;
};

}  // namespace

bool is_restored(const Xattr& xattr, Restore restore) {
  return restore == Restore::kAll || xattr.name.starts_with("user.");
}

std::uint32_t plain_mode(const Metadata& metadata) {
  const auto acl = std::ranges::find(metadata.xattrs, "system.posix_acl_access", &Xattr::name);
  return metadata.mode &
         (acl == metadata.xattrs.end() ? kModeBits : access_without(bytes_of(acl->value)));
}

Metadata restorable(Metadata archived, bool is_folder, Restore restore) {
  // On a folder the bits grant no privilege.
  if (restore != Restore::kAll && !is_folder) archived.mode &= ~kSetIdBits;
  if (restore != Restore::kAll) archived.mode = plain_mode(archived);
  std::erase_if(archived.xattrs, [&](const Xattr& each) { return !is_restored(each, restore); });
  return archived;
}

std::vector<std::string_view> parent_folders(const Manifest& manifest, bool is_unlimited) {
  if (manifest.root == Manifest::Root::kFile) return {};
  std::vector<std::string_view> folders(1);
  std::string_view previous;
  // Entries are sorted, so those below one folder are adjacent.
  for (const Entry& entry : manifest.entries) {
    const std::string_view path = entry.path;
    const auto shared =
        static_cast<std::size_t>(std::ranges::mismatch(path, previous).in1 - path.begin());
    for (std::size_t slash = path.find('/', shared); slash != std::string_view::npos;
         slash = path.find('/', slash + 1)) {
      folders.push_back(path.substr(0, slash));
      if (folders.size() > kMaxArchiveFolders && !is_unlimited) return folders;
    }
    previous = path;
  }
  return folders;
}

bool is_archived_xattr(std::string_view name) {
  if (name.size() > kMaxXattrNameBytes || name.find('\0') != std::string_view::npos) return false;
  for (const std::string_view prefix : {"user.", "security.", "trusted."})
    if (name.starts_with(prefix)) return name.size() > prefix.size();
  return name == "system.posix_acl_access" || name == "system.posix_acl_default";
}

Status validate_archive(const Manifest& manifest) {
  const Archive& archive = *manifest.archive;
  const std::vector<std::string_view> folders = parent_folders(manifest);
  if (folders.size() > kMaxArchiveFolders) return too_many("folders", kMaxArchiveFolders);
  if (archive.entries.size() != manifest.entries.size() ||
      archive.first_names.size() != manifest.entries.size() ||
      archive.folders.size() != folders.size())
    return malformed_error("manifest: the metadata does not match the entries");
  std::size_t xattrs = 0;
  for (std::size_t i = 0; i < folders.size(); ++i)
    P2P_TRY(check_metadata(archive.folders[i], folders[i], xattrs));
  for (std::size_t i = 0; i < manifest.entries.size(); ++i) {
    P2P_TRY(check_metadata(archive.entries[i], manifest.entries[i].path, xattrs));
    P2P_TRY(check_archived_entry(manifest, i));
  }
  return {};
}

Bytes encode_archive(const Archive& archive) {
  constexpr std::size_t kUsualEntryBytes = 20;
  Bytes out;
  out.reserve((archive.folders.size() + archive.entries.size()) * kUsualEntryBytes);
  for (const Metadata& folder : archive.folders) put_metadata(out, folder);
  for (std::size_t i = 0; i < archive.entries.size(); ++i) {
    put_number(out, i - archive.first_names[i]);
    put_metadata(out, archive.entries[i]);
  }
  return out;
}

Result<Archive> decode_archive(ByteView bytes, const Manifest& manifest) {
  const std::size_t folders = parent_folders(manifest).size();
  if (folders > kMaxArchiveFolders) return too_many("folders", kMaxArchiveFolders);
  ArchiveReader reader(bytes);
  Archive archive;
  while (archive.folders.size() < folders && !reader.has_failed())
    archive.folders.push_back(reader.metadata());
  archive.entries.reserve(manifest.entries.size());
  for (std::uint32_t i = 0; i < manifest.entries.size() && !reader.has_failed(); ++i) {
    archive.first_names.push_back(i - reader.number(i));
    archive.entries.push_back(reader.metadata());
  }
  if (reader.has_failed() || !reader.is_at_end())
    return malformed_error("manifest: the metadata is malformed");
  return archive;
}

}  // namespace p2p
