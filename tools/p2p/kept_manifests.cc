#include "tools/p2p/kept_manifests.h"

#include "storage/records/seed_state.h"

namespace p2p::cli {

void keep_manifest(const ContentId& content, const Manifest& manifest) {
  if (const auto cache = open_hash_cache())
    (void)cache->save_manifest(content, encode_manifest(manifest));
}

void keep_copy(const std::filesystem::path& path, const ContentId& content) {
  const auto cache = open_hash_cache();
  if (const auto place = HashCache::key_of(path, 0); cache && place)
    (void)cache->save_copied(*place, content);
}

std::shared_ptr<const Bytes> kept_encoded_manifest(const ContentId& content) {
  const auto cache = open_hash_cache();
  auto encoded = cache ? cache->load_manifest(content) : std::nullopt;
  return encoded ? std::make_shared<const Bytes>(*std::move(encoded)) : nullptr;
}

std::shared_ptr<const Manifest> kept_manifest(const ContentId& content) {
  const auto encoded = kept_encoded_manifest(content);
  if (!encoded) return nullptr;
  auto manifest = decode_manifest(*encoded);
  return manifest ? std::make_shared<const Manifest>(*std::move(manifest)) : nullptr;
}

std::optional<ContentId> content_of_copy(const std::filesystem::path& path) {
  const auto cache = open_hash_cache();
  const auto place = HashCache::key_of(path, 0);
  return cache && place ? cache->load_copied(*place) : std::nullopt;
}

}  // namespace p2p::cli
