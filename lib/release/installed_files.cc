#include "release/installed_files.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <string>

#include "content/hash_chunks.h"
#include "crypto/digest.h"
#include "net/log.h"
#include "os/private_file.h"
#include "os/reflink.h"
#include "os/state_file.h"

namespace p2p::release {
namespace {

namespace fs = std::filesystem;

Digest record_key(const ContentId& id) { return Digest{id.bytes}; }

constexpr std::size_t kFileDataBlockBytes = 1 << 20;

// Nothing if the saved manifest is missing or damaged.
Result<std::optional<std::string>> saved_manifest(const ReleasesFolder& folder,
                                                  const ContentId& id) {
  P2P_ASSIGN(auto encoded, read_replaceable_file(folder.manifest_of(id), kMaxManifestBytes));
  if (encoded && content_id_of(bytes_of(*encoded)) != id) encoded.reset();
  return encoded;
}

bool has_become_symlink(const fs::path& root, fs::path inner) {
  for (std::error_code ignored; !inner.empty(); inner = inner.parent_path())
    if (fs::is_symlink(root / inner, ignored)) return true;
  return false;
}

}  // namespace

Result<std::shared_ptr<const Manifest>> load_release_manifest(const ReleasesFolder& folder,
                                                              const ContentId& id) {
  P2P_ASSIGN(const auto encoded, saved_manifest(folder, id));
  if (!encoded) return {nullptr};
  P2P_ASSIGN(Manifest decoded, decode_manifest(bytes_of(*encoded)));
  return std::make_shared<const Manifest>(std::move(decoded));
}

Result<std::optional<HashRecord>> load_stamps(const ReleasesFolder& folder, const ContentId& id,
                                              const Manifest& manifest) {
  P2P_ASSIGN(const auto text, read_replaceable_file(folder.stamps_of(id), kMaxManifestBytes));
  auto record = decode_hash_record(text ? bytes_of(*text) : ByteView(), record_key(id));
  const bool fits =
      record && record->chunk_hashes.size() == manifest.chunk_hashes.size() &&
      std::ssize(record->files) == std::ranges::count_if(manifest.entries, &p2p::Entry::is_file);
  return fits ? std::optional(*std::move(record)) : std::nullopt;
}

void save_release_manifest(const ReleasesFolder& folder, const ContentId& id,
                           const Manifest& manifest) {
  const auto saved = saved_manifest(folder, id);
  if (!saved) return net::log_warn(saved.error().message);
  if (!*saved) warn_unless(write_release_record(folder.manifest_of(id), encode_manifest(manifest)));
}

Status save_stamps(const ReleasesFolder& folder, const ContentId& id, const HashRecord& record) {
  return write_release_record(folder.stamps_of(id), encode_hash_record(record, record_key(id)));
}

Status write_release_record(const fs::path& file, ByteView bytes) {
  P2P_TRY(make_folder(file.parent_path(), 0700));
  return write_private_file(file, std::string(text_of(bytes)), Replace::kYes);
}

void warn_unless(const Status& status) {
  if (!status) net::log_warn(status.error().message);
}

Status copy_file_data(int from, int to, std::uint64_t bytes, const fs::path& shown) {
  if (reflink(from, to)) return {};
  Bytes block;
  for (std::uint64_t at = 0; at < bytes; at += block.size()) {
    block.resize(std::min<std::uint64_t>(bytes - at, kFileDataBlockBytes));
    P2P_TRY(read_all(from, block.data(), block.size(), static_cast<off_t>(at), shown));
    P2P_TRY(write_all(to, block.data(), block.size(), static_cast<off_t>(at), shown));
  }
  return {};
}

bool have_same_data(int one, int other, std::uint64_t bytes) {
  Bytes first, second;
  for (std::uint64_t at = 0; at < bytes && first == second; at += first.size()) {
    first.resize(std::min<std::uint64_t>(bytes - at, kFileDataBlockBytes));
    second.resize(first.size());
    if (try_read_all(one, first.data(), first.size(), static_cast<off_t>(at)) != 0 ||
        try_read_all(other, second.data(), second.size(), static_cast<off_t>(at)) != 0)
      return false;
  }
  return first == second;
}

bool is_cached_bytecode(const fs::path& path) {
  return path.extension() == ".pyc" && path.parent_path().filename() == "__pycache__";
}

Result<InstalledFiles> InstalledFiles::compare(const fs::path& root,
                                               const std::shared_ptr<const Manifest>& manifest,
                                               std::optional<HashRecord> record) {
  InstalledFiles found{manifest, std::move(record)};
  P2P_ASSIGN(found.reader, FileSet::open(manifest, root, FileSet::Mode::kRead));
  P2P_ASSIGN(const std::vector<FileStamp> now, found.reader->present_stamps());

  const auto change_of = [&](std::size_t file, const std::string& path) {
    using enum FileChange;
    if (found.record && found.record->files[file].is_none()) return kRecorded;
    if (found.record &&
        found.record->files[file].holds(now[file], FileEvidence::Purpose::kKeepOwnFile))
      return kNone;
    if (is_cached_bytecode(path)) return kHarmless;
    if (now[file].exists()) return kRewritten;
    return has_become_symlink(root, path) ? kHarmless : kMissing;
  };
  const Layout layout = manifest->layout();
  for (std::uint64_t i = 0, offset = 0; i < manifest->entries.size(); ++i) {
    const p2p::Entry& entry = manifest->entries[i];
    if (!entry.is_file()) continue;
    found.files.push_back({i, offset, layout.chunks_touching(offset, offset + entry.size_bytes),
                           change_of(found.files.size(), entry.path), now[found.files.size()]});
    offset += entry.size_bytes;
  }
  return found;
}

Bitfield InstalledFiles::chunks_with(FileChange change) const {
  Bitfield chunks(manifest->layout().chunk_count());
  for (const ReleaseFile& file : files)
    if (file.change == change) file.mark_chunks(chunks);
  return chunks;
}

Bitfield InstalledFiles::wholly_recorded_chunks() const {
  Bitfield chunks = chunks_with(FileChange::kRecorded), others(chunks.size());
  for (const ReleaseFile& file : files)
    if (file.change != FileChange::kRecorded) file.mark_chunks(others);
  chunks -= others;
  return chunks;
}

void InstalledFiles::read_recorded_as_zeros() const {
  FileSet::Substitutes zeros;
  for (std::size_t i = 0; i < files.size(); ++i)
    if (files[i].change == FileChange::kRecorded) zeros[i] = {};
  reader->substitute(std::move(zeros));
}

Bitfield InstalledFiles::closed_chunks() const {
  Bitfield chunks(manifest->layout().chunk_count());
  if (!manifest->archive || geteuid() == 0) return chunks;

  for (const ReleaseFile& file : files)
    if ((manifest->archive->entries[file.entry].mode & S_IRUSR) == 0) file.mark_chunks(chunks);
  return chunks;
}

bool InstalledFiles::has_published_size(const ReleaseFile& file) const {
  return file.stamp.size_bytes == manifest->entries[file.entry].size_bytes;
}

std::vector<InstalledFiles::Span> InstalledFiles::spans_of(const Layout& layout,
                                                           ChunkIndex chunk) const {
  const std::uint64_t begin = layout.offset_of(chunk), end = layout.end_of(chunk);
  std::vector<Span> spans;
  auto file = std::ranges::upper_bound(files, begin, {}, &ReleaseFile::offset) - 1;
  for (; file != files.end() && file->offset < end; ++file) {
    const std::uint64_t from = std::max(begin, file->offset);
    const std::uint64_t to =
        std::min(end, file->offset + manifest->entries[file->entry].size_bytes);
    if (from < to)
      spans.push_back({&*file, static_cast<off_t>(from - file->offset), from - begin, to - from});
  }
  return spans;
}

bool InstalledFiles::assemble(const Layout& layout, ChunkIndex chunk, Recorded recorded,
                              const std::function<Fd(const ReleaseFile&)>& source,
                              Bytes& bytes) const {
  bytes.assign(layout.length_of(chunk), 0);
  return std::ranges::all_of(spans_of(layout, chunk), [&](const Span& span) {
    if (recorded == Recorded::kAsZeros && span.file->change == FileChange::kRecorded) return true;
    const Fd data = source(*span.file);
    return data && try_read_all(data.get(), &bytes[span.in_chunk], span.bytes, span.in_file) == 0;
  });
}

void InstalledFiles::trust(std::size_t file) {
  files[file].change = FileChange::kNone;
  record->files[file] = FileEvidence::of_own_write(files[file].stamp);
}

bool InstalledFiles::trust_within(const Bitfield& intact) {
  bool has_trusted = false;
  for (std::size_t i = 0; record && i < files.size(); ++i) {
    const ReleaseFile& file = files[i];
    if (file.change != FileChange::kRewritten || !has_published_size(file)) continue;
    if (!file.is_within(intact)) continue;
    trust(i);
    has_trusted = true;
  }
  return has_trusted;
}

Result<bool> InstalledFiles::withdraw(const IsChosen& is_chosen) {
  const Layout layout = manifest->layout();
  Bitfield chunks(layout.chunk_count());
  bool has_withdrawn = false;
  for (std::size_t i = 0; record && i < files.size(); ++i) {
    if (files[i].change <= FileChange::kRecorded || !is_chosen(files[i])) continue;
    files[i].mark_chunks(chunks);
    files[i].change = FileChange::kRecorded;
    record->files[i].withdraw();
    has_withdrawn = true;
  }
  if (!has_withdrawn) return false;

  // A new hash would certify somebody's edit. Such a chunk fails its check until it is repaired.
  chunks -= chunks_with(FileChange::kRewritten);
  chunks -= chunks_with(FileChange::kMissing);
  chunks -= chunks_with(FileChange::kHarmless);  // it is not checked until that is withdrawn too
  chunks -= closed_chunks();
  read_recorded_as_zeros();
  P2P_TRY(hash_readable_chunks(
      layout, *reader, chunks, {},
      [&](ChunkIndex chunk, const Digest& hash) { record->chunk_hashes[chunk] = hash; }));
  return true;
}

Status accept_harmless_changes(const ReleasesFolder& folder, const ContentId& id,
                               InstalledFiles& installed) {
  if (!installed.record) return {};
  const Layout layout = installed.manifest->layout();
  Bitfield doubtful(layout.chunk_count()), intact = doubtful;
  for (const ReleaseFile& file : installed.files)
    if (file.change == FileChange::kRewritten && installed.has_published_size(file))
      file.mark_chunks(doubtful);
  installed.read_recorded_as_zeros();
  P2P_TRY(hash_chunks(layout, *installed.reader, doubtful, {},
                      [&](ChunkIndex chunk, const Result<Digest>& hash) {
                        if (hash && *hash == installed.record->chunk_hashes[chunk])
                          intact.set(chunk);
                        return true;
                      }));
  const bool has_trusted = installed.trust_within(intact);

  Bitfield unresolved = installed.chunks_with(FileChange::kRewritten);
  unresolved |= installed.chunks_with(FileChange::kMissing);
  P2P_ASSIGN(const bool has_withdrawn, installed.withdraw([&](const ReleaseFile& file) {
    return file.change == FileChange::kHarmless && !file.touches(unresolved);
  }));
  return has_trusted || has_withdrawn ? save_stamps(folder, id, *installed.record) : Status();
}

Result<std::vector<std::size_t>> missing_entries(const InstalledFiles& installed,
                                                 const ReleaseTree& tree,
                                                 const std::optional<PathRecord>& record) {
  std::vector<std::size_t> missing;
  for (const ReleaseFile& file : installed.files)
    if (file.change == FileChange::kMissing) missing.push_back(file.entry);

  Looker release(tree.fd.get(), tree.root);
  for (std::size_t i = tree.first_entry; record && i < tree.paths.size(); ++i) {
    const auto& [name, kind] = tree.paths[i];
    if (kind == PathKind::kFile || record->paths[i].last.kind != kind) continue;
    P2P_ASSIGN(const FileStatus status, release.look(name));
    if (!status && !has_become_symlink(tree.root, name)) missing.push_back(i - tree.first_entry);
  }
  return missing;
}

}  // namespace p2p::release
