// InstalledFiles: the files of a release, compared with the record of its installation. All of this
// blocks.
//
// FOLDER/.records/ID.stamps is a HashRecord of the installed files. A file that a hook has changed,
// removed or replaced, or that a part lacks, has the inode 0 there, and counts as zeros in the
// hashes of its chunks. So the other files in those chunks are still verified.
#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "content/manifest.h"
#include "release/path_record.h"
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
// A failure is only logged.
void save_release_manifest(const ReleasesFolder& folder, const ContentId& id,
                           const Manifest& manifest);
Status save_stamps(const ReleasesFolder& folder, const ContentId& id, const HashRecord& record);
// For any file in ReleasesFolder::records().
Status write_release_record(const std::filesystem::path& file, ByteView bytes);
void warn_unless(const Status& status);

// Both begin at the start of the files.
Status copy_file_data(int from, int to, std::uint64_t bytes, const std::filesystem::path& shown);
bool have_same_data(int one, int other, std::uint64_t bytes);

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
  bool touches(const Bitfield& set) const {
    return chunks.first < chunks.second && set.next_set(chunks.first) < chunks.second;
  }
  bool is_within(const Bitfield& set) const {
    return chunks.first == chunks.second || set.next_clear(chunks.first) >= chunks.second;
  }
};

using IsChosen = std::function<bool(const ReleaseFile&)>;

struct InstalledFiles {
  // The bytes that a file has in a chunk.
  struct Span {
    const ReleaseFile* file;
    off_t in_file;
    std::size_t in_chunk, bytes;
  };
  enum class Recorded { kAsZeros, kAsPublished };

  static Result<InstalledFiles> compare(const std::filesystem::path& root,
                                        const std::shared_ptr<const Manifest>& manifest,
                                        std::optional<HashRecord> record);

  Bitfield chunks_with(FileChange change) const;
  // They have nothing to verify, and may be most of a content of which a part is installed.
  Bitfield wholly_recorded_chunks() const;
  // An archive may have modes, such as 0000, that only root can read.
  Bitfield closed_chunks() const;
  void read_recorded_as_zeros() const;
  bool has_published_size(const ReleaseFile& file) const;

  std::vector<Span> spans_of(const Layout& layout, ChunkIndex chunk) const;
  // Reads a chunk from the files that `source` opens. False if one cannot be read.
  bool assemble(const Layout& layout, ChunkIndex chunk, Recorded recorded,
                const std::function<Fd(const ReleaseFile&)>& source, Bytes& bytes) const;

  // These change `record`, which the caller saves.
  // The present file is known to have the published bytes.
  void trust(std::size_t file);
  // Trusts the rewritten files whose chunks are intact. Returns whether there was one.
  bool trust_within(const Bitfield& intact);
  // Marks the chosen files as changed by a hook, if they are changed. Returns whether one was.
  Result<bool> withdraw(const IsChosen& is_chosen);

  std::shared_ptr<const Manifest> manifest;
  std::optional<HashRecord> record;  // without it, all files count as rewritten
  std::unique_ptr<FileSet> reader;
  std::vector<ReleaseFile> files = {};
};

// Updates the saved stamps for the changes that are no edits: bytecode, symlinks, and files that
// have only a new time or inode.
Status accept_harmless_changes(const ReleasesFolder& folder, const ContentId& id,
                               InstalledFiles& installed);

// The manifest's entries that are gone, although no hook has removed them. Only `record` can tell
// that of a symlink or an empty folder.
Result<std::vector<std::size_t>> missing_entries(const InstalledFiles& installed,
                                                 const ReleaseTree& tree,
                                                 const std::optional<PathRecord>& record);

}  // namespace p2p::release
