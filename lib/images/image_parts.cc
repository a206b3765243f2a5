#include "images/image_parts.h"

#include <algorithm>
#include <fstream>
#include <set>
#include <utility>

#include "crypto/sha256.h"
#include "engine/cache/cache.h"
#include "engine/local_engine.h"
#include "net/jobs.h"
#include "os/state_file.h"

namespace p2p::images {
namespace {

// A private image may have public layers.
void add_ids(const Sha256& digest, std::vector<ContentId>& ids) {
  for (const BlobKind kind : {BlobKind::kOpen, BlobKind::kClosed})
    ids.push_back(blob_id(digest, kind));
}

std::vector<ContentId> ids_of(const ImageManifest& manifest) {
  std::vector<ContentId> ids;
  std::for_each(manifest.blobs.rbegin(), manifest.blobs.rend(),
                [&](const BlobInfo& blob) { add_ids(blob.digest, ids); });
  return ids;
}

class Walk {
 public:
  explicit Walk(const engine::Catalog& catalog) : catalog_(catalog) {}

  // `is_own`: this host's runtime would pull it.
  void add_manifest(const Sha256& digest, bool is_own, int depth) {
    // Indexes may name the same manifest thousands of times at each level.
    if (depth > kMaxIndexDepth || (!seen_.insert(digest).second && !is_own)) return;
    auto manifest = stored_manifest(catalog_, digest, BlobKind::kOpen);
    const bool is_closed = !manifest;
    if (is_closed) manifest = stored_manifest(catalog_, digest, BlobKind::kClosed);
    if (!manifest) return;

    parts_.is_closed |= is_closed && is_own;
    add_blobs(*manifest, is_own, depth);
    add_ids(digest, parts_.ids);
  }

  void add_blobs(const ImageManifest& manifest, bool is_own, int depth) {
    if (manifest.is_index) {
      const BlobInfo* const own = is_own ? manifest.find(Platform::of_this_host()) : nullptr;
      for (const BlobInfo& entry : manifest.blobs)
        add_manifest(entry.digest, &entry == own, depth + 1);
      return;
    }

    std::ranges::copy(ids_of(manifest), std::back_inserter(parts_.ids));
    if (!is_own || manifest.names_others) return;
    parts_.needed.emplace();
    for (const BlobInfo& blob : manifest.blobs)
      if (!blob.is_elsewhere) parts_.needed->push_back(blob.digest);
  }

  ImageParts take() { return std::move(parts_); }

 private:
  const engine::Catalog& catalog_;
  std::set<Sha256> seen_;
  ImageParts parts_;
};

}  // namespace

std::optional<ImageManifest> stored_manifest(const engine::Catalog& catalog, const Sha256& digest,
                                             BlobKind kind) {
  engine::EntryRecord record;
  record.content = blob_id(digest, kind);
  const std::filesystem::path path = catalog.data_of(record);
  if (char first = 0; !(std::ifstream(path) >> first) || first != '{') return std::nullopt;

  const auto text = read_state_file(path, kMaxImageManifestBytes);
  if (!text || !*text || sha256_of(bytes_of(**text)) != digest) return std::nullopt;
  auto manifest = parse_image_manifest(**text);
  return manifest ? std::optional(*std::move(manifest)) : std::nullopt;
}

ImageParts stored_parts(const engine::Catalog& catalog, const Sha256& digest) {
  Walk walk(catalog);
  walk.add_manifest(digest, true, 0);
  return walk.take();
}

void UseMarker::on_served(const ImageManifest& manifest) {
  // At once, since the first layer that is missing may evict the others.
  engine_.mark_used(ids_of(manifest));
  if (!manifest.is_index) return;

  // A runtime that has the image requests only its index.
  net::run_job(
      engine_.loop(), engine_.store_folder(), net::Loop::Job::kShort,
      [catalog = engine_.cache().catalog(), manifest] {
        Walk walk(*catalog);
        walk.add_blobs(manifest, false, 0);
        return walk.take().ids;
      },
      lifetime_.guard([this](const std::vector<ContentId>& ids) { engine_.mark_used(ids); }));
}

}  // namespace p2p::images
