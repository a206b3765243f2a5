// SnapshotSpace: holds copies of files that may change while they are served. The copies have no
// names, so nothing stays behind after a crash. Not thread-safe.
#pragma once

#include <optional>

#include "storage/files/file_set.h"

namespace p2p {

inline constexpr std::uint64_t kSnapshotMemoryBytes = std::uint64_t{32} << 20;

class SnapshotSpace {
 public:
  // kMemoryOrDisk may also use half of the free space in TMPDIR.
  enum class Medium { kMemory, kMemoryOrDisk };

  // Copies the first `bytes` of the file. Returns nothing if there is no space for them.
  // kCorrupt if a second read does not give the same bytes.
  Result<std::optional<FileSet::Substitute>> add(const Fd& file, std::uint64_t bytes,
                                                 Medium medium);
  // Frees the result of the last add().
  void take_back(const FileSet::Substitute& snapshot);

 private:
  struct Area {
    std::shared_ptr<const Fd> file;
    std::uint64_t capacity = 0, used = 0;
    bool fits(std::uint64_t bytes) const { return *file && bytes <= capacity - used; }
  };

  Area* area_for(std::uint64_t bytes, Medium medium);

  Area memory_, disk_;
};

}  // namespace p2p
