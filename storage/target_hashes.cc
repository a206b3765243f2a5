#include "storage/target_hashes.h"

#include <utility>

#include "storage/seed_state.h"

namespace p2p {
namespace {

// A smaller target is hashed faster than its record is read.
constexpr std::uint64_t kMinRecordedBytes = std::uint64_t{1024} * 1024;

}  // namespace

std::optional<HashRecord> load_target_hashes(const std::filesystem::path& target,
                                             const Layout& layout) {
  if (layout.total_bytes < kMinRecordedBytes) return std::nullopt;
  const auto cache = open_hash_cache();
  const auto key = HashCache::key_of(target, layout.chunk_bytes);
  return cache && key ? cache->load(*key) : std::nullopt;
}

void save_target_hashes(const std::filesystem::path& target, const Layout& layout,
                        const HashRecord& record) {
  if (layout.total_bytes < kMinRecordedBytes) return;
  const auto cache = open_hash_cache();
  const auto key = HashCache::key_of(target, layout.chunk_bytes);
  if (cache && key) (void)cache->save(*key, record);
}

void save_placed_hashes(const std::filesystem::path& target, const Manifest& manifest,
                        const std::vector<FileStamp>& verified, std::vector<FileStamp> now) {
  std::size_t file = 0;
  for (const Entry& entry : manifest.entries) {
    if (!entry.is_file()) continue;
    if (now[file] != verified[file] || now[file].inode == 0) now[file] = {entry.size_bytes};
    ++file;
  }
  save_target_hashes(target, manifest.layout(),
                     {manifest.chunk_bytes, std::move(now), manifest.chunk_hashes});
}

}  // namespace p2p
