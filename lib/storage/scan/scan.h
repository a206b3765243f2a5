// Scanning: a path becomes a manifest.
#pragma once

#include <filesystem>
#include <memory>
#include <optional>
#include <vector>

#include "base/result.h"
#include "content/chunk_reader.h"
#include "content/manifest.h"
#include "storage/files/file_set.h"
#include "storage/records/place_records.h"
#include "storage/scan/walk.h"

namespace p2p {

struct ScanOptions {
  std::optional<std::uint32_t> chunk_bytes;  // pick_chunk_bytes otherwise
  HashJob job = {};
  // Of an earlier scan: what has not changed since is not hashed again.
  std::shared_ptr<const HashRecord> known = nullptr;
  std::string name = "";  // of the content; empty: as its path has it (storage/scan/walk.h)
  // Since 1970; the system's clock where tests do not say otherwise.
  std::function<std::int64_t()> wall_clock_ns = nullptr;
  TreeOptions tree = {};
  OnRefused on_refused = nullptr;
  // Whatever `tree` says, the result has those of the path's metadata, private marks and excludes
  // that give it this id.
  std::optional<ContentId> expected = std::nullopt;
  // Hashes all files in spite of `known`, and reports in `suspects` those that contradict it.
  bool rehashes = false;
  const PlaceRecords* other_selections = nullptr;  // for the hashes that `known` lacks

  WalkOptions walk() const {
    return {name, true, tree, on_refused, nullptr, rehashes ? nullptr : known.get()};
  }
};

struct Scan {
  std::shared_ptr<const Manifest> manifest;
  std::unique_ptr<FileSet> files;   // reads the source, and notices when it changes
  HashRecord record;                // for the next scan
  std::uint64_t hashed_bytes = 0;   // the others were known
  std::vector<std::string> notes;   // for the person, as storage/scan/walk.h has them
  std::filesystem::path root = {};  // these two as in Walked
  FileSet::Parts parts = {};
  std::vector<FileStamp> suspects = {};  // see storage/records/suspects.h
  Bytes encoded = {};                    // the manifest, if a caller has encoded it
};

// Walks (storage/scan/walk.h) and hashes `path`, a file or a folder. Errors beside those of the
// walk: kCorrupt where a file, or an archive's metadata, changed during the hashing, kLimit,
// kInterrupted. Each names the path.
Result<Scan> scan_path(const std::filesystem::path& path, const ScanOptions& options);
// The same of several paths, which become one folder.
Result<Scan> scan_paths(const std::vector<std::filesystem::path>& paths,
                        const ScanOptions& options);

// An id does not show its cuts. So this tries the other cuts too, unless those of `options` give
// ScanOptions::expected. If neither do, it returns the result of the first.
Result<Scan> scan_with_either_cuts(ScanOptions options,
                                   const std::function<Result<Scan>(const ScanOptions&)>& scan);

// The same without hashes: what there is at the path, and a reader of it. It notices no change.
struct Listing {
  std::shared_ptr<const Manifest> manifest;  // its chunk hashes are zeros
  std::unique_ptr<FileSet> files;
};
Result<Listing> list_path(const std::filesystem::path& path, const TreeOptions& tree = {},
                          const Manifest* expected = nullptr);  // see WalkOptions

// Opens `path` as a source of `manifest` after checking every chunk; kCorrupt says what does not
// match, and `bad_chunks` then gets the chunks that were hashed and differ.
Result<std::unique_ptr<FileSet>> open_checked_source(std::shared_ptr<const Manifest> manifest,
                                                     const std::filesystem::path& path,
                                                     const HashJob& job,
                                                     FileSet::Mode mode = FileSet::Mode::kRead,
                                                     const FileSet::Parts& parts = {},
                                                     Bitfield* bad_chunks = nullptr);

}  // namespace p2p
