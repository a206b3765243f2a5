#include "storage/records/seed_state.h"

#include <nlohmann/json.hpp>
#include <utility>

#include "base/json.h"
#include "os/private_file.h"
#include "os/state_folder.h"

namespace p2p {
namespace {

constexpr const char* kSeeds = "seeds";

// One has some 80.
constexpr std::uint64_t kMaxSeedStateBytes = 64 * 1024;

Result<std::filesystem::path> seed_file(const ContentId& content) {
  P2P_ASSIGN(const std::filesystem::path folder, state_folder());
  return folder / kSeeds / (content.hex() + ".json");
}

// A smaller target is hashed faster than its record is read.
constexpr std::uint64_t kMinRecordedBytes = std::uint64_t{1024} * 1024;

}  // namespace

Result<SeedState> load_seed_state(const ContentId& content) {
  const auto place = seed_file(content);
  if (!place) return SeedState{Secret::random(), 0};  // saving will say so
  const std::filesystem::path& path = *place;
  std::error_code failure;
  const bool there = std::filesystem::exists(path, failure);
  // The same holds for a folder that this user may not even look into.
  if (!there && (!failure || failure == std::errc::permission_denied))
    return SeedState{Secret::random(), 0};
  const auto text = read_whole_file(path, kMaxSeedStateBytes);
  if (!text) return io_error(text.error().cause, text.error().message);
  const nlohmann::json json = parse_untrusted_json(*text);
  const auto secret = Secret::parse(json_text(json, "secret"));
  if (!secret)
    return io_error(path.string(), " is corrupt; remove it to give this content a new link");
  const bool has_port = json_member(json, "port").is_number_unsigned();
  const auto port = has_port ? json["port"].get<std::uint64_t>() : 0;
  return SeedState{*secret, port <= 65535 ? static_cast<std::uint16_t>(port) : std::uint16_t{0}};
}

Status save_seed_state(const ContentId& content, const SeedState& state) {
  P2P_TRY(make_state_folder(kSeeds));
  P2P_ASSIGN(const std::filesystem::path path, seed_file(content));
  const nlohmann::json json = {{"secret", state.secret.reveal()}, {"port", state.port}};
  return write_private_file(path, json_line(json) + "\n", Replace::kYes);
}

Result<HashCache> open_hash_cache() {
  P2P_ASSIGN(const std::filesystem::path folder, make_state_folder());
  return HashCache(folder / "hashes");
}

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
                        std::vector<FileEvidence> verified, const std::vector<FileStamp>& now,
                        std::int64_t no_xattrs_before_ns) {
  std::size_t file = 0;
  for (const Entry& entry : manifest.entries) {
    if (!entry.is_file()) continue;
    verified[file] = verified[file].holds(now[file], FileEvidence::Purpose::kKeepOwnFile)
                         ? FileEvidence::of_own_write(now[file])
                         : FileEvidence::none(entry.size_bytes);
    ++file;
  }
  save_target_hashes(target, manifest.layout(),
                     {manifest.chunk_bytes, std::move(verified), manifest.chunk_hashes,
                      manifest.cuts, no_xattrs_before_ns});
}

}  // namespace p2p
