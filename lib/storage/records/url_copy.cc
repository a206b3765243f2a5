#include "storage/records/url_copy.h"

#include <algorithm>
#include <atomic>
#include <mutex>

#include "absl/strings/str_cat.h"
#include "content/name_pattern.h"
#include "crypto/digest.h"
#include "crypto/keys.h"
#include "os/on_threads.h"
#include "os/state_file.h"
#include "storage/files/change_times.h"
#include "storage/files/folders.h"
#include "storage/records/seed_state.h"
#include "storage/update/surplus.h"
#include "storage/update/update.h"

namespace p2p {
namespace {

// Bounds the index, since files outside a selection are not looked for.
constexpr std::size_t kMaxEarlierFiles = 200'000;
constexpr std::size_t kMaxNamedMissing = 100;

// Each fetch leaves one entry without a stamp in the index, which is sorted. It has a random number
// for its size, and the key of the whole listing.
IndexedFile mark_of(const FileIndex& index) {
  return index.empty() || index.front().stamp ? IndexedFile() : index.front();
}

Digest key_of_all(const std::vector<FileId>& ids) {
  Hasher hasher;
  for (const FileId& id : ids) hasher.update(id.key.view());
  return hasher.finish();
}

// Whether the id has a weak checksum, or none, from a store that lists such checksums.
bool is_weak_id(const FileId& id, WeakChecksum kind) {
  if (kind == WeakChecksum::kClientMd5) return FileId::is_of_version(id.key);
  return kind == WeakChecksum::kCrc && !id.checksum.is_hash();
}

}  // namespace

FileIds without_weak_checksums(FileIds ids, WeakChecksum kind) {
  if (kind == WeakChecksum::kNone) return ids;

  const auto strong = std::make_shared<std::vector<FileId>>(*ids);
  for (FileId& id : *strong)
    if (is_weak_id(id, kind)) id.checksum = {};
  return strong;
}

std::filesystem::path UrlCopy::root_path() const {
  return objects_.manifest->root == Manifest::Root::kFolder ? target_ : target_.parent_path() / ".";
}

std::uint64_t UrlCopy::indexed_stamp(const FileStamp& stamp) const {
  return stamp_hash(stamp) ^ (weak_checksum_ != WeakChecksum::kNone ? kProvenStampBit : 0);
}

// Sorted by stamp.
FileIndex UrlCopy::load_index() const {
  const auto records = open_target_records(target_, 0);
  FileIndex index = records ? records->load_index() : FileIndex();
  std::ranges::sort(index, {}, &IndexedFile::stamp);
  return index;
}

std::string UrlCopy::path_of(const Entry& entry) const {
  return entry.path.empty() ? target_.filename().string() : entry.path;
}

std::size_t UrlCopy::number_of(const Entry& entry) const {
  const std::vector<Entry>& all = objects_.manifest->entries;
  const auto found = std::ranges::lower_bound(all, entry.path, {}, &Entry::path);
  P2P_CHECK(found != all.end());
  return static_cast<std::size_t>(found - all.begin());
}

Error missing_objects_error(const std::vector<std::string>& paths) {
  Error why = corrupt_error(paths.front(), " is listed, but not found");
  if (paths.size() > 1) absl::StrAppend(&why.message, ", like ", paths.size() - 1, " more");
  why.message += "; try again later, or to go on without what is missing, pass";
  for (std::size_t i = 0; i < std::min(paths.size(), kMaxNamedMissing); ++i)
    absl::StrAppend(&why.message, " --except ", exclude_argument(paths[i]));
  return why;
}

UrlCopy::Record UrlCopy::find_record(const FileStamp& stamp, const Digest& key) const {
  const auto find = [&](std::uint64_t hash) -> const IndexedFile* {
    const auto found =
        std::ranges::lower_bound(earlier_, std::optional(hash), {}, &IndexedFile::stamp);
    return found != earlier_.end() && found->stamp == hash ? &*found : nullptr;
  };

  if (const IndexedFile* const proven = find(indexed_stamp(stamp)))
    return proven->key == key ? Record::kSame : Record::kOther;
  if (const IndexedFile* const unproven = find(stamp_hash(stamp)))
    return unproven->key == key ? Record::kUnprovenSame : Record::kUnprovenOther;
  return Record::kNone;
}

bool UrlCopy::is_up_to_date(const Fd& root, std::size_t entry, const FileId& id,
                            const std::stop_token& stop) const {
  const Record record = records_[entry];
  const bool is_proven = record == Record::kSame || record == Record::kOther;
  if (is_proven && !placement_.rehashes) return record == Record::kSame;

  const Opened file =
      try_open_beneath(root.get(), path_of(objects_.manifest->entries[entry]), O_RDONLY, 0);
  if (!is_weak_id(id, weak_checksum_)) return has_checksum(file, id, stop);
  return !placement_.rehashes && is_weakly_confirmed(file, id, record, stop);
}

// A weak checksum counts only if the file's mtime is not older than the object. An outdated file
// can still pass, as after `cp` without -p, so `verify` and --rehash do not rely on this.
bool UrlCopy::is_weakly_confirmed(const Opened& file, const FileId& id, Record record,
                                  const std::stop_token& stop) const {
  const bool may_be_older = id.modified == 0 || file.status.st_mtime < id.modified;
  if (!file.fd || may_be_older || record == Record::kUnprovenOther) return false;

  const bool is_recorded = record == Record::kUnprovenSame;
  if (weak_checksum_ == WeakChecksum::kCrc && !is_recorded) return false;
  // 0.4.0 has recorded a blob without a Content-MD5 only after downloading it.
  if (id.checksum == Checksum()) return weak_checksum_ == WeakChecksum::kClientMd5 && is_recorded;

  return checksum_of(file, {id.checksum.kind, stamp_of(file.status).size_bytes}, stop) ==
         id.checksum.value;
}

Result<Bitfield> UrlCopy::compare(const ObjectList& objects, const std::stop_token& stop) {
  objects_ = objects;
  objects_.ids = without_weak_checksums(objects.ids, weak_checksum_);
  const std::vector<Entry>& entries = objects.manifest->entries;
  P2P_TRY(check_unambiguous(output_, *objects.manifest, placement_));
  target_ = intended_place(output_, *objects.manifest);
  found_.assign(entries.size(), {});
  records_.assign(entries.size(), Record::kNone);
  Bitfield held(static_cast<ChunkIndex>(entries.size()));
  const Fd root = open_folder(root_path());
  suspects_ = load_user_suspects();
  FileIndex index = load_index();
  mark_ = mark_of(index);
  if (placement_.deletes && !deletable_ && objects.manifest->root == Manifest::Root::kFolder) {
    P2P_ASSIGN(
        Surplus existing,
        root ? find_surplus({Manifest::Root::kFolder}, {patterns_}, root, target_) : Surplus());
    std::ranges::sort(deletable_.emplace(std::move(existing.all)));
  }
  if (!placement_.updates) return held;
  earlier_ = std::move(index);
  std::erase(earlier_, mark_);
  if (!root) earlier_.clear();
  seen_.assign(entries.size(), 0);
  if (!root) return held;

  const LowerLayers lower = LowerLayers::at(target_);
  std::atomic<std::size_t> next = 0;
  std::once_flag failed;
  Status failure;
  on_threads(0, entries.size(), [&] {
    Looker looker(root.get(), root_path());
    for (std::size_t i = next++; i < entries.size() && !stop.stop_requested(); i = next++) {
      const FileId& id = (*objects.ids)[i];
      const Result<FileStatus> status = looker.look(path_of(entries[i]));
      if (!status) return std::call_once(failed, [&] { failure = status.error(); });
      if (!*status || !S_ISREG((*status)->st_mode)) continue;
      const FileStamp stamp = stamp_of(**status);
      seen_[i] = indexed_stamp(stamp);
      if (stamp.size_bytes != entries[i].size_bytes || id.key == Digest()) continue;
      if (!lower.may_contain(stamp)) records_[i] = find_record(stamp, id.key);
      if (stamp.size_bytes > 0 && is_up_to_date(root, i, id, stop)) found_[i] = stamp;
    }
  });
  if (stop.stop_requested()) return interrupted_error("interrupted");
  P2P_TRY(failure);

  std::ranges::sort(seen_);
  std::erase_if(earlier_, [&](const IndexedFile& file) {
    return file.stamp && std::ranges::binary_search(seen_, *file.stamp);
  });
  const bool forgets = placement_.rehashes || (placement_.deletes && patterns_.empty());
  earlier_.resize(forgets ? 0 : std::min(earlier_.size(), kMaxEarlierFiles));
  for (ChunkIndex i = 0; i < held.size(); ++i)
    if (found_[i]) held.set(i);
  return held;
}

std::size_t UrlCopy::deleted() const {
  const auto is_gone = [&](const std::string& path) { return !may_exist(target_ / path); };
  return deletable_ ? std::ranges::count_if(*deletable_, is_gone) : 0;
}

Status UrlCopy::check_not_overtaken(bool overwrites) const {
  if (!objects_.manifest) return {};
  const FileIndex index = load_index();
  const IndexedFile mark = mark_of(index);
  if (mark == mark_ || mark == IndexedFile() || mark.key == key_of_all(*objects_.ids)) return {};
  const Error overtaken{ErrorCode::kExists,
                        "another fetch has updated " + target_.string() +
                            " meanwhile, perhaps to a newer version; run the same command again"};
  if (overwrites || (placement_.deletes && patterns_.empty())) return overtaken;
  // Other updates may share the folder with another source, so only their own files count.
  const Fd root = open_folder(root_path());
  if (!root || !placement_.updates) return {};
  Looker looker(root.get(), root_path());
  for (std::size_t i = 0; i < found_.size(); ++i) {
    P2P_ASSIGN(const FileStatus status, looker.look(path_of(objects_.manifest->entries[i])));
    if (!status) continue;
    const std::uint64_t stamp = indexed_stamp(stamp_of(*status));
    const auto placed =
        std::ranges::lower_bound(index, std::optional(stamp), {}, &IndexedFile::stamp);
    if (placed != index.end() && placed->stamp == stamp && placed->key != (*objects_.ids)[i].key &&
        !std::ranges::binary_search(seen_, stamp))
      return overtaken;
  }
  return {};
}

FileIds UrlCopy::ids_in(const Manifest& fetched) const {
  if (!objects_.manifest) return nullptr;
  const auto ids = std::make_shared<std::vector<FileId>>();
  for (const Entry& entry : fetched.entries) ids->push_back((*objects_.ids)[number_of(entry)]);
  return ids;
}

Part UrlCopy::missing_in(const Manifest& fetched) const {
  Part part = empty_part(fetched);
  for (std::size_t i = 0; i < fetched.entries.size(); ++i)
    if (!objects_.manifest || !found_[number_of(fetched.entries[i])]) part.choose(fetched, i);
  return part;
}

bool UrlCopy::has_other_version(const Entry& fetched) const {
  const Record record = objects_.manifest ? records_[number_of(fetched)] : Record::kNone;
  return record == Record::kOther || record == Record::kUnprovenOther;
}

Status UrlCopy::record(const Manifest& fetched, const std::vector<FileEvidence>& verified,
                       const std::vector<FileStamp>& now) const {
  if (!objects_.manifest) return {};
  FileIndex index = earlier_;
  index.push_back(
      {std::nullopt, get_u64(Secret::random().view().data()), key_of_all(*objects_.ids)});
  const auto add = [&](std::size_t entry, const FileStamp& stamp) {
    if (const Digest& key = (*objects_.ids)[entry].key; key != Digest())
      index.push_back({indexed_stamp(stamp), stamp.size_bytes, key});
  };
  Status outcome;
  const Fd root = open_folder(root_path());
  Looker looker(root.get(), root_path());
  for (std::size_t i = 0; i < found_.size(); ++i) {
    if (!found_[i]) continue;
    const Entry& entry = objects_.manifest->entries[i];
    P2P_ASSIGN(const FileStatus status, looker.look(path_of(entry)));
    if (!status || !stamp_of(*status).is_same_version(*found_[i]))
      outcome = changed_during_update(entry.path.empty() ? target_ : target_ / entry.path);
    add(i, *found_[i]);
  }
  std::size_t file = 0;
  for (const Entry& entry : fetched.entries) {
    if (!entry.is_file()) continue;
    if (now[file].size_bytes > 0 &&
        verified[file].holds(now[file], FileEvidence::Purpose::kKeepOwnFile))
      add(number_of(entry), now[file]);
    ++file;
  }
  Suspects(suspects_).merge(load_user_suspects()).erase_from(index);
  if (const auto records = open_target_records(target_, 0)) records->save_index(index);
  return outcome;
}

}  // namespace p2p
