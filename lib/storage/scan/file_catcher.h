// Waits for a whole version of each of some files that other programs may be writing.
#pragma once

#include <optional>
#include <vector>

#include "storage/files/file_set.h"
#include "storage/scan/changing_file.h"
#include "storage/scan/snapshot_space.h"
#include "storage/scan/write_watch.h"

namespace p2p {

// Each takes a descriptor. Further files get snapshots, or are read by their names.
inline constexpr std::size_t kMaxHeldFiles = 200;

struct WantedFile {
  std::size_t file = 0;   // its number in the FileSet
  bool may_grow = false;  // see WriteWatch
  std::optional<SnapshotSpace::Medium> snapshot = std::nullopt;
  std::uint64_t earlier_bytes = 0;  // of a whole version that it would replace
  std::uint64_t earlier_inode = 0;  // in the last try, if known
};

struct CaughtFile {
  enum class Outcome { kWhole, kGrowing, kChanging, kGone };
  Outcome outcome = Outcome::kChanging;
  // The others are set for kWhole and kGrowing.
  FileStamp stamp = {};
  Metadata metadata = {};
  bool hides_changes = false;  // a mapping, or a coarse timestamp, may leave its stamp as it is
  bool is_text = false;
  Digest ends = {};  // see digest_of_ends
  VersionTrust trust = {};
  std::optional<FileSet::Substitute> snapshot = std::nullopt;
  std::shared_ptr<const Fd> held = nullptr;  // keeps this version if another file takes its name
  bool lacks_space = false;                  // for a snapshot on disk
};

// Covers the first and the last bytes of the file's first `size_bytes`. Appending keeps them.
Digest digest_of_ends(const Fd& file, std::uint64_t size_bytes);

// Returns a result for each wanted file. Blocks for about kWatchTime at most, plus the time that
// the snapshots take.
Result<std::vector<CaughtFile>> catch_files(const FileSet& files,
                                            const std::vector<WantedFile>& wanted,
                                            SnapshotSpace& space);

}  // namespace p2p
