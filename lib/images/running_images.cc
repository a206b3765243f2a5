#include "images/running_images.h"

#include <algorithm>
#include <utility>

#include "absl/strings/strip.h"
#include "base/shell_word.h"
#include "crypto/sha256.h"
#include "engine/cache/cache.h"
#include "engine/cache/evictor.h"

namespace p2p::images {
namespace {

// A search that finds nothing takes seconds.
constexpr unsigned kSearchesAtOnce = 4;

std::optional<Sha256> digest_of(absl::string_view text) {
  return absl::ConsumePrefix(&text, "sha256:") ? parse_sha256(std::string(text)) : std::nullopt;
}

}  // namespace

RunningImages::RunningImages(engine::LocalEngine& engine, agent::StoreBlobs& blobs,
                             const MirrorParts& mirror,
                             const std::vector<RegistryAddress>& registries)
    : engine_(engine),
      blobs_(blobs),
      source_(std::make_shared<Source>(
          MirrorParts{mirror.client, mirror.waiting, mirror.serves_remembered_tags}, registries)),
      reader_(engine.loop(), 1),
      searchers_(engine.loop(), kSearchesAtOnce) {}

// A name that is invalid cannot be pulled, and is left out.
RunningImages::Images RunningImages::images_of(const agent::RunningImagesRequest& request) const {
  Images images;
  for (const agent::RunningImage& each : request.images)
    if (const auto name = parse_image_name(each.name)) {
      Image& image = images.try_emplace(name->to_string(), Image{*name}).first->second;
      if (const auto digest = digest_of(each.digest)) image.running.insert(*digest);
    }

  const auto records = blobs_.digests_by_name();
  for (auto& [text, image] : images) {
    // The planners resolve the tag of an import, and no registry is involved.
    if (!image.name.digest && source_->is_import(image.name) && !image.running.empty())
      image.name.digest = *image.running.begin();
    image.served = image.name.digest;
    if (image.served || !source_->parts().serves_remembered_tags) continue;
    for (const std::string& name : {private_name({true, image.name}, std::nullopt), text})
      if (const auto record = records.find(name); record != records.end())
        image.served = record->second;
  }
  return images;
}

Status RunningImages::update(const agent::RunningImagesRequest& request, const agent::Tell& tell) {
  if (request.images.size() > kMaxRunningImages)
    return limit_error("a node can have at most ", kMaxRunningImages, " running images");

  auto read = [images = images_of(request), catalog = engine_.cache().catalog()]() mutable {
    std::vector<ContentId> ids;
    for (auto& [text, image] : images) {
      // The tag may have moved on. A new node would get that version, so it is kept as well.
      std::vector<Sha256> roots(image.running.begin(), image.running.end());
      if (image.served && (roots.empty() || roots.back() != *image.served))
        roots.push_back(*image.served);
      for (const Sha256& root : roots) {
        image.parts = stored_parts(*catalog, root);
        std::ranges::copy(image.parts.ids, std::back_inserter(ids));
      }
    }
    return std::pair(std::move(images), std::move(ids));
  };
  const auto done = [this, tell, has_pressure = request.disk_pressure](const auto& found) {
    on_read(found.first, found.second, has_pressure);
    tell(nlohmann::json::object());
  };
  net::run_job(reader_, std::move(read), lifetime_.guard(done));
  return {};
}

void RunningImages::on_read(const Images& images, const std::vector<ContentId>& parts,
                            bool has_pressure) {
  engine_.set_running(parts, has_pressure);
  expires_ = net::Loop::now() + std::chrono::seconds(engine::kRunningSeconds);

  std::erase_if(verdicts_, [&](const auto& each) { return !images.contains(each.first); });
  for (const auto& [text, image] : images) {
    Verdict& verdict = verdicts_[text];
    verdict.row.image = text;
    verdict.row.registry = image.name.registry;
    verdict.row.digest = image.running.empty() ? "" : "sha256:" + image.running.begin()->hex();
    judge(image, verdict);
  }
}

bool RunningImages::is_stored(const Sha256& digest, bool takes_private) const {
  const auto is_served = [&](BlobKind kind) {
    return engine_.step(blob_id(digest, kind)) == engine::Step::kServing;
  };
  return is_served(BlobKind::kOpen) || (takes_private && is_served(BlobKind::kClosed));
}

void RunningImages::judge(const Image& image, Verdict& verdict) {
  const auto settle = [&](State state) {
    verdict = {.row = std::move(verdict.row)};
    verdict.row.state = state;
  };
  const auto registry = source_->registry(image.name.registry);
  if (registry == nullptr && !source_->is_import(image.name)) return settle(State::kUnmirrored);
  if (image.running.empty()) return settle(State::kPending);
  const bool takes_private = registry != nullptr && registry->address().serves_private;
  if (image.parts.is_closed && !takes_private) return settle(State::kPrivate);

  const auto& needed = image.parts.needed;
  const auto stored = static_cast<std::size_t>(
      !needed ? 0 : std::ranges::count_if(*needed, [&](const Sha256& digest) {
        return is_stored(digest, takes_private);
      }));
  if (image.served && needed && stored == needed->size()) return settle(State::kStored);

  if (verdict.row.state == State::kStored) verdict.row.state = State::kPending;
  const bool has_changed = verdict.served != image.served || verdict.stored_layers != stored;
  if (verdict.is_searching || (!has_changed && net::Loop::now() < verdict.expires)) return;
  verdict.served = image.served;
  verdict.stored_layers = stored;
  search_cluster(image, verdict);
}

void RunningImages::search_cluster(const Image& image, Verdict& verdict) {
  verdict.is_searching = true;
  const auto done = [this, text = verdict.row.image](bool survives) {
    const auto found = verdicts_.find(text);
    if (found == verdicts_.end() || !std::exchange(found->second.is_searching, false)) return;
    found->second.row.state = survives ? State::kInCluster : State::kIncomplete;
    found->second.expires = net::Loop::now() + kClusterCheckInterval;
  };
  net::run_job(
      searchers_, [source = source_, name = image.name] { return source->survives_outage(name); },
      lifetime_.guard(done));
}

std::vector<RunningImageRow> RunningImages::rows() const {
  std::vector<RunningImageRow> rows;
  if (net::Loop::now() >= expires_) return rows;
  for (const auto& [text, verdict] : verdicts_) {
    RunningImageRow& row = rows.emplace_back(verdict.row);
    if (row.state != State::kIncomplete) continue;
    row.command = (row.registry == kImportRegistry ? "p2p images import ARCHIVE --as "
                                                   : "p2p images fetch ") +
                  shell_word(text);
  }
  return rows;
}

void RunningImages::add_metrics(http::MetricsText& metrics) const {
  const std::vector<RunningImageRow> running = rows();
  metrics.gauge("p2p_images_running", "Images that the pods of this node run.", running.size());
  metrics.gauge("p2p_images_running_incomplete",
                "1 for each running image of a mirrored registry that the cluster could not serve "
                "whole in an outage.");
  for (const RunningImageRow& row : running)
    if (row.state == State::kIncomplete || row.state == State::kPrivate)
      metrics.sample(1, {{"image", row.image}});
  metrics.gauge("p2p_images_running_unmirrored",
                "Running images of each registry that bypasses the mirror.");
  for (const auto& [registry, count] : unmirrored_registries(running))
    metrics.sample(count, {{"registry", registry}});
}

}  // namespace p2p::images
