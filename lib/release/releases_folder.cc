#include "release/releases_folder.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <map>
#include <string>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "base/hex_id.h"
#include "base/shell_word.h"
#include "crypto/keys.h"
#include "net/log.h"
#include "os/atomic_file.h"
#include "os/mounts.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "storage/download/part_record.h"
#include "storage/files/file_evidence.h"

namespace p2p::release {
namespace {

namespace fs = std::filesystem;

constexpr const char* kCurrent = "current";
constexpr const char* kNextCurrent = ".current.next";
constexpr const char* kHistory = "history";
constexpr const char* kCommandPending = ".then-pending";
constexpr const char* kRollbackPending = ".then-rollback";
// If a crash has left two of them, the first counts.
constexpr std::pair<ReleasesFolder::Before, const char*> kBeforeMarkers[] = {
    {ReleasesFolder::Before::kStarted, "before-started"},
    {ReleasesFolder::Before::kPending, "before-pending"},
    {ReleasesFolder::Before::kDone, "before-done"}};
constexpr const char* kLock = ".lock";
// Subject to the umask: several users of one group may deploy to a folder.
constexpr mode_t kFileMode = 0666;
// The history is written, synced and renamed within this time.
constexpr std::int64_t kSlowSyncNs = 60'000'000'000;

Status touch(const fs::path& path) {
  if (Fd(::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, kFileMode))) return {};
  return system_error("create", path, errno);
}

Status remove_file(const fs::path& path) {
  if (unlink(path.c_str()) == 0 || errno == ENOENT) return {};
  return system_error("remove", path, errno);
}

Status point_at(const fs::path& link, const ContentId& id) {
  const fs::path target = "releases/" + id.hex();
  if (std::error_code ignored; fs::read_symlink(link, ignored) == target) return {};
  P2P_TRY(remove_file(link));
  if (symlink(target.c_str(), link.c_str()) != 0) return system_error("create", link, errno);
  return {};
}

// The entries named ID, ID.* or .ID.*.
using Entries = std::map<ContentId, std::vector<fs::path>>;
Result<Entries> list_entries(const fs::path& releases) {
  Entries entries;
  std::error_code failure;
  for (fs::directory_iterator entry(releases, failure), end; !failure && entry != end;
       entry.increment(failure)) {
    std::string name = entry->path().filename();
    if (name.starts_with('.')) name.erase(0, 1);
    if (const auto id = id_of_hex<ContentId>(name.substr(0, name.find('.'))))
      entries[*id].push_back(entry->path());
  }
  if (failure) return system_error("list", releases, failure.value());
  return entries;
}

Status check_no_mount(const fs::path& entry) {
  std::error_code ignored;
  std::optional<fs::path> mount;
  if (is_mount_point(AT_FDCWD, entry))
    mount = entry;
  else if (fs::is_directory(fs::symlink_status(entry, ignored)))
    mount = find_mount_beneath(entry);
  if (!mount) return {};
  return exists_error((entry / *mount).string() + " is a mount point; unmount it");
}

// Only a successful deployment deletes the releases that have left the history.
std::string advice_on_other_releases(const ReleasesFolder& folder) {
  std::multimap<fs::file_time_type, ContentId> by_age;
  std::error_code ignored;
  for (const ContentId& id : folder.obsolete().value_or({}))
    if (folder.has(id)) by_age.emplace(fs::last_write_time(folder.manifest_of(id), ignored), id);
  if (by_age.empty()) return "";

  std::string advice = ". These releases are still there, oldest first, and may include bad ones:";
  for (const auto& [time, id] : by_age) absl::StrAppend(&advice, " ", id.hex());
  return absl::StrCat(advice, ". To switch to one, run `p2p deploy ",
                      shell_word(folder.path().string()), " release ID`");
}

}  // namespace

bool ReleasesFolder::exists() const { return may_exist(releases()); }

bool ReleasesFolder::has(const ContentId& id) const {
  const Result<bool> is_part = path_exists(releases() / PartRecord::name_for(id.hex()));
  return may_exist(path_of(id)) && !(is_part && *is_part);
}

bool ReleasesFolder::can_verify(const ContentId& id) const {
  return has(id) || (may_exist(path_of(id)) && may_exist(stamps_of(id)));
}

std::optional<ContentId> ReleasesFolder::current() const {
  std::error_code ignored;
  const fs::path target = fs::read_symlink(path_ / kCurrent, ignored);
  if (target.parent_path() != "releases") return std::nullopt;
  return id_of_hex<ContentId>(target.filename().string());
}

Result<std::vector<ContentId>> ReleasesFolder::previous() const {
  std::vector<ContentId> ids;
  P2P_ASSIGN(const auto text, read_state_file(path_ / kHistory, kMaxHistoryBytes));
  if (!text) return ids;
  P2P_TRY(path_exists(path_ / kCurrent));  // or the current release could count as obsolete
  const auto end = current();
  for (const absl::string_view line : absl::StrSplit(*text, '\n')) {
    const auto id = id_of_hex<ContentId>(std::string(absl::StripAsciiWhitespace(line)));
    if (id && id == end) break;
    if (id && has(*id)) ids.push_back(*id);
  }
  return ids;
}

Result<std::vector<ContentId>> ReleasesFolder::kept() const {
  P2P_ASSIGN(std::vector<ContentId> ids, previous());
  if (const auto id = current(); id && has(*id)) ids.push_back(*id);
  return ids;
}

bool ReleasesFolder::is_command_pending() const { return may_exist(path_ / kCommandPending); }

bool ReleasesFolder::is_rollback_pending() const {
  return is_command_pending() && may_exist(path_ / kRollbackPending);
}

std::optional<std::int64_t> ReleasesFolder::switch_time_ns() const {
  struct stat status {};
  if (stat((path_ / kHistory).c_str(), &status) != 0) return std::nullopt;
  const FileStamp history = stamp_of(status);
  if (history.mtime_ns < history.ctime_ns - kSlowSyncNs) return std::nullopt;
  return history.mtime_ns;
}

fs::path ReleasesFolder::served_path(const ContentId& id) const {
  return may_exist(published_copy(id)) ? published_copy(id) : path_of(id);
}

Fd ReleasesFolder::open_originals(const ContentId& id) const {
  return Fd(::open(originals(id).c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
}

Result<ReleasesFolder::Before> ReleasesFolder::before(const ContentId& id) const {
  for (const auto& [state, marker] : kBeforeMarkers) {
    P2P_ASSIGN(const bool is_marked, path_exists(beside(id, marker)));
    if (is_marked) return state;
  }
  return Before::kUnused;
}

Status ReleasesFolder::set_before(const ContentId& id, Before state) {
  for (const auto& [each, marker] : kBeforeMarkers)
    if (each == state) P2P_TRY(touch(beside(id, marker)));
  for (const auto& [each, marker] : kBeforeMarkers)
    if (each != state) P2P_TRY(remove_file(beside(id, marker)));
  return state == Before::kUnused ? Status() : sync_parent_folder(path_of(id));
}

Result<Fd> ReleasesFolder::lock() {
  std::error_code failure;
  fs::create_directories(releases(), failure);
  if (failure) return system_error("create", releases(), failure.value());
  P2P_TRY(touch(path_ / kLock));
  Result<Fd> held = lock_file(path_ / kLock);
  if (!held && held.error().code == ErrorCode::kExists)
    return exists_error(Cause::kInUse, "another release is in progress in " + path_.string());
  if (may_exist(path_ / kCurrent) && !fs::is_symlink(path_ / kCurrent, failure))
    return exists_error((path_ / kCurrent).string() + " exists and is not a symlink; move it away");
  return held;
}

Status ReleasesFolder::switch_to(const ContentId& id, std::size_t keep, bool has_command,
                                 const std::vector<ContentId>& retain) {
  P2P_CHECK(keep > 0);
  P2P_ASSIGN(std::vector<ContentId> history, kept());
  std::erase(history, id);
  for (auto old = history.begin(); old != history.end() && history.size() >= keep;)
    old = std::ranges::count(retain, *old) > 0 ? old + 1 : history.erase(old);
  history.push_back(id);

  std::error_code ignored;
  if (const fs::path other = fs::read_symlink(path_ / kCurrent, ignored);
      !other.empty() && !current())
    net::log_warn("p2p has not installed ", other.string(),
                  ", and neither deletes it nor rolls back to it; to return to it, point ",
                  (path_ / kCurrent).string(), " there");
  return commit(history, has_command, false);
}

Status ReleasesFolder::roll_back(bool has_command) {
  P2P_ASSIGN(const std::vector<ContentId> history, previous());
  if (history.empty())
    return io_error(Cause::kNotFound, "no previous release to roll back to in " +
                                          releases().string() + advice_on_other_releases(*this));
  return commit(history, has_command, true);
}

// A full disk may have no inode for a marker.
Status ReleasesFolder::mark(const char* name) {
  const Status marked = touch(path_ / name);
  return marked || link((path_ / kLock).c_str(), (path_ / name).c_str()) == 0 ? Status() : marked;
}

Status ReleasesFolder::commit(const std::vector<ContentId>& history, bool has_command,
                              bool is_rollback) {
  std::string text;
  for (const ContentId& id : history) absl::StrAppend(&text, id.hex(), "\n");
  const Status saved =
      write_file_atomically(path_ / kHistory, text, {.mode = 0644, .single_writer = true});
  if (!saved) {
    // The old history suffices for a rollback, which makes the later releases obsolete.
    P2P_ASSIGN(const std::vector<ContentId> earlier, previous());
    if (saved.error().code != ErrorCode::kDiskFull ||
        std::ranges::count(earlier, history.back()) == 0)
      return saved;
    net::log_warn("the disk is full, so the releases after this one will not be kept");
  }
  if (has_command) P2P_TRY(mark(kCommandPending));
  P2P_TRY(has_command && is_rollback ? mark(kRollbackPending)
                                     : remove_file(path_ / kRollbackPending));
  const fs::path next = path_ / kNextCurrent;
  P2P_TRY(point_at(next, history.back()));
  // The release, the marker and the new link must reach the disk before the switch does.
  P2P_TRY(sync_parent_folder(path_of(history.back())));
  P2P_TRY(sync_parent_folder(next));
  if (std::rename(next.c_str(), (path_ / kCurrent).c_str()) != 0)
    return system_error("replace", path_ / kCurrent, errno);
  if (before(history.back()).value_or(Before::kDone) != Before::kDone)
    (void)set_before(history.back(), Before::kUnused);
  if (history.size() > 1) (void)point_at(next, history.end()[-2]);
  return sync_parent_folder(next);
}

Status ReleasesFolder::mark_command_pending() {
  P2P_TRY(mark(kCommandPending));
  return sync_parent_folder(path_ / kCommandPending);
}

Status ReleasesFolder::mark_command_done() {
  P2P_TRY(remove_file(path_ / kCommandPending));
  return remove_file(path_ / kRollbackPending);
}

Result<std::set<ContentId>> ReleasesFolder::obsolete() const {
  P2P_ASSIGN(const Entries entries, list_entries(releases()));
  P2P_ASSIGN(const std::vector<ContentId> history, previous());
  std::set<ContentId> ids;
  for (const auto& [id, paths] : entries) ids.insert(id);
  for (const ContentId& id : history) ids.erase(id);
  if (const auto id = current()) ids.erase(*id);
  return ids;
}

Result<fs::path> ReleasesFolder::set_aside(const ContentId& id, const fs::path& inner) {
  const fs::path path = inner.empty() ? path_of(id) : path_of(id) / inner;
  P2P_TRY(check_no_mount(path));
  fs::path aside =
      beside(id, absl::StrCat(inner.empty() ? "damaged-" : "replaced-", absl::Hex(random_seed())));
  if (std::rename(path.c_str(), aside.c_str()) != 0) return system_error("rename", path, errno);
  return aside;
}

Result<std::vector<fs::path>> ReleasesFolder::retire(const ContentId& id) {
  P2P_ASSIGN(Entries entries, list_entries(releases()));
  std::vector<fs::path> paths = std::move(entries[id]);
  for (const fs::path& path : paths) P2P_TRY(check_no_mount(path));
  // The data goes first: without its part record, a part would count as a whole release.
  std::partition(paths.begin(), paths.end(),
                 [&](const fs::path& path) { return path == path_of(id); });
  for (fs::path& path : paths) {
    fs::path retired = beside(id, absl::StrCat("removed-", absl::Hex(random_seed())));
    if (std::rename(path.c_str(), retired.c_str()) != 0) return system_error("remove", path, errno);
    path = std::move(retired);
  }
  P2P_TRY(sync_parent_folder(path_of(id)));
  for (const fs::path& record : {manifest_of(id), stamps_of(id), paths_of(id), shared_list_of(id)})
    unlink(record.c_str());
  return paths;
}

}  // namespace p2p::release
