// Waits for a whole version of each of some files that other programs may be writing.
#pragma once

#include <optional>
#include <vector>

#include "storage/snapshot_space.h"
#include "storage/write_watch.h"

namespace p2p {

struct WantedFile {
  std::size_t file = 0;   // its number in the FileSet
  bool may_grow = false;  // see WriteWatch
  std::optional<SnapshotSpace::Medium> snapshot = std::nullopt;
  std::uint64_t earlier_bytes = 0;  // a file that may be half saved is not taken below this size
};

struct CaughtFile {
  enum class Outcome { kWhole, kGrowing, kChanging, kGone };
  Outcome outcome = Outcome::kChanging;
  // The others are set for kWhole and kGrowing.
  FileStamp stamp = {};
  Metadata metadata = {};
  Writers writers = Writers::kUnknown;
  bool may_be_half_saved = false;  // it has a writer, and does not begin like a text log
  std::optional<FileSet::Substitute> snapshot = std::nullopt;
};

// Returns a result for each wanted file. Blocks for about kWatchTime at most, plus the time that
// the snapshots take.
Result<std::vector<CaughtFile>> catch_files(const FileSet& files,
                                            const std::vector<WantedFile>& wanted,
                                            SnapshotSpace& space);

}  // namespace p2p
