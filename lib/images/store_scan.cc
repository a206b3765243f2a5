#include "images/store_scan.h"

#include <fstream>

#include "absl/strings/strip.h"
#include "crypto/sha256.h"
#include "engine/cache/cache.h"
#include "images/name.h"
#include "net/jobs.h"
#include "os/state_file.h"

namespace p2p::images {
namespace {

// An unreadable manifest makes its image incomplete.
std::optional<ImageManifest> manifest_at(const std::filesystem::path& path, const Sha256& digest) {
  if (char first = 0; !(std::ifstream(path) >> first) || first != '{') return std::nullopt;
  const auto text = read_state_file(path, kMaxImageManifestBytes);
  if (!text || !*text || sha256_of(bytes_of(**text)) != digest) return std::nullopt;
  auto manifest = parse_image_manifest(**text);
  return manifest ? std::optional(*std::move(manifest)) : std::nullopt;
}

ImageBlob image_blob_of(const engine::Catalog& catalog, const engine::EntryRecord& record) {
  ImageBlob blob{.id = record.content.hex(),
                 .digest = record.blob()->digest,
                 .name = image_name_of(record.name),
                 .is_complete = record.is_complete(),
                 .last_used = record.last_used};
  for (const auto& [owner, release] : record.pins)
    if (absl::string_view name = owner; absl::ConsumePrefix(&name, engine::kImageOwner))
      blob.pinned_as.emplace(name);

  if (blob.is_complete && !blob.name.empty() && record.bytes <= kMaxImageManifestBytes)
    blob.manifest = manifest_at(catalog.data_of(record), blob.digest);
  return blob;
}

}  // namespace

Status scan_images(engine::LocalEngine& engine, std::map<std::string, Sha256> tags,
                   const agent::StoredImagesRequest& request, const agent::Tell& tell) {
  std::vector<engine::EntryRecord> records;
  for (engine::ContentReport& each : engine.report())
    if (each.record.is_blob() && each.record.in_store()) records.push_back(std::move(each.record));

  std::erase_if(tags, [](const auto& tag) { return image_name_of(tag.first) != tag.first; });
  if (const auto wanted = parse_image_name(request.id); wanted && wanted->digest)
    tags[request.id] = *wanted->digest;

  net::run_job(
      engine.loop(), engine.store_folder(), net::Loop::Job::kShort,
      [records = std::move(records), tags, catalog = engine.cache().catalog()] {
        std::vector<ImageBlob> found;
        found.reserve(records.size());
        for (const engine::EntryRecord& record : records)
          found.push_back(image_blob_of(*catalog, record));
        return nlohmann::json{{"images", group_images(found, tags, Platform::of_this_host())}};
      },
      tell);
  return {};
}

Result<std::vector<StoredImage>> stored_images(const client::Client& agent,
                                               const std::string& wanted) {
  return agent.ask_for<std::vector<StoredImage>>(agent::StoredImagesRequest{wanted}, "images");
}

}  // namespace p2p::images
