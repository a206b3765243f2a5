#include "storage/scan/scan.h"

#include <algorithm>
#include <array>
#include <set>
#include <string>
#include <tuple>

#include "absl/strings/str_cat.h"
#include "content/file_cuts.h"
#include "content/hash_chunks.h"
#include "content/name_pattern.h"
#include "content/part.h"
#include "content/private_entries.h"
#include "crypto/digest.h"
#include "os/state_file.h"
#include "storage/files/folders.h"
#include "storage/scan/scan_steps.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

// More changed paths than this go to ScanOptions::on_refused, if there is one.
constexpr std::size_t kMaxChangesInError = 20;

// The paths within a content that have changed during its scan.
struct ChangedPaths {
  std::set<std::string> entries, folders;
  bool empty() const { return entries.empty() && folders.empty(); }
};

// A folder's time changes with its entries, so a folder is named only if no entry has changed.
Error changed_while_hashed(const fs::path& root, const ChangedPaths& changed,
                           const OnRefused& on_refused) {
  const std::set<std::string>& paths = changed.entries.empty() ? changed.folders : changed.entries;
  const bool lists = on_refused && paths.size() > kMaxChangesInError;
  std::string names, excludes;
  for (const std::string& path : paths) {
    const std::string name = path.empty() ? root : root / path;
    const std::string exclude = path.empty() ? "" : " --exclude " + exclude_argument(path);
    if (lists)
      on_refused(absl::StrCat(name, " changed", exclude.empty() ? "" : "; skip it with", exclude));
    absl::StrAppend(&names, names.empty() ? "" : ", ", name);
    excludes += exclude;
  }
  if (lists) {
    names = absl::StrCat(paths.size(), " paths");
    excludes = " the --exclude flags listed above";
  }
  return corrupt_error(
      names, " changed while the content was being hashed; try again when nothing is writing there",
      excludes.empty() ? "" : ", or pass", excludes);
}

// The files whose stamps are not as the walk saw them.
ChangedPaths compare_stamps(const Manifest& manifest, const std::vector<FileStamp>& before,
                            const std::vector<FileStamp>& after) {
  ChangedPaths changed;
  std::size_t file = 0;
  for (const Entry& entry : manifest.entries) {
    if (!entry.is_file()) continue;
    if (!before[file].is_same_version(after[file])) changed.entries.insert(entry.path);
    ++file;
  }
  return changed;
}

// Takes the stamps of the files in these chunks again.
Result<std::vector<FileStamp>> restamp(const FileSet& files, const Manifest& manifest,
                                       const Bitfield& chunks,
                                       const std::vector<FileStamp>& before) {
  const std::vector<bool> entries = entries_in(manifest, chunks);
  P2P_ASSIGN(std::vector<FileStamp> now, files.present_stamps(&entries));
  for (std::size_t i = 0, file = 0; i < entries.size(); file += manifest.entries[i++].is_file())
    if (!entries[i] && manifest.entries[i].is_file()) now[file] = before[file];
  return now;
}

Result<Walked> walk_as_archive(const std::vector<fs::path>& paths, const ScanOptions& options) {
  WalkOptions how{options.name, true, options.tree};
  how.tree.archive = true;
  return walk_paths(paths, how);
}

// Stamps cover neither folders nor modes, so an archive is walked again.
void compare_archives(const Manifest& before, const Manifest& after, ChangedPaths& changed) {
  const auto described = [](const Manifest& manifest, std::size_t i) {
    const Archive& archive = *manifest.archive;
    return std::tie(manifest.entries[i], archive.entries[i],
                    manifest.entries[archive.first_names[i]].path);
  };
  std::size_t next = 0;
  for (std::size_t i = 0; i < before.entries.size(); ++i) {
    const std::string& path = before.entries[i].path;
    for (; next < after.entries.size() && after.entries[next].path < path; ++next)
      changed.entries.insert(after.entries[next].path);
    const bool is_there = next < after.entries.size() && after.entries[next].path == path;
    if (!is_there || described(before, i) != described(after, next++)) changed.entries.insert(path);
  }
  for (; next < after.entries.size(); ++next) changed.entries.insert(after.entries[next].path);
  if (!changed.empty()) return;

  const std::vector<std::string_view> folders = parent_folders(before);
  for (std::size_t i = 0; i < folders.size(); ++i)
    if (before.archive->folders[i] != after.archive->folders[i])
      changed.folders.emplace(folders[i]);
}

// Tries it with these excludes, and without any.
bool has_id(Manifest& manifest, const std::vector<std::string>& excludes, const ContentId& id) {
  const auto matches = [&](const std::vector<std::string>& patterns) {
    manifest.excludes = patterns;
    return validate_manifest(manifest) && content_id_of(encode_manifest(manifest)) == id;
  };
  return (!excludes.empty() && matches(excludes)) || matches({});
}

// Marks, excludes and metadata do not change the chunks, so trying them needs no hashing. The walk
// has set all marks and excludes. A release and its source differ in the mark of their top.
void adapt_to_expected(const std::vector<fs::path>& paths, const ScanOptions& options,
                       Manifest& manifest, std::vector<std::string>& notes) {
  const auto is_expected = [&, excludes = manifest.excludes] {
    return has_id(manifest, excludes, *options.expected);
  };
  if (is_expected() || manifest.archive) return;

  // A copy may have lost the group's access, and 0.9.0 has no marks for a group.
  const auto is_expected_with_any_top = [&] {
    return std::ranges::any_of(std::array{Audience::kOwner, Audience::kGroup, Audience::kEverybody},
                               [&](Audience top) {
                                 set_top_mark(manifest, top);
                                 return is_expected();
                               });
  };
  if (is_expected_with_any_top()) return;
  for (const Audience all : {Audience::kOwner, Audience::kGroup, Audience::kEverybody}) {
    if (!has_private_marks(manifest)) break;
    set_all_marks(manifest, all);
    if (is_expected_with_any_top()) return;
  }

  auto walked = walk_as_archive(paths, options);
  if (!walked || walked->manifest.entries != manifest.entries) return;
  manifest.archive = std::move(walked->manifest.archive);
  if (is_expected())
    notes = std::move(walked->notes);
  else
    manifest.archive.reset();
}

}  // namespace

Status prepare_for_hashing(Manifest& manifest, const std::string& given,
                           const ScanOptions& options) {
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
  if (options.tree.cuts_at_files && manifest.root == Manifest::Root::kFolder)
    manifest.cuts = cut_at_files(manifest.entries, manifest.chunk_bytes);
  manifest.chunk_hashes.resize(manifest.layout().chunk_count());
  const Status valid = validate_manifest(manifest);
  if (valid || valid.error().code != ErrorCode::kLimit) return valid;
  return valid.error().reworded(given, ": ", valid.error().message,
                                "; seed it in parts, or as a tar file");
}

Looks looks_on(const ChangeTimes& devices, std::vector<FileEvidence> files) {
  return {std::move(files), devices.purpose(), devices.lower_inodes()};
}

HashRecord record_of(const Manifest& manifest, Looks looks, std::int64_t first_look_ns) {
  for (FileEvidence& file : looks.files) {
    // A source may lie on a file system whose ctime is the time of creation.
    if (file.is_none() || file.stamp().mtime_ns > settled_before_ns(first_look_ns))
      file.withdraw();
    else
      file = FileEvidence::of_settled_read(file.stamp(), first_look_ns);
  }
  HashRecord record{manifest.chunk_bytes, std::move(looks.files), manifest.chunk_hashes,
                    manifest.cuts};
  if (!manifest.archive || !manifest.cuts) return record;

  const auto has_xattrs = [](const Metadata& each) { return !each.xattrs.empty(); };
  if (std::ranges::none_of(manifest.archive->entries, has_xattrs) &&
      looks.purpose != FileEvidence::Purpose::kSkipHashWithoutCtime && looks.lower_inodes.empty())
    record.no_xattrs_before_ns = settled_before_ns(first_look_ns);
  return record;
}

Bitfield take_known(Manifest& manifest, const ScanOptions& options, const Looks& looks) {
  Bitfield unknown(manifest.layout().chunk_count(), true);
  if (!options.known || options.rehashes) return unknown;

  manifest.chunk_hashes = recorded_hashes(*options.known, manifest.layout(), looks);
  if (options.other_selections != nullptr)
    options.other_selections->fill_in(manifest.chunk_hashes, unknown, manifest.layout(), looks);
  for (ChunkIndex i = 0; i < unknown.size(); ++i)
    if (manifest.chunk_hashes[i] != Digest()) unknown.reset(i);
  return unknown;
}

Bitfield contradicted_chunks(const HashRecord& known, const Manifest& hashed,
                             const std::vector<FileEvidence>& files) {
  const std::vector<Digest> hashes = recorded_hashes(known, hashed.layout(), {files});
  Bitfield chunks(static_cast<ChunkIndex>(hashes.size()));
  for (ChunkIndex i = 0; i < chunks.size(); ++i)
    if (hashes[i] != Digest() && hashes[i] != hashed.chunk_hashes[i]) chunks.set(i);
  return chunks;
}

Result<Scan> scan_path(const fs::path& path, const ScanOptions& options) {
  return scan_paths({path}, options);
}

Result<Scan> scan_paths(const std::vector<fs::path>& paths, const ScanOptions& options) {
  WalkOptions how = options.walk();
  if (options.expected) {
    how.tree.private_entries = PrivateEntries::kKeep;
    how.tree.records_excludes = true;
  }
  P2P_ASSIGN(Walked walked, walk_paths(paths, how));
  const std::int64_t walked_ns = file_clock_ns();
  P2P_TRY(prepare_for_hashing(
      walked.manifest, paths.size() == 1 ? paths.front().string() : walked.manifest.name, options));
  auto manifest = std::make_shared<Manifest>(std::move(walked.manifest));
  P2P_ASSIGN(auto files,
             FileSet::open(manifest, walked.root, read_mode(options.tree), walked.parts));
  const std::int64_t first_look_ns =
      options.wall_clock_ns ? options.wall_clock_ns() : walked.began_ns;
  const std::vector<FileStamp> stamps = std::move(walked.stamps);
  Looks looks = looks_on(walked.devices, evidence_of_looks(stamps));
  // From here on a file that changes is noticed by the reads themselves, and after the last by a
  // second look.
  files->expect(looks.files, FileSet::OnChange::kFail);
  const Layout layout = manifest->layout();
  const Bitfield unknown = take_known(*manifest, options, looks);
  const auto keep = [&](ChunkIndex chunk, const Digest& digest) {
    manifest->chunk_hashes[chunk] = digest;
  };
  Bitfield read = unknown;
  const TwinChunks twins = take_twins(read, twin_chunks(*manifest, hard_links_of(*manifest)));
  const Status hashed = hash_readable_chunks(layout, *files, read, options.job, keep);
  for (const auto& [twin, original] : twins) keep(twin, manifest->chunk_hashes[original]);
  if (!hashed && hashed.error().code != ErrorCode::kCorrupt) return hashed.error();

  const bool is_recent =
      unknown.none() ||
      (!unknown.all() && is_look_recent(stamps.size(), walked.began_ns, walked_ns));
  P2P_ASSIGN(const auto stamps_after,
             is_recent ? restamp(*files, *manifest, unknown, stamps) : files->present_stamps());
  ChangedPaths changed = compare_stamps(*manifest, stamps, stamps_after);
  if (manifest->archive && !is_recent) {
    const Result<Walked> again = walk_as_archive(paths, options);
    if (again) compare_archives(*manifest, again->manifest, changed);
    if (!again && changed.empty()) return again.error();
  }
  if (!changed.empty())
    return changed_while_hashed(walked.parts.empty() ? walked.root : fs::path(), changed,
                                options.on_refused);
  P2P_TRY(hashed);

  if (options.expected) adapt_to_expected(paths, options, *manifest, walked.notes);
  files->expect(looks.files);  // now there are hashes to check it by
  std::vector<FileStamp> suspects;
  if (options.known && options.rehashes)
    suspects = files->suspects_in(contradicted_chunks(*options.known, *manifest, looks.files));
  for (std::size_t i = 0; i < stamps.size(); ++i)
    if (!stamps_after[i].is_untouched_since(stamps[i])) looks.files[i].withdraw();
  HashRecord record = record_of(*manifest, std::move(looks), first_look_ns);
  return Scan{std::move(manifest),     std::move(files),
              std::move(record),       bytes_of_chunks(layout, unknown),
              std::move(walked.notes), std::move(walked.root),
              std::move(walked.parts), std::move(suspects)};
}

Result<Scan> scan_with_either_cuts(ScanOptions options,
                                   const std::function<Result<Scan>(const ScanOptions&)>& scan) {
  if (!options.expected) return scan(options);
  const auto is_expected = [&](const Result<Scan>& scanned) {
    return scanned && content_id_of(encode_manifest(*scanned->manifest)) == options.expected;
  };

  // A name that the first cuts refuse may be right for the others.
  std::vector<std::string> refused;
  const OnRefused on_refused = options.on_refused;
  if (on_refused) options.on_refused = [&](const std::string& line) { refused.push_back(line); };
  Result<Scan> first = scan(options);
  const bool is_final = first ? first->manifest->root == Manifest::Root::kFile
                              : first.error().code == ErrorCode::kInterrupted;
  if (is_final || is_expected(first)) return first;

  options.tree.cuts_at_files = !options.tree.cuts_at_files;
  options.on_refused = nullptr;
  Result<Scan> second = scan(options);
  if (is_expected(second)) return second;

  for (const std::string& line : refused) on_refused(line);
  return first;
}

Result<Listing> list_path(const fs::path& path, const TreeOptions& tree, const Manifest* expected) {
  ScanOptions options{.tree = tree};
  options.tree.cuts_at_files = true;  // for all names
  P2P_ASSIGN(Walked walked, walk_paths({path}, {"older", false, options.tree, nullptr, expected}));
  P2P_TRY(prepare_for_hashing(walked.manifest, path.string(), options));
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
  files->expect(evidence_of_looks(*stamps), FileSet::OnChange::kFail);
  const ChunkIndex count = manifest->layout().chunk_count();
  P2P_ASSIGN(const Bitfield good,
             check_readable_chunks(*manifest, *files, Bitfield(count, true), job));
  if (bad_chunks != nullptr) (*bad_chunks = Bitfield(count, true)) -= good;
  if (const ChunkIndex first = good.next_clear(0); first < count)
    return other(absl::StrCat(count - good.count(), " of ", count,
                              " chunks differ, the first is chunk ", first, ", which begins in ",
                              files->path_of(first).string()));
  files->expect(evidence_of_looks(*stamps));
  return files;
}

}  // namespace p2p
