#include "release/release_check.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <map>
#include <utility>

#include "content/hash_chunks.h"
#include "crypto/digest.h"
#include "net/log.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "storage/download/target_folders.h"
#include "storage/files/file_set.h"
#include "storage/records/hash_record.h"
#include "storage/records/suspects.h"

namespace p2p::release {
namespace {

namespace fs = std::filesystem;

Digest record_key(const ContentId& id) { return Digest{id.bytes}; }

void write_record(const fs::path& file, ByteView bytes) {
  Status saved = make_folder(file.parent_path(), 0700);
  if (saved) saved = write_private_file(file, std::string(text_of(bytes)), Replace::kYes);
  if (!saved) net::log_warn(saved.error().message);
}

// Nothing if the saved manifest is missing or damaged.
Result<std::optional<std::string>> saved_manifest(const ReleasesFolder& folder,
                                                  const ContentId& id) {
  P2P_ASSIGN(auto encoded, read_replaceable_file(folder.manifest_of(id), kMaxManifestBytes));
  if (encoded && content_id_of(bytes_of(*encoded)) != id) encoded.reset();
  return encoded;
}

// Nothing if it was not saved, or is damaged.
Result<std::optional<HashRecord>> saved_stamps(const ReleasesFolder& folder, const ContentId& id,
                                               const Manifest& manifest) {
  P2P_ASSIGN(const auto text, read_replaceable_file(folder.stamps_of(id), kMaxManifestBytes));
  auto record = decode_hash_record(text ? bytes_of(*text) : ByteView(), record_key(id));
  const bool fits =
      record && record->chunk_hashes.size() == manifest.chunk_hashes.size() &&
      std::ssize(record->stamps) == std::ranges::count_if(manifest.entries, &p2p::Entry::is_file);
  return fits ? std::optional(*std::move(record)) : std::nullopt;
}

// Python rewrites it whenever the time of its source differs, and whenever it is missing.
bool is_cached_bytecode(const fs::path& path) {
  return path.extension() == ".pyc" && path.parent_path().filename() == "__pycache__";
}

bool has_become_symlink(const fs::path& root, fs::path inner) {
  for (std::error_code ignored; !inner.empty(); inner = inner.parent_path())
    if (fs::is_symlink(root / inner, ignored)) return true;
  return false;
}

enum class FileChange {
  kNone,
  kRecorded,  // by a hook
  kHarmless,  // bytecode, or a symlink
  kRewritten,
  kMissing,
};

struct ReleaseFile {
  std::size_t entry;
  std::pair<ChunkIndex, ChunkIndex> chunks;
  FileChange change;
  bool is_present;

  void mark_chunks(Bitfield& set) const {
    for (ChunkIndex chunk = chunks.first; chunk < chunks.second; ++chunk) set.set(chunk);
  }
};

// A release's files, compared with their stamps.
struct InstalledFiles {
  std::shared_ptr<const Manifest> manifest;
  std::optional<HashRecord> record;  // without it, all files count as rewritten
  std::unique_ptr<FileSet> reader;
  std::vector<ReleaseFile> files = {};

  Bitfield chunks_with(FileChange change) const {
    Bitfield chunks(manifest->layout().chunk_count());
    for (const ReleaseFile& file : files)
      if (file.change == change) file.mark_chunks(chunks);
    return chunks;
  }

  void read_recorded_as_zeros() const {
    FileSet::Substitutes zeros;
    for (std::size_t i = 0; i < files.size(); ++i)
      if (files[i].change == FileChange::kRecorded) zeros[i] = {};
    reader->substitute(std::move(zeros));
  }
};

Result<InstalledFiles> compare_files(const fs::path& root,
                                     const std::shared_ptr<const Manifest>& manifest,
                                     std::optional<HashRecord> record) {
  InstalledFiles found{manifest, std::move(record)};
  P2P_ASSIGN(found.reader, FileSet::open(manifest, root, FileSet::Mode::kRead));
  P2P_ASSIGN(const std::vector<FileStamp> now, found.reader->present_stamps());

  const auto change_of = [&](std::size_t file, const std::string& path) {
    using enum FileChange;
    if (found.record && found.record->stamps[file].inode == 0) return kRecorded;
    if (found.record && found.record->stamps[file] == now[file]) return kNone;
    if (is_cached_bytecode(path)) return kHarmless;
    if (now[file] != FileStamp()) return kRewritten;
    return has_become_symlink(root, path) ? kHarmless : kMissing;
  };
  const Layout layout = manifest->layout();
  for (std::uint64_t i = 0, offset = 0; i < manifest->entries.size(); ++i) {
    const p2p::Entry& entry = manifest->entries[i];
    if (!entry.is_file()) continue;
    found.files.push_back({i, layout.chunks_touching(offset, offset + entry.size_bytes),
                           change_of(found.files.size(), entry.path),
                           now[found.files.size()] != FileStamp()});
    offset += entry.size_bytes;
  }
  return found;
}

// It has no files unless this user can read both records.
Result<InstalledFiles> compare_with_records(const ReleasesFolder& folder, const ContentId& id) {
  const auto manifest = load_release_manifest(folder, id).value_or(nullptr);
  auto record = manifest ? saved_stamps(folder, id, *manifest).value_or({}) : std::nullopt;
  if (!record) return InstalledFiles();
  return compare_files(folder.path_of(id), manifest, std::move(record));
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

// A hook that has changed only a file's metadata, as by chown, has not edited it.
Result<ReleaseChanges> accepted_changes(const fs::path& root, const InstalledFiles& installed) {
  const Manifest& manifest = *installed.manifest;
  ReleaseChanges changes;
  Bitfield touched(manifest.layout().chunk_count());
  bool can_restore = true;
  for (const ReleaseFile& file : installed.files) {
    const p2p::Entry& entry = manifest.entries[file.entry];
    if (file.change == FileChange::kNone || is_cached_bytecode(entry.path)) continue;
    if (file.change == FileChange::kRecorded) file.mark_chunks(touched);
    if (file.is_present) continue;

    if (!changes.removed) changes.removed = root / entry.path;
    can_restore &= file.change == FileChange::kRecorded && entry.size_bytes == 0;
    if (can_restore) changes.empty_files.push_back(file.entry);
  }
  if (!can_restore) changes.empty_files.clear();
  if (changes.removed) return changes;

  touched -= closed_chunks(installed);
  P2P_ASSIGN(const Bitfield intact, check_chunks(manifest, *installed.reader, touched, {}));
  if (const ChunkIndex bad = touched.next_set_not_in(intact, 0); bad < intact.size())
    changes.edited_by_hook = installed.reader->path_of(bad);
  return changes;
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
    record.stamps[i].inode = 0;
  }

  installed.read_recorded_as_zeros();
  P2P_TRY(hash_readable_chunks(
      layout, *installed.reader, chunks -= closed_chunks(installed), {},
      [&](ChunkIndex chunk, const Digest& hash) { record.chunk_hashes[chunk] = hash; }));
  write_record(folder.stamps_of(id), encode_hash_record(record, record_key(id)));
  return {};
}

Status remove_if_symlink(const fs::path& path) {
  if (std::error_code ignored; fs::is_symlink(path, ignored) && unlink(path.c_str()) != 0)
    return system_error("remove the symlink", path, errno);
  return {};
}

// `parent` is the open folder of `path`.
Status create_empty_file(int parent, const fs::path& path, const Manifest& manifest,
                         std::size_t entry, RestoreJob job) {
  P2P_TRY(remove_if_symlink(path));
  const Opened file = try_open_beneath(parent, path.filename(), O_WRONLY | O_CREAT | O_EXCL,
                                       manifest.archive ? 0600 : 0666);
  if (!file.fd) return open_error(path, file.error_number);

  if (!manifest.archive) return finish_mode(file, manifest.entries[entry], job, path);
  job.keeps_access = false;
  return restore_metadata(file.fd.get(), manifest.archive->entries[entry], job, path);
}

}  // namespace

void save_release_manifest(const ReleasesFolder& folder, const ContentId& id,
                           const Manifest& manifest) {
  const auto saved = saved_manifest(folder, id);
  if (!saved) return net::log_warn(saved.error().message);
  if (!*saved) write_record(folder.manifest_of(id), encode_manifest(manifest));
}

void record_installation(const ReleasesFolder& folder, const ContentId& id,
                         const std::shared_ptr<const Manifest>& manifest) {
  save_release_manifest(folder, id, *manifest);
  const auto files = FileSet::open(manifest, folder.path_of(id), FileSet::Mode::kRead);
  const auto stamps = files ? (*files)->take_stamps() : files.error();
  if (!stamps) return net::log_warn(stamps.error().message);
  write_record(folder.stamps_of(id), encode_hash_record({manifest->chunk_bytes, *stamps,
                                                         manifest->chunk_hashes, manifest->cuts},
                                                        record_key(id)));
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

Result<std::shared_ptr<const Manifest>> load_release_manifest(const ReleasesFolder& folder,
                                                              const ContentId& id) {
  P2P_ASSIGN(const auto encoded, saved_manifest(folder, id));
  if (!encoded) return {nullptr};
  P2P_ASSIGN(Manifest decoded, decode_manifest(bytes_of(*encoded)));
  return std::make_shared<const Manifest>(std::move(decoded));
}

bool has_changed_files(const ReleasesFolder& folder, const ContentId& id) {
  const auto installed = compare_with_records(folder, id);
  return !installed || std::ranges::any_of(installed->files, [](const ReleaseFile& file) {
    return file.change >= FileChange::kRewritten;
  });
}

IsPublished published_files(const ReleasesFolder& folder, const ContentId& id,
                            const fs::path& inner) {
  std::map<fs::path, FileStamp> files;
  std::map<fs::path, fs::path> links;
  const auto manifest = load_release_manifest(folder, id).value_or(nullptr);
  if (const auto record =
          manifest ? saved_stamps(folder, id, *manifest).value_or({}) : std::nullopt)
    for (std::size_t file = 0; const p2p::Entry& entry : manifest->entries) {
      file += entry.is_file();
      if (!entry.path.starts_with(inner.native())) continue;
      if (entry.is_file()) files[entry.path] = record->stamps[file - 1];
      if (entry.kind == p2p::Entry::Kind::kSymlink) links[entry.path] = entry.target;
    }

  return [root = folder.path_of(id), files = std::move(files),
          links = std::move(links)](const fs::path& path) {
    if (std::error_code ignored; links.contains(path))
      return links.at(path) == fs::read_symlink(root / path, ignored);
    struct stat now {};
    return files.contains(path) && lstat((root / path).c_str(), &now) == 0 &&
           files.at(path) == stamp_of(now);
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
  const auto record = saved_stamps(folder, id, **manifest);
  P2P_ASSIGN(const InstalledFiles installed,
             compare_files(root, *manifest, record ? *record : std::nullopt));
  Manifest expected = **manifest;
  for (const ReleaseFile& file : installed.files)
    if (file.change == FileChange::kMissing)
      return corrupt_error(
          system_error("find", root / expected.entries[file.entry].path, ENOENT).message);
  P2P_ASSIGN(ReleaseChanges changes, accepted_changes(root, installed));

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
      return corrupt_error("the data differs at or after " +
                           installed.reader->path_of(bad).string());
    if (!changes.rewritten) changes.rewritten = installed.reader->path_of(bad);
  }

  if (record && !*record && intact.all()) record_installation(folder, id, *manifest);
  return changes;
}

Status restore_empty_files(const ReleasesFolder& folder, const ContentId& id,
                           const std::vector<std::size_t>& entries, Restore restore) {
  const fs::path root = folder.path_of(id);
  P2P_ASSIGN(const auto manifest, load_release_manifest(folder, id));
  if (!manifest) return system_error("find", folder.manifest_of(id), ENOENT);
  const Fd opened = open_folder(root);
  if (!opened) return system_error("open the folder", root, errno);
  net::log_info("restoring ", (root / manifest->entries[entries.front()].path).string(),
                ", since --then runs again");

  // The folders that are still there keep the permissions that a hook has given them.
  std::vector<bool> chosen(manifest->entries.size());
  for (const std::size_t entry : entries) chosen[entry] = true;
  std::vector<ContentFolder> missing;
  for (const ContentFolder& each : folders_of(*manifest, chosen, restore)) {
    P2P_TRY(remove_if_symlink(root / each.path));
    if (!may_exist(root / each.path)) missing.push_back(each);
  }

  RestoreJob job{.restore = restore, .file_system = FileSystem::at(root)};
  TargetFolders folders(std::move(missing), opened.get(), root, job);
  P2P_TRY(folders.prepare(false));
  for (const std::size_t entry : entries) {
    const std::string& path = manifest->entries[entry].path;
    P2P_ASSIGN(const int parent, folders.open_for_change(folder_part(path)));
    P2P_TRY(create_empty_file(parent, root / path, *manifest, entry, job));
  }
  return folders.finish(false);
}

}  // namespace p2p::release
