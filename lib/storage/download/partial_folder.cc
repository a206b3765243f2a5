#include "storage/download/partial_folder.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <thread>

#include "absl/strings/str_cat.h"
#include "base/limits.h"
#include "content/path_rules.h"
#include "crypto/digest.h"
#include "os/private_file.h"
#include "storage/files/folders.h"
#include "storage/files/placeholders.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

constexpr const char* kLock = "lock";
constexpr const char* kReplacing = "replacing";
constexpr const char* kEdition = "edition";
constexpr const char* kProbe = "probe";
constexpr const char* kFilling = "filling";
constexpr std::string_view kSuffix = ".p2p-partial";
constexpr const char* kUnsynced = "data.new";  // released versions remove it at the end, too
constexpr std::size_t kMaxJournalBytes = kMaxChunks / 8 + 1024;
constexpr std::size_t kMaxNoteBytes = 1024;

// How often the folder may be removed by another process just as we open it.
constexpr int kAttempts = 100;
constexpr auto kRemovalPause = std::chrono::milliseconds(3);

bool names(int folder, const char* name, const Fd& fd) {
  struct stat named {
  }, opened{};
  return fstatat(folder, name, &named, AT_SYMLINK_NOFOLLOW) == 0 && fstat(fd.get(), &opened) == 0 &&
         named.st_ino == opened.st_ino && named.st_dev == opened.st_dev;
}

}  // namespace

bool PartialFolder::is_name_of_one(std::string_view name) {
  return name.size() > 1 + kSuffix.size() && name.front() == '.' && name.ends_with(kSuffix);
}

// ".NAME.p2p-partial", shortened where NAME is too long for it.
std::string PartialFolder::name_for(const std::string& target_name) {
  if (1 + target_name.size() + kSuffix.size() <= kMaxComponentBytes)
    return absl::StrCat(".", target_name, std::string(kSuffix));
  return absl::StrCat(".", chunk_digest(bytes_of(target_name)).hex(), std::string(kSuffix));
}

bool PartialFolder::is_variant_of(std::string_view name, std::string_view partial) {
  return is_name_of_one(name) && name.starts_with(partial.substr(0, partial.rfind('.') + 1));
}

std::string PartialFolder::target_name_of(const std::string& path) {
  const std::size_t name = path.rfind('/') + 1;  // 0 where there is no slash
  return path.substr(0, name) + path.substr(name + 1, path.size() - name - 1 - kSuffix.size());
}

Result<PartialFolder> PartialFolder::open(const Fd& parent, const fs::path& parent_path,
                                          const std::string& target_name, const fs::path& target) {
  const std::string usual = name_for(target_name), own = name_for(with_user(target_name));
  const bool has_own = faccessat(parent.get(), own.c_str(), F_OK, 0) == 0;
  auto partial = open_named(parent, parent_path, has_own ? own : usual, target);

  if (!partial && partial.error().cause == Cause::kPermissionDenied) {
    const FileStatus there = stat_at(parent.get(), usual, {}).value_or({});
    if (!there || there->st_uid == geteuid()) return partial;
    partial = open_named(parent, parent_path, own, target);
    if (partial) partial->bypassed_ = parent_path / usual;
  }

  if (!partial || partial->exclude_other_users(usual)) return partial;
  if (partial->is_new_) (void)partial->remove();
  return exists_error(Cause::kInUse, target.string(), " is being fetched by another user");
}

void PartialFolder::remove_abandoned_beside(const fs::path& target) {
  const fs::path folder = target.parent_path() / ".";
  const Fd parent = open_folder(folder);
  for (const std::string& name :
       {name_for(target.filename()), name_for(with_user(target.filename()))}) {
    const FileStatus there = stat_at(parent.get(), name, {}).value_or({});
    if (!there || !S_ISDIR(there->st_mode) || there->st_uid != geteuid()) continue;
    // Without locks, nothing tells whether another host is writing there.
    if (auto partial = open_named(parent, folder, name, target); partial && partial->is_exclusive())
      (void)partial->remove();
  }
}

std::string PartialFolder::with_user(const std::string& target_name) {
  return absl::StrCat(target_name, ".uid-", geteuid());
}

// Users cannot open each other's lock files, so they also lock a byte of a parent that they share.
// A folder takes only read locks, but shows those of others.
bool PartialFolder::exclude_other_users(const std::string& usual_name) {
  struct stat status {};
  if (fstat(parent_, &status) != 0 || (status.st_mode & (S_IWGRP | S_IWOTH)) == 0) return true;

  lock_of_users_ = Fd(openat(parent_, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  const auto byte =
      static_cast<off_t>(get_u64(chunk_digest(bytes_of(usual_name)).bytes.data()) >> 2);
  struct flock range = {.l_type = F_RDLCK, .l_whence = SEEK_SET, .l_start = byte, .l_len = 1};
  if (fcntl(lock_of_users_.get(), F_OFD_SETLK, &range) != 0) return true;
  range.l_type = F_WRLCK;
  return fcntl(lock_of_users_.get(), F_OFD_GETLK, &range) != 0 || range.l_type == F_UNLCK;
}

Result<PartialFolder> PartialFolder::open_named(const Fd& parent, const fs::path& parent_path,
                                                const std::string& name, const fs::path& target) {
  for (int attempt = 0; attempt < kAttempts; ++attempt) {
    PartialFolder partial;
    partial.parent_ = parent.get();
    partial.name_ = name;
    partial.path_ = parent_path / partial.name_;
    // Ours alone, so that nobody can change what is checked before it is in place.
    partial.is_new_ = mkdirat(parent.get(), partial.name_.c_str(), 0700) == 0;
    if (!partial.is_new_ && errno != EEXIST)
      return system_error("create the folder", partial.path_, errno);
    Opened opened = try_open_beneath(parent.get(), partial.name_, O_RDONLY | O_DIRECTORY, 0);
    if (opened.error_number == ENOENT) continue;
    if (!opened.fd) return open_error(partial.path_, opened.error_number);
    partial.folder_ = std::move(opened.fd);
    if (!partial.is_new_) P2P_TRY(partial.refuse_foreign());
    // Without a lock: the folder is being removed.
    P2P_TRY(partial.lock(target));
    if (!partial.lock_ || !partial.is_named_still()) continue;
    if (partial.is_new_) P2P_TRY(sync_fd(parent.get(), parent_path));
    return partial;
  }
  return exists_error(Cause::kInUse, target.string(),
                      " is repeatedly being locked by other fetches");
}

Status PartialFolder::lock(const fs::path& target) {
  Opened opened = try_open_beneath(folder_.get(), kLock, O_RDWR | O_CREAT, 0600);
  if (opened.error_number == ENOENT) return {};
  if (!opened.fd) return open_error(path_ / kLock, opened.error_number);
  if (const int failure = try_lock(opened.fd, lock_stand_in_))
    return failure == EWOULDBLOCK
               ? Error{ErrorCode::kExists, target.string() + " is being fetched by another process",
                       Cause::kInUse}
               : system_error("lock", path_ / kLock, failure);
  lock_ = std::move(opened.fd);
  return {};
}

// In a folder that all may write to (/tmp), somebody else can have made the partial folder, and
// would then be free to change the data between our check and the end.
Status PartialFolder::refuse_foreign() const {
  struct stat status {};
  if (fstat(folder_.get(), &status) != 0) return system_error("stat", path_, errno);
  if (status.st_uid == geteuid()) return {};
  // Some network file systems give root's files to another user: ours are then that user's too.
  struct stat probe {};
  const Fd file(openat(folder_.get(), kProbe, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  const bool same = file && fstat(file.get(), &probe) == 0 && probe.st_uid == status.st_uid;
  if (file) unlinkat(folder_.get(), kProbe, 0);
  if (same) return {};
  return io_error(Cause::kPermissionDenied, path_.string(),
                  " belongs to another user, who could change what is fetched into it; "
                  "remove it or choose another location");
}

// Between our open and our lock its holder may have finished and removed the folder, or the lock.
bool PartialFolder::is_named_still() const {
  return names(parent_, name_.c_str(), folder_) && names(folder_.get(), kLock, lock_);
}

Result<bool> PartialFolder::is_of(const ContentId& content) const {
  P2P_ASSIGN(const auto owner, read_small_file(folder_, kOwner, kMaxNoteBytes, path_));
  return owner && text_of(*owner) == content.hex();
}

// The data of a crashed commit is the old target, or a second name of the new one.
Result<bool> PartialFolder::is_used_up(bool keeps_links) const {
  P2P_ASSIGN(const auto note, read_small_file(folder_, kReplacing, kMaxNoteBytes, path_));
  P2P_ASSIGN(const FileStatus data, stat_at(folder_.get(), kData, path_));
  if (!data) return false;
  if (S_ISREG(data->st_mode) && data->st_nlink > 1 && !keeps_links) return true;
  return note && text_of(*note) != std::to_string(data->st_ino);
}

Status PartialFolder::claim(const ContentId& content, bool keeps_links) {
  P2P_ASSIGN(const bool ours, is_of(content));
  P2P_ASSIGN(const bool used_up, is_used_up(keeps_links));
  // The journal first, so that it never speaks of what is gone; the owner last.
  if (!ours || used_up) P2P_TRY(used_up ? clear() : set_aside());
  for (const char* name : {kReplacing, kFilling})
    P2P_TRY(remove_tree_at(folder_.get(), name, path_));
  if (ours) return {};
  P2P_TRY(remove_tree_at(folder_.get(), kOwner, path_));
  return replace_small_file(folder_, kOwner, bytes_of(content.hex()), path_);
}

Status PartialFolder::claim_edition(std::uint64_t edition) {
  P2P_ASSIGN(const auto noted, read_small_file(folder_, kEdition, kMaxNoteBytes, path_));
  const std::string text = std::to_string(edition);
  if (noted && text_of(*noted) == text) return {};
  if (noted) P2P_TRY(set_aside());
  return replace_small_file(folder_, kEdition, bytes_of(text), path_);
}

Status PartialFolder::set_aside() const {
  const int folder = folder_.get();
  const std::string made = absl::StrCat(kEarlier, ".new");
  const auto has = [&](const std::string& name) {
    return faccessat(folder, name.c_str(), F_OK, 0) == 0;
  };
  // If earlier objects are still there, the present download has ended before it got any data.
  if (!has(kData) || has(absl::StrCat(kEarlier, "/", kObjects)) || may_be_unsynced())
    return clear();
  P2P_TRY(remove_entry(kEarlier));
  P2P_TRY(remove_tree_at(folder, made, path_));
  P2P_ASSIGN(const auto owner, read_small_file(folder_, kOwner, kMaxNoteBytes, path_));
  mkdirat(folder, made.c_str(), 0700);
  if (const Opened aside = try_open_beneath(folder, made, O_RDONLY | O_DIRECTORY, 0);
      aside.fd && owner && replace_small_file(aside.fd, kOwner, *owner, path_)) {
    for (const char* name : {kJournal, kObjects, kData})
      renameat(folder, name, aside.fd.get(), name);
    renameat(folder, made.c_str(), folder, kEarlier);
    P2P_TRY(sync_fd(folder, path_));  // the journal must not return beside other data
  }
  return clear();
}

Bytes PartialFolder::read_journal() const {
  auto bytes = read_small_file(folder_, kJournal, kMaxJournalBytes, path_);
  return bytes && *bytes ? std::move(**bytes) : Bytes();
}

Status PartialFolder::write_journal(ByteView bytes) const {
  return replace_small_file(folder_, kJournal, bytes, path_);
}

Status PartialFolder::remove_journal() const {
  struct stat status {};
  if (fstatat(folder_.get(), kJournal, &status, AT_SYMLINK_NOFOLLOW) != 0 && errno == ENOENT)
    return {};
  P2P_TRY(remove_tree_at(folder_.get(), kJournal, path_));
  return sync_fd(folder_.get(), path_);
}

Status PartialFolder::remove_entry(const std::string& name) const {
  Status removed = remove_tree_at(folder_.get(), name, path_);
  if (!removed && remove_placeholder_tree(folder_.get(), name, parent_)) return {};
  return removed;
}

Status PartialFolder::clear() const {
  P2P_TRY(remove_journal());
  for (const char* name : {kObjects, kData, kUnsynced}) P2P_TRY(remove_entry(name));
  return {};
}

// Not synced itself: what the kernel shows wrongly is forgotten with this note.
Status PartialFolder::note_unsynced() const {
  const Fd note(
      openat(folder_.get(), kUnsynced, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600));
  return note ? Status() : Status(system_error("create", path_ / kUnsynced, errno));
}

bool PartialFolder::may_be_unsynced() const {
  const Result<FileStatus> note = stat_at(folder_.get(), kUnsynced, path_);
  return !note || note->has_value();
}

Status PartialFolder::note_replacing() const {
  struct stat data {};
  if (fstatat(folder_.get(), kData, &data, AT_SYMLINK_NOFOLLOW) != 0)
    return system_error("stat", data_path(), errno);
  return replace_small_file(folder_, kReplacing, bytes_of(std::to_string(data.st_ino)), path_);
}

Status PartialFolder::note_filling(bool is_filling) const {
  if (is_filling) return replace_small_file(folder_, kFilling, {}, path_);
  P2P_TRY(remove_tree_at(folder_.get(), kFilling, path_));
  return sync_fd(folder_.get(), path_);
}

Result<bool> PartialFolder::was_filling(const ContentId& content) const {
  P2P_ASSIGN(const FileStatus note, stat_at(folder_.get(), kFilling, path_));
  return note ? is_of(content) : false;
}

Result<bool> PartialFolder::tells_names_apart() const {
  // Names that differ in case, and in Unicode normalisation (an e with an accent, in one and in two
  // characters).
  constexpr const char* kTwins[][2] = {{"probe", "PROBE"}, {"probe-\u00e9", "probe-e\u0301"}};
  bool apart = true;
  for (const auto& [name, twin] : kTwins) {
    const Fd file(openat(folder_.get(), name, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600));
    if (!file) return system_error("create a file in", path_, errno);
    const Result<FileStatus> other = stat_at(folder_.get(), twin, path_);
    unlinkat(folder_.get(), name, 0);
    P2P_TRY(other);
    apart = apart && !other->has_value();
  }
  return apart;
}

Status PartialFolder::remove() {
  // The names that may be there, and nothing else: whoever waits for the lock makes it anew once it
  // is gone, and the folder is then theirs.
  // The data before the note on which it is: it may be an old target, half removed by a crash.
  for (const std::string name :
       {kData, kOld, kEarlier, kObjects, kJournal, kReplacing, kFilling, kProbe, kEdition, kOwner})
    for (const char* suffix : {"", ".new"}) P2P_TRY(remove_entry(name + suffix));
  empty_trash(parent_);
  lock_of_users_ = Fd();
  P2P_TRY(remove_tree_at(folder_.get(), kLock, path_));
  // FUSE and NFS keep a removed file under a hidden name, until shortly after it is closed.
  lock_ = Fd();
  for (int attempt = 0; attempt < kAttempts; ++attempt) {
    if (unlinkat(parent_, name_.c_str(), AT_REMOVEDIR) == 0 || errno == ENOENT) break;
    if (errno != ENOTEMPTY && errno != EEXIST) return system_error("remove", path_, errno);
    if (faccessat(folder_.get(), kLock, F_OK, 0) == 0) break;
    std::this_thread::sleep_for(kRemovalPause);
  }
  return {};
}

}  // namespace p2p
