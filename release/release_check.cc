#include "release/release_check.h"

#include <memory>
#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "crypto/digest.h"
#include "net/log.h"
#include "os/private_file.h"
#include "storage/file_set.h"

namespace p2p::release {
namespace {

// The chunks whose files were not written after `installed`.
Result<Bitfield> unwritten_chunks(const Manifest& manifest, const std::filesystem::path& root,
                                  std::filesystem::file_time_type installed) {
  Bitfield chunks(manifest.layout().chunk_count(), true);
  std::uint64_t end = 0;
  for (const p2p::Entry& entry : manifest.entries) {
    const std::uint64_t start = std::exchange(end, end + entry.size_bytes);
    if (!entry.is_file()) continue;
    const std::filesystem::path path = entry.path.empty() ? root : root / entry.path;
    std::error_code failure;
    const auto time = std::filesystem::last_write_time(path, failure);
    if (failure)
      return Error{ErrorCode::kCorrupt, absl::StrCat(path.string(), ": ", failure.message())};
    if (time <= installed && !std::filesystem::is_symlink(path, failure)) continue;
    for (auto chunk = start / manifest.chunk_bytes; chunk * manifest.chunk_bytes < end; ++chunk)
      chunks.reset(static_cast<ChunkIndex>(chunk));
  }
  return chunks;
}

}  // namespace

void save_release_manifest(const ReleasesFolder& folder, const ContentId& id,
                           const Manifest& manifest) {
  const std::filesystem::path file = folder.manifest_of(id);
  Status saved = make_folder(file.parent_path(), 0700);
  if (saved)
    saved =
        write_private_file(file, std::string(text_of(encode_manifest(manifest))), Replace::kYes);
  if (!saved) net::log_warn(saved.error().message);
}

Status check_release(const ReleasesFolder& folder, const ContentId& id) {
  std::error_code failure;
  const auto installed = std::filesystem::last_write_time(folder.manifest_of(id), failure);
  const auto encoded = read_whole_file(folder.manifest_of(id), kMaxManifestBytes);
  if (failure || !encoded || content_id_of(bytes_of(*encoded)) != id) {
    net::log_warn(
        absl::StrCat("release ", id.short_hex(), " is not verified: its manifest was not kept"));
    return {};
  }
  P2P_ASSIGN(Manifest decoded, decode_manifest(bytes_of(*encoded)));
  const auto manifest = std::make_shared<const Manifest>(std::move(decoded));
  P2P_ASSIGN(const Bitfield expected, unwritten_chunks(*manifest, folder.path_of(id), installed));
  P2P_ASSIGN(const auto files, FileSet::open(manifest, folder.path_of(id), FileSet::Mode::kRead));
  P2P_ASSIGN(const Bitfield intact,
             check_chunks(*manifest, *files, Bitfield(expected.size(), true), {}));
  if (const ChunkIndex bad = expected.next_set_not_in(intact, 0); bad < expected.size())
    return Error{ErrorCode::kCorrupt,
                 "the data differs at or after " + files->path_of(bad).string()};
  if (!intact.all())
    net::log_warn(absl::StrCat(
        "release ", id.short_hex(), " was modified after its installation, at or after ",
        files->path_of(intact.next_clear(0)).string(), "; the changes are kept"));
  return {};
}

}  // namespace p2p::release
