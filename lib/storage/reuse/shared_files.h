// Starts a download with hard links to the files that other entries of a store have already.
//
// An object of an origin is found by its FileId. Any other file is found by its size and its chunk
// hashes. A chunk that spans two files cannot always be checked, so such a link is a guess: FileSet
// replaces it with a copy when different bytes arrive.
#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <vector>

#include "storage/records/file_index.h"
#include "storage/records/suspects.h"
#include "storage/reuse/file_source.h"
#include "storage/reuse/reuse_plan.h"

namespace p2p {

struct SharedFiles {
  FileIndex index;             // by entry; only the shared files have a stamp
  std::vector<Digest> hashes;  // by chunk; all zeros unless the chunk is complete and verified
  bool is_exact = false;       // no file is a guess
  std::optional<std::int64_t> verified_at = std::nullopt;  // the earliest, of files not read

  bool has_exactly(std::size_t entry) const { return is_exact && index[entry].stamp; }
  // For the chunks that lie partly in shared files, which `store` reads.
  std::shared_ptr<const ReusePlan> plan(const Manifest& manifest,
                                        std::shared_ptr<const ChunkReader> store) const;
};

struct SharingJob {
  ContentId content;
  std::filesystem::path data;  // as Store::open() takes it afterwards
  std::shared_ptr<const Manifest> manifest;
  FileIds ids;                      // without them, the manifest must have its chunk hashes
  std::vector<FileSource> sources;  // the newest first
  // Called before anything is written. Blocks until the folder of `data` is ready.
  std::function<Status(const std::stop_token&)> prepare = nullptr;
  bool links = true;  // false: the download has the files already, and needs only their hashes
  OnSuspects on_suspects = nullptr;  // gets the files of sources that fail their verification
  bool trusts_records = false;       // see share_files()
  std::optional<ProvenRanges> proven = std::nullopt;  // these count like recorded chunks
};

// Null if nothing is shared; the download then reports any fault of the disk. Reads each shared
// file once, and verifies it against the chunk hashes of its source. With `trusts_records`, it
// skips the chunks that the source has too, in files with verified stamps. Blocks.
std::shared_ptr<const SharedFiles> share_files(const SharingJob& job, const std::stop_token& stop);

// Hashes these files of a URL's target, so that share_files() finds them. Null unless each matches
// the checksum of its id, of whatever kind. `damaged` gets those that differ, though the checksums
// `are_certain`, or the smallest file matches. Blocks.
std::shared_ptr<const FileSource> source_of_target(const std::filesystem::path& target,
                                                   const ObjectList& objects, const Bitfield& which,
                                                   bool are_certain, const std::stop_token& stop,
                                                   std::vector<ChunkIndex>& damaged);

// The index of a store's entry, without keys. It leaves out the files without evidence.
FileIndex index_of_stored(const Manifest& manifest, const std::vector<FileEvidence>& files);

// For each entry. A marked folder does not count: the store closes the content's own folder, and
// the files in it can still be linked into a copy.
std::vector<bool> private_in_store(const Manifest& manifest);

// Files in a store are read-only, and only its owner can read the private ones.
inline mode_t stored_mode(const Entry& entry, bool is_private) {
  return (entry.kind == Entry::Kind::kExecutable ? 0555 : 0444) & (is_private ? 0700 : 0777);
}

}  // namespace p2p
