#include "images/setup/runtime_files.h"

#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <set>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "os/atomic_file.h"
#include "os/private_file.h"
#include "os/rooted.h"

namespace p2p::images::setup {
namespace {

namespace fs = std::filesystem;

// Lines around a change that are shown.
constexpr std::size_t kContextLines = 3;
// Above so many pairs of lines, what lies between the first and the last change is shown as one.
constexpr std::size_t kMaxComparedPairs = 4'000'000;
constexpr mode_t kNewFileMode = 0644;
constexpr mode_t kNewFolderMode = 0755;
// Marks the folders that this program made. A marker file would look like a registry's settings.
constexpr const char* kMadeAttribute = "user.p2p.setup";

// Keeps the owner and permissions of `path`, if it exists.
WriteOptions options_like(const fs::path& path) {
  struct stat old {};
  if (stat(path.c_str(), &old) != 0) return {.mode = kNewFileMode};
  return {.mode = old.st_mode & 07777, .owner = old.st_uid, .group = old.st_gid};
}

// Makes the folder and those above it. What was made is appended to `made`.
Status make_folders(const fs::path& folder, std::vector<fs::path>& made) {
  std::error_code failure;
  if (fs::is_directory(folder, failure)) return {};
  if (folder.has_parent_path() && folder.parent_path() != folder)
    P2P_TRY(make_folders(folder.parent_path(), made));
  P2P_TRY(make_folder(folder, kNewFolderMode));
  // The umask of who runs this must not keep a runtime out.
  if (chmod(folder.c_str(), kNewFolderMode) != 0)
    return system_error("set the permissions of", folder, errno);
  setxattr(folder.c_str(), kMadeAttribute, "1", 1, 0);
  made.push_back(folder);
  return {};
}

fs::path backup_name(const fs::path& path, std::size_t number) {
  return absl::StrCat(path.string(), std::string(kBackupSuffix),
                      number == 1 ? "" : absl::StrCat(".", number));
}

// The oldest comes first.
std::vector<fs::path> backups_of(const fs::path& path) {
  std::vector<fs::path> found;
  for (std::error_code failure; fs::exists(backup_name(path, found.size() + 1), failure);)
    found.push_back(backup_name(path, found.size() + 1));
  return found;
}

// Unlike the modification time, this cannot be copied from an older file.
std::optional<std::pair<time_t, long>> change_time_of(const fs::path& path) {
  struct stat status {};
  if (stat(path.c_str(), &status) != 0) return std::nullopt;
  return std::pair(status.st_ctim.tv_sec, status.st_ctim.tv_nsec);
}

bool is_same_text(const std::string& one, const std::string& other) {
  return absl::StripTrailingAsciiWhitespace(one) == absl::StripTrailingAsciiWhitespace(other);
}

// Where to copy what the file was: never over an older copy. None: there is such a copy already.
Result<std::optional<fs::path>> backup_place(const fs::path& path, const std::string& text) {
  for (std::size_t number = 1;; ++number) {
    const fs::path place = backup_name(path, number);
    std::error_code failure;
    if (!fs::exists(fs::symlink_status(place, failure))) return std::optional<fs::path>(place);
    const auto old = read_whole_file(place, kMaxRuntimeFileBytes);
    if (old && *old == text) return std::optional<fs::path>();
  }
}

// A replacement or removal that is applied once all of them are prepared.
struct Prepared {
  std::optional<StagedFile> staged;  // none: the file is removed
  fs::path path;
  bool removes_folder = false;
  bool is_removed = false;

  Status apply() {
    if (staged) return staged->commit();
    if (unlink(path.c_str()) != 0) return system_error("remove", path, errno);
    is_removed = true;
    fs::path removed = path;
    for (fs::path folder = path.parent_path();
         (std::exchange(removes_folder, false) ||
          getxattr(folder.c_str(), kMadeAttribute, nullptr, 0) >= 0) &&
         rmdir(folder.c_str()) == 0;
         folder = folder.parent_path())
      removed = folder;
    return sync_parent_folder(removed);
  }
  bool is_applied() const { return staged ? staged->is_committed() : is_removed; }
};

// ---- what differs ----

struct ShownLine {
  char mark;
  std::string_view text;
  std::size_t before, after;  // how many lines of each stand above it
};

// Marks the lines that are not in the longest common subsequence.
std::vector<ShownLine> shown_lines(const std::vector<std::string>& before,
                                   const std::vector<std::string>& after) {
  const std::size_t shorter = std::min(before.size(), after.size());
  std::size_t first = 0, last = 0;
  while (first < shorter && before[first] == after[first]) ++first;
  while (first + last < shorter &&
         before[before.size() - 1 - last] == after[after.size() - 1 - last])
    ++last;
  const std::size_t before_end = before.size() - last, after_end = after.size() - last;
  std::size_t rows = before_end - first;
  const std::size_t columns = after_end - first;
  if (rows * columns > kMaxComparedPairs) rows = 0;
  // length[i][j]: how many lines the rest from i on and the rest from j on have in common.
  std::vector<std::vector<std::uint32_t>> length(rows + 1, std::vector<std::uint32_t>(columns + 1));
  for (std::size_t i = rows; i-- > 0;)
    for (std::size_t j = columns; j-- > 0;)
      length[i][j] = before[first + i] == after[first + j]
                         ? length[i + 1][j + 1] + 1
                         : std::max(length[i + 1][j], length[i][j + 1]);
  const auto mark_at = [&](std::size_t i, std::size_t j) {
    if (i < first) return ' ';
    if (i >= before_end) return j < after_end ? '+' : ' ';
    if (j >= after_end || rows == 0) return '-';
    if (before[i] == after[j]) return ' ';
    return length[i - first + 1][j - first] >= length[i - first][j - first + 1] ? '-' : '+';
  };
  std::vector<ShownLine> lines;
  for (std::size_t i = 0, j = 0; i < before.size() || j < after.size();) {
    const char mark = mark_at(i, j);
    lines.push_back({mark, mark == '+' ? after[j] : before[i], i, j});
    i += mark != '+';
    j += mark != '-';
  }
  return lines;
}

void append_hunk(const std::vector<ShownLine>& lines, std::size_t first, std::size_t end,
                 std::string& text) {
  std::size_t removed = 0, added = 0;
  for (std::size_t i = first; i < end; ++i) {
    removed += lines[i].mark != '+';
    added += lines[i].mark != '-';
  }
  absl::StrAppend(&text, "@@ -", lines[first].before + (removed > 0), ",", removed, " +",
                  lines[first].after + (added > 0), ",", added, " @@\n");
  for (std::size_t i = first; i < end; ++i) {
    std::string_view line = lines[i].text;
    const bool ends = line.ends_with('\n');
    if (ends) line.remove_suffix(1);
    if (line.ends_with('\r')) line.remove_suffix(1);
    absl::StrAppend(&text, std::string(1, lines[i].mark), std::string(line), "\n");
    if (!ends) text += "\\ No newline at end of file\n";
  }
}

}  // namespace

fs::path RuntimeFiles::shown(const fs::path& path) const { return root_ / path.relative_path(); }

Result<fs::path> RuntimeFiles::place_of(const fs::path& path) const {
  std::error_code failure;
  const fs::path place = fs::weakly_canonical(shown(path), failure);
  if (failure)
    return io_error(cause_of_errno(failure.value()), "cannot find ", shown(path).string(), ": ",
                    failure.message());
  const fs::path root = fs::weakly_canonical(root_, failure);
  const auto [end, unused] = std::mismatch(root.begin(), root.end(), place.begin(), place.end());
  if (end != root.end() && !end->empty())
    return usage_error(shown(path).string(), " is a link to ", place.string(),
                       ", which is outside ", root_.string(), "; run this command on the host");
  return place;
}

Result<std::optional<std::string>> RuntimeFiles::read(const fs::path& path) {
  P2P_ASSIGN(const fs::path place, place_of(path));
  if (const auto known = files_.find(place); known != files_.end()) return known->second.after;
  struct stat status {};
  std::optional<std::string> text;
  if (stat(place.c_str(), &status) == 0) {
    P2P_ASSIGN(text, read_whole_file(place, kMaxRuntimeFileBytes));
    if (text->find('\0') != text->npos)
      return malformed_error(place.string(), " is not UTF-8 text; save it as UTF-8");
  } else if (errno != ENOENT && errno != ENOTDIR) {
    return system_error("read", place, errno);
  }
  files_[place] = {text, text};
  return text;
}

Result<std::vector<std::string>> RuntimeFiles::list(const fs::path& folder) {
  P2P_ASSIGN(const fs::path place, place_of(folder));
  std::set<std::string> names;
  std::error_code failure;
  for (fs::directory_iterator each(place, failure), end; !failure && each != end;
       each.increment(failure))
    names.insert(each->path().filename().string());
  if (failure && failure != std::errc::no_such_file_or_directory &&
      failure != std::errc::not_a_directory)
    return system_error("read the folder", place, failure.value());
  for (const auto& [path, file] : files_) {
    if (path.parent_path() == place && !file.after) names.erase(path.filename().string());
    // A file that is prepared brings its folders along.
    const fs::path below = path.lexically_relative(place);
    if (file.after && !below.empty() && *below.begin() != ".." && *below.begin() != ".")
      names.insert(below.begin()->string());
  }
  return std::vector<std::string>(names.begin(), names.end());
}

bool RuntimeFiles::has_folder(const fs::path& folder) {
  const auto place = place_of(folder);
  const auto takes_folder_along = [&](const auto& each) {
    const auto& [path, file] = each;
    return file.removal == Removal::kWithFolder && !file.after && path.parent_path() == *place;
  };
  if (std::error_code failure; place && fs::is_directory(*place, failure) &&
                               std::ranges::none_of(files_, takes_folder_along))
    return true;
  const auto prepared = list(folder);
  return prepared && !prepared->empty();
}

bool RuntimeFiles::is_mounted(const fs::path& path, const fs::path& visible) const {
  const auto device_of = [](fs::path place) {
    struct stat status {};
    while (stat(place.c_str(), &status) != 0 && place.has_relative_path())
      place = place.parent_path();
    return status.st_dev;
  };
  const dev_t own = device_of("/");
  return root_ == "/" || device_of(shown(path)) != own || device_of(shown(visible)) == own;
}

bool RuntimeFiles::has_backup(const fs::path& path) {
  const auto place = place_of(path);
  return place && !backups_of(*place).empty();
}

fs::path RuntimeFiles::newest_backup(const fs::path& path) const {
  const auto place = place_of(path), root = place_of("/");
  const auto backups = place && root ? backups_of(*place) : std::vector<fs::path>();
  return backups.empty() ? path : "/" / backups.back().lexically_relative(*root);
}

bool RuntimeFiles::predates_backup(const fs::path& path, const fs::path& other) {
  const auto place = place_of(path), other_place = place_of(other);
  if (!place || !other_place) return false;
  fs::path original = *place;
  if (has_backup(path)) {
    original = backup_name(*place, 1);
    const auto now = read(path);
    const auto then = read_whole_file(original, kMaxRuntimeFileBytes);
    if (!now || !*now || !then || !is_same_text(**now, *then)) return false;
  }
  const auto changed = change_time_of(original);
  return changed && changed <= change_time_of(backup_name(*other_place, 1));
}

Status RuntimeFiles::restore_backups() {
  std::map<fs::path, File> removals;
  for (auto& [path, file] : files_) {
    std::map<fs::path, File> backups;
    if (!file.after) continue;
    for (const fs::path& backup : backups_of(path)) {
      P2P_ASSIGN(const std::string text, read_whole_file(backup, kMaxRuntimeFileBytes));
      backups[backup].before = text;
      if (!is_same_text(text, *file.after)) continue;
      if (file.after != file.before) file.after = text;
      file.is_restored = true;
    }
    if (file.is_restored) removals.merge(backups);
  }
  files_.merge(removals);
  return {};
}

void RuntimeFiles::replace(const fs::path& path, std::string text) {
  files_[place_of(path).value()].after = std::move(text);
}

void RuntimeFiles::restore(const fs::path& path, std::string text, Removal how) {
  text.empty() && !has_backup(path) ? remove(path, how) : replace(path, std::move(text));
}

void RuntimeFiles::skip_backup(const fs::path& path) {
  files_[place_of(path).value()].is_restored = true;
}

void RuntimeFiles::remove(const fs::path& path, Removal removal) {
  File& file = files_[place_of(path).value()];
  file.after.reset();
  file.removal = removal;
}

std::vector<RuntimeFiles::Change> RuntimeFiles::changes() const {
  std::vector<Change> changes;
  for (const auto& [path, file] : files_)
    if (file.before != file.after) changes.push_back({path, file.before, file.after, file.removal});
  return changes;
}

Status RuntimeFiles::write(std::vector<std::string>& backups) const {
  std::vector<Prepared> prepared;
  std::vector<fs::path> made;
  std::string done;
  const Status written = [&]() -> Status {
    for (const Change& change : changes()) {
      P2P_TRY(make_folders(change.path.parent_path(), made));
      if (change.before) {
        // Somebody may have changed it since it was read.
        P2P_ASSIGN(const std::string now, read_whole_file(change.path, kMaxRuntimeFileBytes));
        if (now != *change.before)
          return io_error(change.path.string(), " was just changed by another program; retry");
        P2P_ASSIGN(const std::optional<fs::path> backup, backup_place(change.path, now));
        const bool is_ours = now.find(kSetupMark) != now.npos && backups_of(change.path).empty();
        if (backup && change.after && !is_ours && !files_.at(change.path).is_restored) {
          WriteOptions options = options_like(change.path);
          options.replace = false;
          P2P_TRY(write_file_atomically(*backup, now, options));
          backups.push_back(backup->string());
        }
      }
      if (change.after) {
        P2P_ASSIGN(StagedFile staged,
                   StagedFile::write(change.path, *change.after, options_like(change.path)));
        prepared.push_back({std::move(staged), change.path});
      } else {
        prepared.push_back({{}, change.path, change.removal == Removal::kWithFolder});
      }
    }
    for (Prepared& each : prepared) {
      const Status applied = each.apply();
      if (each.is_applied()) absl::StrAppend(&done, " ", each.path.string());
      P2P_TRY(applied);
    }
    return {};
  }();
  if (written) return {};
  prepared.clear();
  // Those below come last. Only what is empty goes.
  for (auto folder = made.rbegin(); folder != made.rend(); ++folder) rmdir(folder->c_str());
  return written.error().reworded(written.error().message + (done.empty()
                                                                 ? "; no configuration was changed"
                                                                 : "; already changed:" + done));
}

std::vector<std::string> lines_with_ends(std::string_view text) {
  std::vector<std::string> lines;
  while (!text.empty()) {
    const std::size_t end = std::min(text.find('\n'), text.size() - 1) + 1;
    lines.emplace_back(text.substr(0, end));
    text.remove_prefix(end);
  }
  return lines;
}

std::string difference(const RuntimeFiles::Change& change) {
  const auto before = lines_with_ends(change.before.value_or(""));
  const auto after = lines_with_ends(change.after.value_or(""));
  const std::string path = change.path.string();
  std::string text = absl::StrCat("--- ", change.before ? path : "/dev/null", "\n+++ ",
                                  change.after ? path : "/dev/null", "\n");
  const std::vector<ShownLine> lines = shown_lines(before, after);
  for (std::size_t at = 0; at < lines.size();) {
    if (lines[at].mark == ' ') {
      ++at;
      continue;
    }
    // To the last change that has no more than twice the context between it and the one before.
    std::size_t last = at;
    for (std::size_t i = at; i < lines.size() && i <= last + 2 * kContextLines; ++i)
      if (lines[i].mark != ' ') last = i;
    const std::size_t end = std::min(last + 1 + kContextLines, lines.size());
    append_hunk(lines, at - std::min(at, kContextLines), end, text);
    at = end;
  }
  return text;
}

}  // namespace p2p::images::setup
