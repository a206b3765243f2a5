#include "engine/cache/catalog.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "base/hex_id.h"
#include "base/limits.h"
#include "crypto/digest.h"
#include "net/log.h"
#include "os/atomic_file.h"
#include "os/disk_space.h"
#include "os/on_threads.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "storage/download/partial_folder.h"
#include "storage/reuse/shared_files.h"
#include "storage/scan/walk.h"

namespace p2p::engine {
namespace {

namespace fs = std::filesystem;

constexpr const char* kContents = "contents";
constexpr const char* kRemoved = "removed";
constexpr const char* kRecord = "holding";
constexpr const char* kManifest = "manifest";
constexpr const char* kFiles = "files";
constexpr const char* kIndex = "index";
constexpr const char* kProofs = "proofs";
constexpr const char* kData = "data";
constexpr const char* kDamaged = "damaged";
constexpr const char* kPartial = ".data.p2p-partial";          // storage/download/partial_folder.h
constexpr std::uint64_t kMaxRecordBytes = 2 * 1024 * 1024;     // has the escaped exclude patterns
constexpr std::uint64_t kMaxHashesBytes = 1024 * 1024 * 1024;  // kMaxEntries, and all chunks

// Joins strings, since each operator/ of a path copies all its components.
fs::path path_in(const fs::path& store, const ContentId& content, absl::string_view name) {
  return absl::StrCat(absl::StripSuffix(store.native(), "/"), "/", kContents, "/", content.hex(),
                      name.empty() ? "" : "/", name);
}

// A record of files is of a content: its key.
Digest key_of(const ContentId& content) { return *Digest::from_bytes(content.view()); }

// The bytes of a URL may be others after a repair.
ContentId subject_of_index(const EntryRecord& record) {
  return record.is_blob() ? record.blob()->manifest.value_or(record.content) : record.content;
}

// Copies of a content may share its files with the store (hard links): nobody is to change them by
// mistake. All may read them, so that a link is of use to others than its maker; but only the
// store's owner may read private files.
Status make_read_only(const Manifest& manifest, const fs::path& parent, const std::string& name) {
  const bool folder = manifest.root == Manifest::Root::kFolder;
  const fs::path shown = folder ? parent / name : parent;
  const Fd root(::open(shown.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW));
  if (!root) return system_error("open the folder", shown, errno);
  const std::vector<bool> is_private = private_in_store(manifest);
  return in_batches(manifest.entries.size(), [&](std::size_t first, std::size_t end) -> Status {
    for (std::size_t i = first; i < end; ++i) {
      const p2p::Entry& entry = manifest.entries[i];
      if (!entry.is_file()) continue;
      const std::string& path = folder ? entry.path : name;
      const Opened file = try_open_beneath(root.get(), path, O_RDONLY, 0);
      if (!file.fd) return open_error(shown / path, file.error_number);
      // A file with a second name is also a user's copy, and keeps the mode that the user gave it.
      if (file.status.st_nlink > 1) continue;
      if (fchmod(file.fd.get(), stored_mode(entry, is_private[i])) != 0)
        return system_error("set the mode of", shown / path, errno);
    }
    return {};
  });
}

Result<Bytes> read_manifest(const fs::path& path, const EntryRecord& record) {
  const auto id = record.is_blob() ? record.blob()->manifest : record.content;
  if (!id) return io_error(Cause::kNotFound, "this file was never fetched completely");
  P2P_ASSIGN(const std::string text, read_whole_file(path, kMaxManifestBytes));
  if (content_id_of(bytes_of(text)) != id) return malformed_error(path.string() + " is corrupt");
  return Bytes(text.begin(), text.end());
}

// It drops an inherited setgid bit, since the service's sandbox refuses any mode with that.
Status set_permissions(const fs::path& folder, mode_t permissions) {
  struct stat status {};
  if (stat(folder.c_str(), &status) != 0 ||
      ((status.st_mode & ALLPERMS) != permissions && chmod(folder.c_str(), permissions) != 0))
    return system_error("set the mode of", folder, errno);
  return {};
}

// A content's folder starts closed to other users, so the names and hashes of its files stay hidden
// too. The store's own mode decides who the others are.
Status set_folder_access(const fs::path& folder, const EntryRecord& record) {
  return set_permissions(folder, record.is_restricted() ? 0700 : 0755);
}

Status make_contents_folder(const fs::path& store) {
  P2P_TRY(make_folder(store / kContents, 0711));
  return set_permissions(store / kContents, 0711);
}

// 0 if it is missing.
std::uint64_t allocated_bytes(const std::string& path) {
  struct stat status {};
  if (lstat(path.c_str(), &status) != 0) return 0;
  return static_cast<std::uint64_t>(status.st_blocks) * S_BLKSIZE;
}

}  // namespace

Result<Catalog> Catalog::open(const fs::path& folder) {
  Catalog catalog;
  catalog.folder_ = folder;
  P2P_TRY(make_folder(folder, 0750));
  auto lock = lock_file(folder / "lock");
  if (!lock && lock.error().code == ErrorCode::kExists)
    return exists_error(Cause::kInUse, "another agent is using the store " + folder.string());
  P2P_ASSIGN(catalog.lock_, std::move(lock));
  P2P_TRY(make_contents_folder(folder));
  P2P_TRY(make_folder(folder / kRemoved, 0700));
  return catalog;
}

fs::path Catalog::folder_of(const ContentId& content) const {
  return path_in(folder_, content, {});
}

Result<std::vector<Left>> Catalog::load(bool expects_records) const {
  std::vector<Left> all;
  std::error_code failure;
  // Not by a range: its steps throw where a folder cannot be read.
  for (fs::directory_iterator each(folder_ / kContents, failure), end; !failure && each != end;
       each.increment(failure))
    if (const auto id = id_of_hex<ContentId>(each->path().filename().string())) {
      if (!expects_records && !may_exist(each->path() / kRecord)) continue;
      auto left = load_one(*id);
      if (left) all.push_back(*std::move(left));
    }
  if (failure) return system_error("list", folder_ / kContents, failure.value());
  std::sort(all.begin(), all.end(),
            [](const Left& a, const Left& b) { return a.record.content < b.record.content; });
  return all;
}

std::optional<Left> Catalog::load_one(const ContentId& id) const {
  const fs::path folder = folder_of(id);
  const auto text = read_state_file(folder / kRecord, kMaxRecordBytes);
  const bool is_absent = text && !*text;
  if (is_absent && !may_exist(folder / kData) && !may_exist(folder / kPartial)) {
    // An agent died while it began, or removed, it.
    if (const Status removed = remove(id); !removed) net::log_warn(removed.error().message);
    return std::nullopt;
  }
  auto decoded = !text       ? Result<EntryRecord>(text.error())
                 : is_absent ? malformed_error("its record is missing")
                             : decode_record(**text, id);
  // Versions up to 0.9.0 close only the folders of contents with private files.
  if (!decoded || decoded->is_restricted()) (void)set_permissions(folder, 0700);
  if (decoded) return Left{*std::move(decoded), std::nullopt};
  Left left{salvage_record(text ? text->value_or("") : "", id), decoded.error(),
            decoded.error().code != ErrorCode::kMalformed};
  EntryRecord& record = left.record;
  if (is_absent) record.pins.clear();
  const auto held = load_manifest(record);
  if (held) {
    record.name = held->manifest->name;
    record.bytes = held->manifest->layout().total_bytes;
  }
  return left;
}

Found Catalog::look(const EntryRecord& record) const {
  const ContentId& id = record.content;
  Found found;
  std::error_code failure;
  found.has_damaged = fs::exists(damaged_of(id), failure);
  if (auto held = load_manifest(record))
    found.held = *std::move(held);
  else
    found.problem = std::move(held).error();
  found.overhead_bytes = overhead_of(record, found.held.manifest.get());
  if (record.has_updated_target())
    found.partial_bytes = disk_bytes_of(path_in(folder_, id, kPartial));
  if (found.held.manifest) {
    auto files = open_files(record, found.held.manifest);
    // What is known to be complete is trusted until it is read. Else an agent may have died just
    // before it was known: it is complete where nothing has changed since.
    const bool trusted =
        files && (record.state == EntryRecord::State::kComplete || is_unchanged(id, **files));
    if (trusted) {
      found.files = *std::move(files);
      found.has_data = true;
      found.has_suspects = found.files->has_suspects();
      return found;
    }
    if (!files) found.problem = std::move(files).error();
  }
  found.has_data = may_exist(data_of(record));
  if (!found.has_data && !record.is_seeded())
    found.partial_bytes = disk_bytes_of(path_in(folder_, id, kPartial));
  return found;
}

std::uint64_t Catalog::overhead_of(const EntryRecord& record, const Manifest* manifest) const {
  const std::string place = folder_of(record.content).string() + "/";
  std::uint64_t bytes = 0;
  for (const char* const name : {"", kRecord, kManifest, kFiles, kIndex, kProofs})
    bytes += allocated_bytes(place + name);
  if (manifest == nullptr || !record.in_store()) return bytes;

  const std::string data =
      (record.is_complete() ? place + kData : partial_data_of(record.content).string()) + "/";
  for (const std::string_view folder : parent_folders(*manifest))
    bytes += allocated_bytes(data + std::string(folder));
  for (const p2p::Entry& entry : manifest->entries)
    if (!entry.is_file()) bytes += allocated_bytes(data + entry.path);
  return bytes;
}

std::uint64_t Catalog::common_bytes() const {
  std::uint64_t bytes = allocated_bytes(folder_);
  std::error_code failure;
  for (fs::directory_iterator each(folder_, failure), end; !failure && each != end;
       each.increment(failure)) {
    bytes += allocated_bytes(each->path());
    if (const fs::path name = each->path().filename(); name != kContents && name != kRemoved)
      bytes += disk_bytes_of(each->path());
  }
  return bytes;
}

// Some file systems report their largest record or transfer as the block size.
std::uint64_t Catalog::block_bytes() const {
  constexpr std::uint64_t kUsualBlockBytes = 4096;
  struct statvfs system {};
  if (statvfs(folder_.c_str(), &system) != 0) return kUsualBlockBytes;
  return std::clamp<std::uint64_t>(system.f_frsize, 1, kUsualBlockBytes);
}

Status Catalog::make_place(const ContentId& content) const {
  if (make_folder(folder_of(content), 0700)) return {};
  // Operators empty a running store to free its disk.
  P2P_TRY(make_folder(folder_, 0700));  // its group may be that of all users
  P2P_TRY(make_contents_folder(folder_));
  P2P_TRY(make_folder(folder_ / kRemoved, 0700));
  return make_folder(folder_of(content), 0700);
}

Status Catalog::save(const EntryRecord& record) const {
  P2P_TRY(make_place(record.content));
  P2P_TRY(set_folder_access(folder_of(record.content), record));
  return write_file_atomically(folder_of(record.content) / kRecord,
                               encode_record(without_cluster_key(record)));
}

fs::path Catalog::manifest_path(const ContentId& content) const {
  return path_in(folder_, content, kManifest);
}

Status Catalog::save_manifest(const ContentId& content, ByteView encoded) const {
  P2P_TRY(make_place(content));
  // Who may read the store may take contents out of it, and needs it for that.
  return write_file_atomically(manifest_path(content), text_of(encoded), {.mode = 0644});
}

Status Catalog::save_proofs(const ContentId& content, const ChunkProofs& proofs) const {
  return write_file_atomically(path_in(folder_, content, kProofs), text_of(proofs.encode()));
}

Result<Held> Catalog::load_manifest(const EntryRecord& record) const {
  const ContentId& content = record.content;
  Held held;
  P2P_SET(held.encoded_manifest, read_manifest(manifest_path(content), record));
  P2P_ASSIGN(Manifest manifest, decode_manifest(held.encoded_manifest));
  held.manifest = std::make_shared<const Manifest>(std::move(manifest));
  if (!record.is_blob()) return held;
  P2P_ASSIGN(const std::string proofs,
             read_whole_file(path_in(folder_, content, kProofs), kMaxHashesBytes));
  P2P_ASSIGN(held.proofs,
             ChunkProofs::decode(bytes_of(proofs), content, held.manifest->chunk_hashes));
  return held;
}

Result<std::unique_ptr<FileSet>> Catalog::seal(
    const EntryRecord& record, std::shared_ptr<const Manifest> manifest,
    const std::optional<std::vector<FileStamp>>& as_checked) const {
  // Without it nobody could read what is sealed here after a restart.
  if (!read_manifest(manifest_path(record.content), record))
    P2P_TRY(save_manifest(record.content, encode_manifest(*manifest)));
  if (record.in_store()) P2P_TRY(make_read_only(*manifest, folder_of(record.content), kData));
  P2P_ASSIGN(auto files,
             FileSet::open(manifest, data_of(record), read_mode(record.tree()), record.parts()));
  if (record.target() != nullptr) files->keep_no_descriptors();
  P2P_ASSIGN(std::vector<FileStamp> stamps, files->take_stamps());
  if (std::array<std::uint8_t, 1> first{}; record.target() != nullptr && record.bytes > 0)
    P2P_TRY(files->read(0, 0, first));  // the agent's user may not be allowed to
  if (as_checked && !are_same_versions(*as_checked, stamps))
    return corrupt_error(data_of(record).string() + " changed during verification");
  // The record only saves hashing, so a full disk does not keep intact data from being served.
  const Status saved =
      save_hashes(record.content, {manifest->chunk_bytes, evidence_of_own_writes(stamps),
                                   manifest->chunk_hashes, manifest->cuts});
  if (!saved && saved.error().code != ErrorCode::kDiskFull) return saved.error();
  files->expect(evidence_of_looks(stamps));
  return files;
}

bool Catalog::is_unchanged(const ContentId& content, const FileSet& files) const {
  const auto then = load_hashes(content);
  const auto now = files.take_stamps();
  return then && now &&
         std::ranges::equal(then->files, *now, [](const FileEvidence& file, const FileStamp& look) {
           return file.holds(look, FileEvidence::Purpose::kKeepOwnFile);
         });
}

std::shared_ptr<const FileIndex> Catalog::load_index(const EntryRecord& record) const {
  const auto text = read_whole_file(path_in(folder_, record.content, kIndex), kMaxHashesBytes);
  auto index =
      text ? decode_file_index(bytes_of(*text), subject_of_index(record).view()) : text.error();
  return index ? std::make_shared<const FileIndex>(*std::move(index)) : nullptr;
}

std::shared_ptr<const FileIndex> Catalog::update_index(const EntryRecord& record,
                                                       const Manifest& manifest,
                                                       FileIds ids) const {
  auto hashes = load_hashes(record.content);
  if (!hashes) return nullptr;
  // The files of a target take no space here, and only their keys count.
  FileIndex index = index_of_stored(
      manifest, record.in_store() ? std::move(hashes->files) : std::vector<FileEvidence>());
  const auto old = load_index(record);
  if (const StoredBlob* const blob = record.blob();
      blob != nullptr && blob->kind <= BlobKind::kClosed)
    ids = std::make_shared<std::vector<FileId>>(1, FileId::of_digest(blob->digest));
  for (std::size_t i = 0; i < index.size(); ++i)
    if (ids && ids->size() == index.size())
      index[i].key = (*ids)[i].key;
    else if (old && old->size() == index.size())
      index[i].key = (*old)[i].key;
  // It only saves downloads, and its checksum reveals the damage of a crash.
  if (!old || *old != index)
    (void)write_file_atomically(path_in(folder_, record.content, kIndex),
                                text_of(encode_file_index(index, subject_of_index(record).view())),
                                {.sync = false});
  return std::make_shared<const FileIndex>(std::move(index));
}

Status Catalog::save_hashes(const ContentId& content, const HashRecord& record) const {
  const Bytes bytes = encode_hash_record(record, key_of(content));
  return write_file_atomically(path_in(folder_, content, kFiles), text_of(bytes));
}

Result<HashRecord> Catalog::load_hashes(const ContentId& content) const {
  P2P_ASSIGN(const std::string text,
             read_whole_file(path_in(folder_, content, kFiles), kMaxHashesBytes));
  return decode_hash_record(bytes_of(text), key_of(content));
}

bool Catalog::distrust(const ContentId& content, const Suspects& suspects) const {
  auto hashes = load_hashes(content);
  if (hashes ? !suspects.mark_in(*hashes) : proves_loss(hashes.error())) return false;
  // A record that cannot be read or corrected now must not be believed later.
  if (!hashes || !save_hashes(content, *hashes)) unlink(path_in(folder_, content, kFiles).c_str());
  return true;
}

Result<std::unique_ptr<FileSet>> Catalog::open_files(
    const EntryRecord& record, std::shared_ptr<const Manifest> manifest) const {
  const auto files = std::ranges::count_if(manifest->entries, &p2p::Entry::is_file);
  P2P_ASSIGN(auto opened, FileSet::open(std::move(manifest), data_of(record),
                                        read_mode(record.tree()), record.parts()));
  if (record.target() != nullptr) opened->keep_no_descriptors();
  auto hashes = load_hashes(record.content);
  if (hashes && hashes->files.size() == static_cast<std::size_t>(files)) {
    opened->expect(std::move(hashes->files));
  } else {
    net::log_warn("cannot read the saved hashes of ", data_of(record).string(),
                  "; they will be recomputed as needed");
    opened->expect_anything();
  }
  return opened;
}

Status Catalog::remove(const ContentId& content) const {
  P2P_TRY(move_away(folder_of(content), content));
  return sync_parent_folder(folder_of(content));
}

Status Catalog::remove_data(const ContentId& content) const {
  P2P_TRY(remove_damaged(content));
  P2P_TRY(move_away(path_in(folder_, content, kPartial), content));
  return move_away(path_in(folder_, content, kData), content);
}

Status Catalog::move_partial(const ContentId& from, const ContentId& to) const {
  P2P_TRY(make_place(to));
  const fs::path partial = path_in(folder_, from, kPartial);
  if (rename(partial.c_str(), path_in(folder_, to, kPartial).c_str()) == 0 || errno == ENOENT)
    return {};
  return system_error("rename", partial, errno);
}

Status Catalog::reopen(const ContentId& content, const Manifest& manifest, bool is_shared) const {
  const fs::path path = folder_of(content);
  const Fd folder(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!folder) return system_error("open the folder", path, errno);
  for (const p2p::Entry& entry : manifest.entries) {
    if (!entry.is_file()) continue;
    const std::string name = entry.path.empty() ? kData : absl::StrCat(kData, "/", entry.path);
    const Opened file = try_open_beneath(folder.get(), name, O_RDONLY, 0);
    if (file.error_number == ENOENT) continue;
    if (!file.fd) return open_error(path / name, file.error_number);
    if (file.status.st_nlink > 1 && is_shared) continue;
    if (file.status.st_nlink > 1) return exists_error(name + " has a hard link");
    if (fchmod(file.fd.get(), 0644) != 0)
      return system_error("set the mode of", path / name, errno);
  }
  P2P_ASSIGN(PartialFolder partial, PartialFolder::open(folder, path, kData, path / kData));
  P2P_TRY(partial.claim(content));
  P2P_TRY(partial.clear());
  if (renameat(folder.get(), kData, partial.fd().get(), PartialFolder::kData) == 0) return {};
  return system_error("rename", path / kData, errno);
}

Status Catalog::set_aside_damaged(const ContentId& content) const {
  const fs::path data = path_in(folder_, content, kData);
  struct stat there {};
  if (lstat(data.c_str(), &there) != 0 && errno == ENOENT) return {};
  P2P_TRY(remove_damaged(content));
  if (rename(data.c_str(), damaged_of(content).c_str()) == 0) return {};
  return system_error("move aside", data, errno);
}

Status Catalog::remove_damaged(const ContentId& content) const {
  return move_away(damaged_of(content), content);
}

Status Catalog::move_away(const fs::path& path, const ContentId& content) const {
  (void)make_folder(folder_ / kRemoved, 0700);
  // To a name that nothing else there has.
  for (int number = 0;; ++number) {
    const fs::path away = folder_ / kRemoved / absl::StrCat(content.hex(), "-", number);
    // A file would replace a file.
    struct stat taken {};
    if (lstat(away.c_str(), &taken) == 0) continue;
    if (rename(path.c_str(), away.c_str()) == 0 || errno == ENOENT) return {};
    return system_error("remove", path, errno);
  }
}

Status Catalog::empty_removed(const OnFreed& on_freed) const {
  const fs::path path = folder_ / kRemoved;
  const Fd folder(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW));
  if (!folder) return system_error("open the folder", path, errno);
  return empty_folder(folder, path, on_freed);
}

fs::path Catalog::partial_data_of(const ContentId& content) const {
  return path_in(folder_, content, kPartial) / PartialFolder::kData;
}

fs::path Catalog::damaged_of(const ContentId& content) const {
  return path_in(folder_, content, kDamaged);
}

fs::path Catalog::data_of(const EntryRecord& record) const {
  if (record.target() != nullptr && record.is_complete()) return record.target()->path;
  return record.is_seeded() ? fs::path(record.source()) : path_in(folder_, record.content, kData);
}

}  // namespace p2p::engine
