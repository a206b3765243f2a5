#include "release/installed_files.h"

#include <algorithm>
#include <string>

#include "crypto/digest.h"
#include "net/log.h"
#include "os/private_file.h"
#include "os/state_file.h"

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
  if (!*saved) write_record(folder.manifest_of(id), encode_manifest(manifest));
}

void save_stamps(const ReleasesFolder& folder, const ContentId& id, const HashRecord& record) {
  write_record(folder.stamps_of(id), encode_hash_record(record, record_key(id)));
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

void InstalledFiles::read_recorded_as_zeros() const {
  FileSet::Substitutes zeros;
  for (std::size_t i = 0; i < files.size(); ++i)
    if (files[i].change == FileChange::kRecorded) zeros[i] = {};
  reader->substitute(std::move(zeros));
}

}  // namespace p2p::release
