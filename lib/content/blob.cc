#include "content/blob.h"

#include "crypto/digest.h"
#include "crypto/sha256.h"

namespace p2p {

ContentId blob_id(const Sha256& digest, BlobKind of_kind) {
  Hasher hasher = Hasher::derive("p2p 1 blob");
  hasher.update(digest.view());
  hasher.update_number(static_cast<std::uint8_t>(of_kind));
  return ContentId{hasher.finish().bytes};
}

// No part can have a line end: URLs and headers have none.
Sha256 url_digest(std::string_view url, std::string_view strong_etag, std::uint64_t bytes) {
  return sha256_of(
      bytes_of(absl::StrCat(std::string(url), "\n", std::string(strong_etag), "\n", bytes)));
}

Secret open_blob_key() {
  return *Secret::from_bytes(Hasher::derive("p2p 1 open blobs").finish().view());
}

std::uint32_t blob_chunk_bytes(std::uint64_t total_bytes) {
  constexpr std::uint64_t kWantedBlobChunks = 8192;
  return pick_chunk_bytes(total_bytes, kWantedBlobChunks);
}

Manifest blob_manifest(std::uint64_t bytes, const std::string& name) {
  Manifest manifest;
  manifest.name = name;
  manifest.chunk_bytes = blob_chunk_bytes(bytes);
  Entry file{.size_bytes = bytes};
  manifest.entries.push_back(std::move(file));
  manifest.chunk_hashes.resize(Layout{bytes, manifest.chunk_bytes}.chunk_count());
  return manifest;
}

}  // namespace p2p
