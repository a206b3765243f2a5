#include "release/release_check.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <map>
#include <utility>

#include "content/hash_chunks.h"
#include "net/log.h"
#include "storage/files/folders.h"
#include "storage/records/suspects.h"

namespace p2p::release {
namespace {

namespace fs = std::filesystem;

// It has no files unless this user can read both records.
Result<InstalledFiles> compare_with_records(const ReleasesFolder& folder, const ContentId& id) {
  const auto manifest = load_release_manifest(folder, id).value_or(nullptr);
  auto record = manifest ? load_stamps(folder, id, *manifest).value_or({}) : std::nullopt;
  if (!record) return InstalledFiles();
  return InstalledFiles::compare(folder.path_of(id), manifest, std::move(record));
}

// An archive may have modes, such as 0000, that only root can read.
Bitfield closed_chunks(const InstalledFiles& installed) {
  const Manifest& manifest = *installed.manifest;
  Bitfield chunks(manifest.layout().chunk_count());
  if (!manifest.archive || geteuid() == 0) return chunks;

  for (const ReleaseFile& file : installed.files)
    if ((manifest.archive->entries[file.entry].mode & S_IRUSR) == 0) file.mark_chunks(chunks);
  return chunks;
}

// As after `ln -sf ../shared/.env .env`. Its target may not exist yet.
bool is_linked_file(Looker& release, const fs::path& root, const std::string& path) {
  const FileStatus status = release.look(path).value_or(std::nullopt);
  std::error_code ignored;
  return status && S_ISLNK(status->st_mode) && !fs::is_directory(root / path, ignored);
}

// Returns whether the latest --then has changed the symlink's target, and then made the symlink.
bool links_to_output(const ReleasesFolder& folder, const std::string& path) {
  const fs::path current = folder.path() / "current";
  struct stat switched = {}, link = {}, target = {};
  if (lstat(current.c_str(), &switched) != 0 || lstat((current / path).c_str(), &link) != 0 ||
      !S_ISLNK(link.st_mode) || stat((current / path).c_str(), &target) != 0)
    return false;

  const std::int64_t changed = stamp_of(target).ctime_ns;
  return stamp_of(switched).ctime_ns <= changed && changed <= stamp_of(link).ctime_ns;
}

// A hook that has changed only a file's metadata, as by chown, has not edited it. Only the stamp
// can tell for a file that shares a chunk with a linked one.
Result<std::optional<fs::path>> find_edit(const InstalledFiles& installed, const Bitfield& linked) {
  const Manifest& manifest = *installed.manifest;
  Bitfield touched(linked.size());
  for (std::size_t i = 0; i < installed.files.size(); ++i) {
    const ReleaseFile& file = installed.files[i];
    if (file.change != FileChange::kRecorded || !file.is_present()) continue;
    if (is_cached_bytecode(manifest.entries[file.entry].path)) continue;
    file.mark_chunks(touched);

    const FileStamp& first = installed.record->files[i].stamp();
    const bool is_written =
        file.stamp.size_bytes != first.size_bytes || file.stamp.mtime_ns != first.mtime_ns;
    if (is_written && linked.next_set(file.chunks.first) < file.chunks.second)
      return {installed.reader->path_of_file(i)};
  }

  touched -= linked;
  touched -= closed_chunks(installed);
  P2P_ASSIGN(const Bitfield intact, check_chunks(manifest, *installed.reader, touched, {}));
  const ChunkIndex bad = touched.next_set_not_in(intact, 0);
  return bad < intact.size() ? std::optional(installed.reader->path_of(bad)) : std::nullopt;
}

Result<ReleaseChanges> find_accepted_changes(const ReleasesFolder& folder, const fs::path& root,
                                             const InstalledFiles& installed) {
  const Manifest& manifest = *installed.manifest;
  const Fd opened = open_folder(root);
  Looker release(opened.get(), root);
  ReleaseChanges changes;
  Bitfield linked(manifest.layout().chunk_count());
  for (const ReleaseFile& file : installed.files) {
    const p2p::Entry& entry = manifest.entries[file.entry];
    if (file.change == FileChange::kNone || file.is_present() || is_cached_bytecode(entry.path))
      continue;

    const bool is_restorable = file.change == FileChange::kRecorded && entry.size_bytes == 0;
    if (is_restorable) changes.empty_files.push_back(file.entry);
    if (is_linked_file(release, root, entry.path)) {
      file.mark_chunks(linked);
      const bool is_to_output = links_to_output(folder, entry.path);
      if (!changes.linked || is_to_output) changes.linked = {root / entry.path, is_to_output};
      continue;
    }
    if (!changes.removed) changes.removed = {root / entry.path};
    changes.removed->are_all_empty &= is_restorable;
  }

  if (!changes.removed) P2P_SET(changes.edited_by_hook, find_edit(installed, linked));
  return changes;
}

std::optional<ReleaseChanges::Missing> find_missing(const fs::path& root,
                                                    const InstalledFiles& installed) {
  std::optional<ReleaseChanges::Missing> missing;
  for (const ReleaseFile& file : installed.files) {
    if (file.change != FileChange::kMissing) continue;
    const std::string& inner = installed.manifest->entries[file.entry].path;
    const fs::path path = inner.empty() ? root : root / inner;
    if (struct stat status{}; lstat(path.c_str(), &status) == 0 || errno != ENOENT)
      return {{path, true}};
    if (!missing) missing = {path};
  }
  return missing;
}

// check_chunks() does not tell wrong bytes from unreadable ones.
Error damage_at(const ContentId& id, const InstalledFiles& installed, ChunkIndex chunk) {
  Bytes bytes(installed.manifest->layout().length_of(chunk));
  const Status read = installed.reader->read(chunk, 0, bytes);
  if (!read && read.error().code != ErrorCode::kCorrupt)
    return corrupt_error("release ", id.short_hex(), " cannot be verified: ", read.error().message);
  return corrupt_error("release ", id.short_hex(), " is corrupt: the data differs at or after ",
                       installed.reader->path_of(chunk).string());
}

Status save_hook_changes(const ReleasesFolder& folder, const ContentId& id) {
  P2P_ASSIGN(InstalledFiles installed, compare_with_records(folder, id));
  const auto is_new = [](const ReleaseFile& file) { return file.change > FileChange::kRecorded; };
  if (std::ranges::none_of(installed.files, is_new)) return {};

  HashRecord& record = *installed.record;
  const Layout layout = installed.manifest->layout();
  Bitfield chunks(layout.chunk_count());
  for (std::size_t i = 0; i < installed.files.size(); ++i) {
    if (!is_new(installed.files[i])) continue;
    installed.files[i].mark_chunks(chunks);
    installed.files[i].change = FileChange::kRecorded;
    record.files[i].withdraw();
  }

  installed.read_recorded_as_zeros();
  P2P_TRY(hash_readable_chunks(
      layout, *installed.reader, chunks -= closed_chunks(installed), {},
      [&](ChunkIndex chunk, const Digest& hash) { record.chunk_hashes[chunk] = hash; }));
  save_stamps(folder, id, record);
  return {};
}

}  // namespace

void record_installation(const ReleasesFolder& folder, const ContentId& id,
                         const std::shared_ptr<const Manifest>& manifest) {
  save_release_manifest(folder, id, *manifest);
  const auto files = FileSet::open(manifest, folder.path_of(id), FileSet::Mode::kRead);
  const auto stamps = files ? (*files)->take_stamps() : files.error();
  if (!stamps) return net::log_warn(stamps.error().message);
  save_stamps(folder, id,
              {manifest->chunk_bytes, evidence_of_own_writes(*stamps), manifest->chunk_hashes,
               manifest->cuts});
}

bool has_suspect_files(const ReleasesFolder& folder, const ContentId& id) {
  const Suspects suspects = load_user_suspects();
  if (suspects.empty()) return false;
  // A partial install has no saved stamps.
  const auto is_suspect = [&](const fs::path& path) {
    const auto status = stat_at(AT_FDCWD, path, {});
    return !status || (*status && suspects.contains(stamp_of(**status)));
  };
  std::error_code failure;
  for (fs::recursive_directory_iterator each(folder.path_of(id), failure), end;
       !failure && each != end; each.increment(failure))
    if (is_suspect(each->path())) return true;
  return is_suspect(folder.path_of(id)) || (failure && failure != std::errc::not_a_directory);
}

void record_hook_changes(const ReleasesFolder& folder, const ContentId& id) {
  if (const Status saved = save_hook_changes(folder, id); !saved)
    net::log_warn("cannot record what the hook has changed in release ", id.short_hex(), ": ",
                  saved.error().message);
}

bool has_changed_files(const ReleasesFolder& folder, const ContentId& id) {
  const auto installed = compare_with_records(folder, id);
  return !installed || std::ranges::any_of(installed->files, [](const ReleaseFile& file) {
    return file.change >= FileChange::kRewritten;
  });
}

IsPublished published_files(const ReleasesFolder& folder, const ContentId& id,
                            const fs::path& inner) {
  std::map<fs::path, FileEvidence> files;
  std::map<fs::path, fs::path> links;
  const auto manifest = load_release_manifest(folder, id).value_or(nullptr);
  if (const auto record = manifest ? load_stamps(folder, id, *manifest).value_or({}) : std::nullopt)
    for (std::size_t file = 0; const p2p::Entry& entry : manifest->entries) {
      file += entry.is_file();
      if (!entry.path.starts_with(inner.native())) continue;
      if (entry.is_file()) files[entry.path] = record->files[file - 1];
      if (entry.kind == p2p::Entry::Kind::kSymlink) links[entry.path] = entry.target;
    }

  return [root = folder.path_of(id), files = std::move(files),
          links = std::move(links)](const fs::path& path) {
    if (std::error_code ignored; links.contains(path))
      return links.at(path) == fs::read_symlink(root / path, ignored);
    struct stat now {};
    return files.contains(path) && lstat((root / path).c_str(), &now) == 0 &&
           files.at(path).holds(stamp_of(now), FileEvidence::Purpose::kKeepOwnFile);
  };
}

Result<ReleaseChanges> check_release(const ReleasesFolder& folder, const ContentId& id) {
  const auto manifest = load_release_manifest(folder, id);
  if (!manifest && manifest.error().cause == Cause::kOutOfResources) return manifest.error();
  // Several users may deploy to one folder, and only one of them can read its records.
  if (!manifest || !*manifest) {
    net::log_warn("release ", id.short_hex(), " is not verified: ",
                  manifest ? "its manifest was not saved" : manifest.error().message);
    return ReleaseChanges();
  }

  const fs::path root = folder.path_of(id);
  const auto record = load_stamps(folder, id, **manifest);
  P2P_ASSIGN(const InstalledFiles installed,
             InstalledFiles::compare(root, *manifest, record ? *record : std::nullopt));
  if (auto missing = find_missing(root, installed)) return ReleaseChanges{std::move(missing)};
  P2P_ASSIGN(ReleaseChanges changes, find_accepted_changes(folder, root, installed));

  Manifest expected = **manifest;
  Bitfield checked(expected.layout().chunk_count(), true);
  checked -= closed_chunks(installed);
  checked -= installed.chunks_with(FileChange::kHarmless);
  if (installed.record) expected.chunk_hashes = installed.record->chunk_hashes;
  installed.read_recorded_as_zeros();
  P2P_ASSIGN(const Bitfield intact, check_chunks(expected, *installed.reader, checked, {}));

  const Bitfield written = installed.chunks_with(FileChange::kRewritten);
  for (ChunkIndex bad = checked.next_set_not_in(intact, 0); bad < intact.size();
       bad = checked.next_set_not_in(intact, bad + 1)) {
    if (!record || !written.test(bad))  // only its stamp shows that a file was rewritten
      return damage_at(id, installed, bad);
    if (!changes.rewritten) changes.rewritten = installed.reader->path_of(bad);
  }

  if (record && !*record && intact.all()) record_installation(folder, id, *manifest);
  return changes;
}

}  // namespace p2p::release
