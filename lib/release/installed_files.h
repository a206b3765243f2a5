// InstalledFiles: the files of a release, compared with the record of its installation. All of this
// blocks.
//
// FOLDER/.records/ID.stamps is a HashRecord of the installed files. A file that a hook has changed,
// removed or replaced has the inode 0 there, and counts as zeros in the hashes of its chunks. So
// the other files in those chunks are still verified.
#pragma once

#include <filesystem>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "content/manifest.h"
#include "release/releases_folder.h"
#include "storage/files/file_set.h"
#include "storage/records/hash_record.h"

namespace p2p::release {

// Null if it was not saved, or is damaged.
Result<std::shared_ptr<const Manifest>> load_release_manifest(const ReleasesFolder& folder,
                                                              const ContentId& id);
// Nothing if it was not saved, or is damaged.
Result<std::optional<HashRecord>> load_stamps(const ReleasesFolder& folder, const ContentId& id,
                                              const Manifest& manifest);
// Failures of these two are only logged.
void save_release_manifest(const ReleasesFolder& folder, const ContentId& id,
                           const Manifest& manifest);
void save_stamps(const ReleasesFolder& folder, const ContentId& id, const HashRecord& record);

// Python rewrites it whenever the time of its source differs, and whenever it is missing.
bool is_cached_bytecode(const std::filesystem::path& path);

enum class FileChange {
  kNone,
  kRecorded,  // by a hook
  kHarmless,  // bytecode, or a symlink
  kRewritten,
  kMissing,
};

struct ReleaseFile {
  std::size_t entry;
  std::uint64_t offset;  // in the content
  std::pair<ChunkIndex, ChunkIndex> chunks;
  FileChange change;
  FileStamp stamp;  // empty unless a regular file is there

  bool is_present() const { return stamp.exists(); }
  void mark_chunks(Bitfield& set) const {
    for (ChunkIndex chunk = chunks.first; chunk < chunks.second; ++chunk) set.set(chunk);
  }
};

struct InstalledFiles {
  static Result<InstalledFiles> compare(const std::filesystem::path& root,
                                        const std::shared_ptr<const Manifest>& manifest,
                                        std::optional<HashRecord> record);

  Bitfield chunks_with(FileChange change) const;
  void read_recorded_as_zeros() const;

  std::shared_ptr<const Manifest> manifest;
  std::optional<HashRecord> record;  // without it, all files count as rewritten
  std::unique_ptr<FileSet> reader;
  std::vector<ReleaseFile> files = {};
};

}  // namespace p2p::release
