// Atomic file writes: a reader sees the old file or the new one, never a part of either.
#pragma once

#include <sys/types.h>

#include <filesystem>
#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"
#include "os/rooted.h"

namespace p2p {

struct WriteOptions {
  bool replace = true;  // if false, an existing file is kExists
  bool sync = true;     // if false, a power failure may leave the file damaged
  std::optional<mode_t> mode = std::nullopt;  // not subject to the umask; by default 0600
  std::optional<uid_t> owner = std::nullopt;
  std::optional<gid_t> group = std::nullopt;
  // The caller holds a lock on the folder. The temporary name is then always NAME.new, so crashes
  // leave at most one such file.
  bool single_writer = false;
};

// A complete file under a temporary name beside its target. It is removed unless it is committed,
// so a caller can stage several files before it changes any.
class StagedFile {
 public:
  static Result<StagedFile> write(const std::filesystem::path& path, std::string_view bytes,
                                  const WriteOptions& options = {});
  // The same in an open folder: only the last component of `path` is resolved.
  static Result<StagedFile> write_at(Fd folder, const std::filesystem::path& path,
                                     std::string_view bytes, const WriteOptions& options = {});
  StagedFile(StagedFile&&) noexcept = default;
  ~StagedFile();

  // Renames the file to its target and syncs the folder. A symlink there is replaced, not followed.
  Status commit();
  // Also true after a commit() that only failed to sync.
  bool is_committed() const { return temporary_.empty(); }

 private:
  StagedFile(Fd folder, std::filesystem::path path, std::string temporary,
             const WriteOptions& options);

  Fd folder_;
  std::filesystem::path path_;
  std::string temporary_;
  WriteOptions options_;
};

// Stages and commits. Of concurrent writers, the last to commit wins.
Status write_file_atomically(const std::filesystem::path& path, std::string_view bytes,
                             const WriteOptions& options = {});

// Makes the creation, renaming or removal of `path` durable.
Status sync_parent_folder(const std::filesystem::path& path);

}  // namespace p2p
