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

std::optional<PlaceRecords> open_target_records(const std::filesystem::path& target,
                                                std::uint32_t chunk_bytes,
                                                const std::string& selection) {
  const auto cache = open_hash_cache();
  const auto key = HashCache::key_of(target, chunk_bytes);
  if (!cache || !key) return std::nullopt;
  return PlaceRecords(*cache, *key, Place::of(target, cache->folder()), selection);
}

}  // namespace p2p
