#include "release/release_check.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <map>
#include <utility>

#include "content/hash_chunks.h"
#include "net/log.h"
#include "os/remove_tree.h"
#include "os/state_file.h"
#include "release/hook_changes.h"
#include "storage/files/folders.h"
#include "storage/records/suspects.h"

namespace p2p::release {
namespace {

namespace fs = std::filesystem;

// Restoring a backup may round a file's time.
constexpr std::int64_t kCopiedTimeErrorNs = 1'000'000;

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
  if (!folder.switch_time_ns() || lstat(current.c_str(), &switched) != 0 ||
      lstat((current / path).c_str(), &link) != 0 || !S_ISLNK(link.st_mode) ||
      stat((current / path).c_str(), &target) != 0)
    return false;

  const std::int64_t changed = stamp_of(target).ctime_ns, linked = stamp_of(link).ctime_ns;
  // --shared may create the target, link it and switch within one tick of the clock.
  const auto id = folder.current();
  if (linked == stamp_of(switched).ctime_ns && id && may_exist(folder.published_copy(*id)))
    return false;
  if (changed < stamp_of(switched).ctime_ns || changed > linked) return false;

  // So may the installation create a published file to which the hook links.
  std::error_code ignored;
  const fs::path inner =
      fs::canonical(current / path, ignored).lexically_relative(fs::canonical(current, ignored));
  return !id || !published_files(folder, *id, inner)(inner);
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
  touched -= installed.closed_chunks();
  P2P_ASSIGN(const Bitfield intact, check_chunks(manifest, *installed.reader, touched, {}));
  const ChunkIndex bad = touched.next_set_not_in(intact, 0);
  return bad < intact.size() ? std::optional(installed.reader->path_of(bad)) : std::nullopt;
}

// For a release whose hooks were not recorded.
Result<ReleaseChanges> guess_hook_changes(const ReleasesFolder& folder, const fs::path& root,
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
      if (!links_to_output(folder, entry.path)) continue;
      if (!changes.linked_to_output) changes.linked_to_output = {root / entry.path};
      changes.linked_to_output->entries.push_back(file.entry);
      continue;
    }
    if (!changes.removed) changes.removed = {root / entry.path};
    changes.removed->are_all_empty &= is_restorable;
  }

  if (!changes.removed) P2P_SET(changes.edited_by_hook, find_edit(installed, linked));
  return changes;
}

Result<std::optional<ReleaseChanges::Missing>> find_missing(
    const InstalledFiles& installed, const ReleaseTree& tree,
    const std::optional<PathRecord>& paths) {
  P2P_ASSIGN(const std::vector<std::size_t> entries, missing_entries(installed, tree, paths));
  std::optional<ReleaseChanges::Missing> missing;
  for (const std::size_t entry : entries) {
    const fs::path path = tree.shown(tree.index_of(entry));
    if (struct stat status{}; lstat(path.c_str(), &status) == 0 || errno != ENOENT)
      return {{{path, true}}};
    if (!missing) missing = {path};
  }
  return missing;
}

// `installed` has only those rewritten files left that are not known to be intact.
std::optional<ReleaseChanges::Edited> find_edited(const InstalledFiles& installed,
                                                  const Bitfield& checked, const Bitfield& bad) {
  const Layout layout = installed.manifest->layout();
  const auto is_only_cause = [&](const ReleaseFile& file) {
    for (ChunkIndex chunk = file.chunks.first; chunk < file.chunks.second; ++chunk)
      if (bad.test(chunk) &&
          std::ranges::all_of(installed.spans_of(layout, chunk), [&](const auto& span) {
            return span.file == &file || span.file->change == FileChange::kNone;
          }))
        return true;
    return false;
  };

  std::optional<ReleaseChanges::Edited> edited;
  bool is_named_written = false;
  for (std::size_t i = 0; i < installed.files.size(); ++i) {
    const ReleaseFile& file = installed.files[i];
    if (file.change != FileChange::kRewritten) continue;
    const bool is_written =
        installed.record &&
        std::abs(file.stamp.mtime_ns - installed.record->files[i].stamp().mtime_ns) >
            kCopiedTimeErrorNs;
    const bool has_size = installed.has_published_size(file);
    if (has_size && !file.touches(bad) && (!is_written || file.is_within(checked))) continue;

    if (!edited) edited = {installed.reader->path_of_file(i)};
    edited->entries.push_back(file.entry);
    if (edited->is_certain) continue;
    edited->is_certain = !has_size || is_only_cause(file);
    if (edited->is_certain || (is_written && !std::exchange(is_named_written, true)))
      edited->path = installed.reader->path_of_file(i);
  }
  return edited;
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

// A release with its records, as far as this user can read them.
struct RecordedRelease {
  static Result<RecordedRelease> open(const ReleasesFolder& folder, const ContentId& id,
                                      const std::shared_ptr<const Manifest>& manifest,
                                      std::optional<HashRecord> stamps) {
    P2P_ASSIGN(ReleaseTree tree, ReleaseTree::open(folder, id, *manifest));
    auto paths = PathRecord::load(folder, id, tree).value_or({});
    P2P_ASSIGN(InstalledFiles installed,
               InstalledFiles::compare(folder.path_of(id), manifest, std::move(stamps)));
    return RecordedRelease{std::move(tree), std::move(paths), std::move(installed)};
  }

  ReleaseTree tree;
  std::optional<PathRecord> paths;
  InstalledFiles installed;
};

// The files that a part lacks are recorded like those that a hook has removed.
Result<HashRecord> stamps_of_part(const fs::path& root,
                                  const std::shared_ptr<const Manifest>& manifest) {
  P2P_ASSIGN(InstalledFiles installed, InstalledFiles::compare(root, manifest, std::nullopt));
  std::vector<FileStamp> stamps;
  for (const ReleaseFile& file : installed.files) stamps.push_back(file.stamp);
  HashRecord record{manifest->chunk_bytes, evidence_of_own_writes(stamps), manifest->chunk_hashes,
                    manifest->cuts};

  for (std::size_t i = 0; i < installed.files.size(); ++i) {
    ReleaseFile& file = installed.files[i];
    if (file.is_present()) continue;
    file.change = FileChange::kRecorded;
    record.files[i] = FileEvidence::none(manifest->entries[file.entry].size_bytes);
  }

  Bitfield mixed = installed.chunks_with(FileChange::kRecorded);
  mixed -= installed.wholly_recorded_chunks();
  mixed -= installed.closed_chunks();
  installed.read_recorded_as_zeros();
  P2P_TRY(hash_readable_chunks(
      manifest->layout(), *installed.reader, mixed, {},
      [&](ChunkIndex chunk, const Digest& hash) { record.chunk_hashes[chunk] = hash; }));
  return record;
}

// The stamps come last: a release without them is verified, and then recorded again.
Status save_first_records(const ReleasesFolder& folder, const ContentId& id,
                          const std::shared_ptr<const Manifest>& manifest) {
  for (const fs::path& earlier : {folder.stamps_of(id), folder.paths_of(id), folder.originals(id)})
    P2P_TRY(remove_tree(earlier));

  P2P_ASSIGN(const ReleaseTree tree, ReleaseTree::open(folder, id, *manifest));
  auto paths = PathRecord::take(tree);
  if (paths) paths->knows_all_hooks = true;
  warn_unless(paths ? paths->save(folder, id) : paths.error());

  if (!folder.has(id)) {
    P2P_ASSIGN(const HashRecord record, stamps_of_part(folder.path_of(id), manifest));
    return save_stamps(folder, id, record);
  }
  P2P_ASSIGN(const auto files, FileSet::open(manifest, folder.path_of(id), FileSet::Mode::kRead));
  P2P_ASSIGN(const auto stamps, files->take_stamps());
  return save_stamps(folder, id,
                     {manifest->chunk_bytes, evidence_of_own_writes(stamps), manifest->chunk_hashes,
                      manifest->cuts});
}

}  // namespace

void record_installation(const ReleasesFolder& folder, const ContentId& id,
                         const std::shared_ptr<const Manifest>& manifest) {
  save_release_manifest(folder, id, *manifest);
  warn_unless(save_first_records(folder, id, manifest));
}

bool has_suspect_files(const ReleasesFolder& folder, const ContentId& id) {
  const Suspects suspects = load_user_suspects();
  if (suspects.empty()) return false;
  // A part that an earlier version has installed has no saved stamps.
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

void record_harmless_changes(const ReleasesFolder& folder, const ContentId& id) {
  const auto manifest = load_release_manifest(folder, id).value_or(nullptr);
  auto stamps = manifest ? load_stamps(folder, id, *manifest).value_or({}) : std::nullopt;
  if (!stamps) return;
  auto installed = InstalledFiles::compare(folder.path_of(id), manifest, std::move(stamps));
  warn_unless(installed ? accept_harmless_changes(folder, id, *installed) : installed.error());
}

bool has_changed_files(const ReleasesFolder& folder, const ContentId& id) {
  const auto manifest = load_release_manifest(folder, id).value_or(nullptr);
  if (!manifest) return false;
  const auto release =
      RecordedRelease::open(folder, id, manifest, load_stamps(folder, id, *manifest).value_or({}));
  if (!release) return true;

  const auto missing = missing_entries(release->installed, release->tree, release->paths);
  return !missing || !missing->empty() ||
         std::ranges::count(release->installed.files, FileChange::kRewritten,
                            &ReleaseFile::change) > 0;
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

  warn_unless(end_interrupted_hook(folder, id));
  const auto record = load_stamps(folder, id, **manifest);
  P2P_ASSIGN(RecordedRelease release,
             RecordedRelease::open(folder, id, *manifest, record ? *record : std::nullopt));
  InstalledFiles& installed = release.installed;
  P2P_ASSIGN(auto missing, find_missing(installed, release.tree, release.paths));
  if (missing) return ReleaseChanges{std::move(missing)};

  ReleaseChanges changes;
  if (!release.paths || !release.paths->knows_all_hooks)
    P2P_SET(changes, guess_hook_changes(folder, folder.path_of(id), installed));

  Manifest expected = **manifest;
  Bitfield checked(expected.layout().chunk_count(), true);
  checked -= installed.closed_chunks();
  checked -= installed.wholly_recorded_chunks();
  checked -= installed.chunks_with(FileChange::kHarmless);
  if (installed.record) expected.chunk_hashes = installed.record->chunk_hashes;
  installed.read_recorded_as_zeros();
  P2P_ASSIGN(const Bitfield intact, check_chunks(expected, *installed.reader, checked, {}));

  // Only its stamp shows that a file was rewritten.
  Bitfield bad = checked, damaged = checked;
  bad -= intact;
  damaged -= intact;
  if (record) damaged -= installed.chunks_with(FileChange::kRewritten);
  if (!damaged.none()) return damage_at(id, installed, damaged.next_set(0));

  if (installed.trust_within(intact)) warn_unless(save_stamps(folder, id, *installed.record));
  changes.edited = find_edited(installed, checked, bad);
  if (!record || *record || changes.edited || changes.removed) return changes;

  // New stamps also vouch for the chunks that were left out above, such as those with bytecode.
  Bitfield unproven(intact.size(), true);
  unproven -= intact;
  P2P_ASSIGN(const Bitfield proven, check_chunks(expected, *installed.reader, unproven, {}));
  unproven -= proven;
  if (unproven.none()) record_installation(folder, id, *manifest);
  return changes;
}

}  // namespace p2p::release
