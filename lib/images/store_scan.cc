#include "images/store_scan.h"

#include "absl/strings/strip.h"
#include "engine/cache/cache.h"
#include "images/image_parts.h"
#include "images/name.h"
#include "net/jobs.h"

namespace p2p::images {
namespace {

ImageBlob image_blob_of(const engine::Catalog& catalog, const engine::EntryRecord& record) {
  ImageBlob blob{.id = record.content.hex(),
                 .digest = record.blob()->digest,
                 .name = image_name_of(record.name),
                 .is_complete = record.is_complete(),
                 .last_used = record.last_used};
  for (const auto& [owner, release] : record.pins)
    if (absl::string_view name = owner; absl::ConsumePrefix(&name, engine::kImageOwner))
      blob.pinned_as.emplace(name);

  // An unreadable manifest makes its image incomplete.
  if (blob.is_complete && !blob.name.empty() && record.bytes <= kMaxImageManifestBytes)
    blob.manifest = stored_manifest(catalog, blob.digest, record.blob()->kind);
  return blob;
}

}  // namespace

Status scan_images(engine::LocalEngine& engine, std::map<std::string, Sha256> tags,
                   const agent::StoredImagesRequest& request, const agent::Tell& tell) {
  std::vector<engine::EntryRecord> records;
  for (engine::ContentReport& each : engine.report())
    if (each.record.is_blob() && each.record.in_store() &&
        engine.is_visible(each.record.content, request.user))
      records.push_back(std::move(each.record));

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
