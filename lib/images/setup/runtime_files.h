// Configuration files of container runtimes, changed as one: all changes are prepared in memory,
// then beside the files, and only then put in their places.
#pragma once

#include <cstddef>
#include <filesystem>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace p2p::images::setup {

// The largest that are known, of containerd with all defaults written out, have some 15 KiB.
inline constexpr std::size_t kMaxRuntimeFileBytes = 4 * 1024 * 1024;

// What is appended to a changed file's name for the copy of what it was. No runtime reads a file of
// that name.
inline constexpr std::string_view kBackupSuffix = ".before-p2p";

// Stands directly above all that is ours in a file that may have comments.
inline constexpr std::string_view kSetupMark =
    "# Added by `p2p images setup`; `p2p images setup --undo` takes it out.";

class RuntimeFiles {
 public:
  // `root`: where the host's file system is, "/" or where a container has it mounted. All paths
  // below are the host's own, like /etc/containerd/config.toml.
  explicit RuntimeFiles(std::filesystem::path root) : root_(std::move(root)) {}

  const std::filesystem::path& root() const { return root_; }
  // The path by which this process, and the person, find it.
  std::filesystem::path shown(const std::filesystem::path& path) const;

  // The text as it would be now; none where there is no such file.
  Result<std::optional<std::string>> read(const std::filesystem::path& path);
  // The names in a folder, sorted, also of files that are only prepared; none where it is missing.
  Result<std::vector<std::string>> list(const std::filesystem::path& folder);
  bool has_folder(const std::filesystem::path& folder);
  // False if the root has only some of the host's folders mounted, as in a pod, and `path` is in
  // none of them. `visible` is a path that is.
  bool is_mounted(const std::filesystem::path& path, const std::filesystem::path& visible) const;
  // Did a file with kSetupMark exist before that was put in? Its copy tells.
  bool has_backup(const std::filesystem::path& path);
  // The newest backup of a file, or the file itself if it has none.
  std::filesystem::path newest_backup(const std::filesystem::path& path) const;
  // Whether `path`, as it would be now, is unchanged since the first backup of `other` was made.
  bool predates_backup(const std::filesystem::path& path, const std::filesystem::path& other);

  // Of a file that was read.
  void replace(const std::filesystem::path& path, std::string text);
  // For a change that replaces only what this program has put into the file.
  void skip_backup(const std::filesystem::path& path);
  // Of a file that this program made and that says nothing else: no copy of it is kept. With
  // kWithFolder its folder goes too where nothing else is in it.
  enum class Removal { kAlone, kWithFolder };
  void remove(const std::filesystem::path& path, Removal removal = Removal::kAlone);
  // Replaces a file, but removes one that this program made if the text is empty.
  void restore(const std::filesystem::path& path, std::string text, Removal how = Removal::kAlone);
  // Ends an undo. A file that was read, and now equals one of its backups but for the last line
  // end, gets that backup's bytes. Its backups are then removed.
  Status restore_backups();

  struct Change {
    std::filesystem::path path;  // where the file itself is: no symlink
    std::optional<std::string> before, after;
    Removal removal = Removal::kAlone;
  };
  std::vector<Change> changes() const;

  // Either all files are written, or an error says which were. A symlink stays, and so do owner and
  // permissions. What a file was is beside it in a copy, whose path is appended to `backups`; but
  // not of a file that this program made. Folders that an earlier write() made are removed with
  // their last file, if the file system has extended attributes.
  Status write(std::vector<std::string>& backups) const;

 private:
  Result<std::filesystem::path> place_of(const std::filesystem::path& path) const;

  struct File {
    std::optional<std::string> before, after;
    Removal removal = Removal::kAlone;
    bool is_restored = false;  // needs no backup
  };
  std::filesystem::path root_;
  std::map<std::filesystem::path, File> files_;  // by where they really are
};

// The lines that differ, with some around them, as `diff -u` shows them.
std::string difference(const RuntimeFiles::Change& change);

// The lines of a text, each with its end.
std::vector<std::string> lines_with_ends(std::string_view text);

}  // namespace p2p::images::setup
