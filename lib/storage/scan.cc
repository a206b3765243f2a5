#include "storage/scan.h"

#include <algorithm>
#include <string>

#include "absl/strings/str_cat.h"
#include "content/hash_chunks.h"
#include "crypto/digest.h"
#include "os/state_file.h"
#include "storage/file_system_trust.h"
#include "storage/folders.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

Error changed_while_hashed(const fs::path& path) {
  return corrupt_error(
      path.string(), " changed while it was being hashed; try again when nothing is writing to it");
}

// All that can be refused before anything is hashed. Space for the hashes is made.
Status prepare(Manifest& manifest, const std::string& given, const ScanOptions& options) {
  std::uint64_t total = 0;
  for (const Entry& entry : manifest.entries) {
    // Sparse files may claim so much that the sum would overflow.
    if (entry.size_bytes > kMaxContentBytes - total)
      return limit_error(given, " is larger than ", kMaxContentBytes, " bytes");
    total += entry.size_bytes;
  }
  manifest.chunk_bytes = options.chunk_bytes.value_or(pick_chunk_bytes(total));
  if (!is_valid_chunk_size(manifest.chunk_bytes))
    return usage_error("invalid chunk size of ", manifest.chunk_bytes,
                       " bytes: it must be a power of two from ", kMinChunkBytes, " to ",
                       kMaxChunkBytes);
  const ChunkIndex chunks = Layout{total, manifest.chunk_bytes}.chunk_count();
  if (chunks > kMaxChunks)
    return limit_error(given, " would have more than ", kMaxChunks,
                       " chunks; choose a larger --chunk-size");
  manifest.chunk_hashes.resize(chunks);
  if (encoded_manifest_bytes(manifest) > kMaxManifestBytes)
    return limit_error("the manifest of ", given, " is over the limit of ", kMaxManifestBytes,
                       " bytes; ",
                       manifest.chunk_bytes < kMaxChunkBytes && chunks > kMaxChunks / 2
                           ? "choose a larger --chunk-size"
                           : "seed it in parts, or as a tar file");
  return validate_manifest(manifest);
}

// The first file whose stamp is not as the walk or the first look saw it.
Status compare_stamps(const Manifest& manifest, const std::vector<FileStamp>& before,
                      const std::vector<FileStamp>& after, const FileSet& files) {
  std::size_t file = 0;
  for (const Entry& entry : manifest.entries) {
    if (!entry.is_file()) continue;
    if (before[file] != after[file] || before[file].size_bytes != entry.size_bytes)
      return changed_while_hashed(files.path_of_file(file));
    ++file;
  }
  return {};
}

// What the next scan may rely upon: files that were the same before and after, and had been so for
// a while at the first look.
HashRecord record_of(const Manifest& manifest, std::vector<FileStamp> before,
                     const std::vector<FileStamp>& after, std::int64_t first_look_ns) {
  for (std::size_t i = 0; i < before.size(); ++i) {
    FileStamp& stamp = before[i];
    if (stamp != after[i] || stamp.ctime_ns != after[i].ctime_ns ||
        std::max(stamp.mtime_ns, stamp.ctime_ns) > first_look_ns - kUnsettledNs)
      stamp.inode = 0;
  }
  return {manifest.chunk_bytes, std::move(before), manifest.chunk_hashes};
}

// Fills in what is known; the chunks that are left.
Bitfield take_known(Manifest& manifest, const HashRecord& known,
                    const std::vector<FileStamp>& stamps) {
  const Bitfield same = unchanged_chunks(known, manifest.layout(), stamps);
  for (ChunkIndex i = same.next_set(0); i < same.size(); i = same.next_set(i + 1))
    manifest.chunk_hashes[i] = known.chunk_hashes[i];
  return Bitfield(same.size(), true) -= same;
}

Bitfield contradicted_chunks(const HashRecord& known, const Manifest& hashed,
                             const std::vector<FileStamp>& stamps) {
  Bitfield chunks = unchanged_chunks(known, hashed.layout(), stamps);
  for (ChunkIndex i = chunks.next_set(0); i < chunks.size(); i = chunks.next_set(i + 1))
    if (known.chunk_hashes[i] == hashed.chunk_hashes[i]) chunks.reset(i);
  return chunks;
}

Result<Walked> walk_as_archive(const std::vector<fs::path>& paths, const ScanOptions& options) {
  WalkOptions how{options.name, true, options.tree};
  how.tree.archive = true;
  return walk_paths(paths, how);
}

// Stamps cover neither folders nor modes, so an archive is walked again.
Status check_metadata_unchanged(const Manifest& before, const Walked& again) {
  const Manifest& after = again.manifest;
  const auto changed = [&](std::string_view path) {
    return changed_while_hashed(path.empty() ? again.root : again.root / path);
  };
  for (std::size_t i = 0; i < std::min(before.entries.size(), after.entries.size()); ++i)
    if (before.entries[i] != after.entries[i] ||
        before.archive->entries[i] != after.archive->entries[i] ||
        before.archive->first_names[i] != after.archive->first_names[i])
      return changed(std::min(before.entries[i].path, after.entries[i].path));
  if (before.entries.size() != after.entries.size()) return changed("");
  const std::vector<std::string_view> folders = parent_folders(before);
  for (std::size_t i = 0; i < folders.size(); ++i)
    if (before.archive->folders[i] != after.archive->folders[i]) return changed(folders[i]);
  return {};
}

// An archive has the same chunks, so trying it needs no hashing.
void add_expected_archive(const std::vector<fs::path>& paths, const ScanOptions& options,
                          Manifest& manifest, std::vector<std::string>& notes) {
  const auto is_expected = [&] {
    return validate_manifest(manifest) &&
           content_id_of(encode_manifest(manifest)) == options.expected;
  };
  if (!options.expected || manifest.archive || is_expected()) return;
  auto walked = walk_as_archive(paths, options);
  if (!walked || walked->manifest.entries != manifest.entries) return;
  manifest.archive = std::move(walked->manifest.archive);
  if (is_expected())
    notes = std::move(walked->notes);
  else
    manifest.archive.reset();
}

}  // namespace

Result<Scan> scan_path(const fs::path& path, const ScanOptions& options) {
  return scan_paths({path}, options);
}

Result<Scan> scan_paths(const std::vector<fs::path>& paths, const ScanOptions& options) {
  P2P_ASSIGN(Walked walked,
             walk_paths(paths, {options.name, true, options.tree, options.on_refused}));
  P2P_TRY(prepare(walked.manifest,
                  paths.size() == 1 ? paths.front().string() : walked.manifest.name, options));
  auto manifest = std::make_shared<Manifest>(std::move(walked.manifest));
  P2P_ASSIGN(auto files,
             FileSet::open(manifest, walked.root, read_mode(options.tree), walked.parts));
  const std::int64_t first_look_ns =
      options.wall_clock_ns ? options.wall_clock_ns() : file_clock_ns();
  P2P_ASSIGN(const auto stamps, files->take_stamps());
  P2P_TRY(compare_stamps(*manifest, stamps, stamps, *files));
  // From here on a file that changes is noticed by the reads themselves, and after the last by a
  // second look.
  files->expect_stamps(stamps, FileSet::OnChange::kFail);
  const Layout layout = manifest->layout();
  auto trusted = options.known ? stamps : std::vector<FileStamp>();
  for (const auto& [device, file] : walked.devices)
    trusted = trusted_stamps(std::move(trusted), file);
  const Bitfield unknown = options.known && !options.rehashes
                               ? take_known(*manifest, *options.known, trusted)
                               : Bitfield(layout.chunk_count(), true);
  P2P_TRY(hash_readable_chunks(
      layout, *files, unknown, options.job,
      [&](ChunkIndex chunk, const Digest& digest) { manifest->chunk_hashes[chunk] = digest; }));
  auto stamps_after = stamps;
  if (unknown.count() > 0) P2P_SET(stamps_after, files->take_stamps());
  P2P_TRY(compare_stamps(*manifest, stamps, stamps_after, *files));
  if (manifest->archive && unknown.count() > 0) {
    P2P_ASSIGN(const Walked again, walk_as_archive(paths, options));
    P2P_TRY(check_metadata_unchanged(*manifest, again));
  }
  add_expected_archive(paths, options, *manifest, walked.notes);
  files->expect_stamps(stamps);  // now there are hashes to check it by
  HashRecord record = record_of(*manifest, stamps, stamps_after, first_look_ns);
  std::vector<FileStamp> suspects;
  if (options.known && options.rehashes)
    suspects = files->suspects_in(contradicted_chunks(*options.known, *manifest, stamps));
  return Scan{std::move(manifest),     std::move(files),
              std::move(record),       bytes_of_chunks(layout, unknown),
              std::move(walked.notes), std::move(walked.root),
              std::move(walked.parts), std::move(suspects)};
}

Result<Listing> list_path(const fs::path& path, const TreeOptions& tree) {
  P2P_ASSIGN(Walked walked, walk_paths({path}, {"older", false, tree}));
  P2P_TRY(prepare(walked.manifest, path.string(), {}));
  auto manifest = std::make_shared<const Manifest>(std::move(walked.manifest));
  P2P_ASSIGN(auto files, FileSet::open(manifest, walked.root, read_mode(tree)));
  return Listing{std::move(manifest), std::move(files)};
}

Result<std::unique_ptr<FileSet>> open_checked_source(std::shared_ptr<const Manifest> manifest,
                                                     const fs::path& given, const HashJob& job,
                                                     FileSet::Mode mode,
                                                     const FileSet::Parts& parts,
                                                     Bitfield* bad_chunks) {
  P2P_ASSIGN(const fs::path path, real_path(given));
  const auto other = [&](const std::string& how) {
    return corrupt_error(given.string(), " does not match the link: ", how);
  };
  std::error_code failure;
  if (fs::is_directory(path, failure) != (manifest->root == Manifest::Root::kFolder))
    return other("one is a file, the other a folder");
  P2P_ASSIGN(auto files, FileSet::open(manifest, path, mode, parts));
  auto stamps = files->take_stamps();
  if (!stamps) return proves_loss(stamps.error()) ? other(stamps.error().message) : stamps.error();
  std::size_t file = 0;
  for (const Entry& entry : manifest->entries) {
    if (!entry.is_file()) continue;
    if (const std::uint64_t bytes = (*stamps)[file++].size_bytes; bytes != entry.size_bytes)
      return other(absl::StrCat((entry.path.empty() ? path : path / entry.path).string(), " has ",
                                bytes, " bytes instead of ", entry.size_bytes));
  }
  files->expect_stamps(*stamps, FileSet::OnChange::kFail);
  const ChunkIndex count = manifest->layout().chunk_count();
  P2P_ASSIGN(const Bitfield good,
             check_readable_chunks(*manifest, *files, Bitfield(count, true), job));
  if (bad_chunks != nullptr) (*bad_chunks = Bitfield(count, true)) -= good;
  if (const ChunkIndex first = good.next_clear(0); first < count)
    return other(absl::StrCat(count - good.count(), " of ", count,
                              " chunks differ, the first is chunk ", first, ", which begins in ",
                              files->path_of(first).string()));
  files->expect_stamps(*std::move(stamps));
  return files;
}

}  // namespace p2p
