#include "tools/p2p/images_service.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "images/fetch.h"
#include "tools/p2p/commands.h"

namespace p2p::cli {

void add_images_options(CommandSpec& command, ImagesOptions& options) {
  add_flag_option(command, "--images", options.listen,
                  "ADDR:PORT of a registry mirror for this host's containerd, Docker, Podman or "
                  "CRI-O, like 127.0.0.1:7949: see `p2p images setup`. None by default");
  add_list_option(
      command, "--registry", options.registries,
      "A registry that the mirror may ask, as names of images have it: HOST, or HOST=URL "
      "where it is reached elsewhere; may be repeated. The usual public ones by default");
  add_flag_option(
      command, "--hub", options.hub,
      "URL of the model hub that the mirror serves below /hf; https://huggingface.co by "
      "default");
}

Result<std::unique_ptr<ImagesService>> ImagesService::start(net::Loop& loop,
                                                            engine::LocalEngine& agent,
                                                            agent::Control& control,
                                                            const ImagesOptions& options) {
  if (options.listen.empty()) {
    if (options.registries.empty()) return std::unique_ptr<ImagesService>();
    return Error{ErrorCode::kUsage,
                 "--registry names what the mirror may ask, and there is none: give --images too"};
  }
  images::MirrorConfig config;
  P2P_ASSIGN(config.listen, parse_place("--images", options.listen));
  if (!options.registries.empty()) config.registries.clear();
  for (const std::string& text : options.registries) {
    auto registry = images::parse_registry_address(text);
    if (!registry) return Error{registry.error().code, "--registry: " + registry.error().message};
    config.registries.push_back(*std::move(registry));
  }
  if (!options.hub.empty()) {
    P2P_ASSIGN(config.hub, images::parse_base_url(options.hub, "--hub"));
  }
  std::unique_ptr<ImagesService> service(new ImagesService(loop, agent));
  for (const auto& registry : config.registries) service->registries_.push_back(registry.name);
  P2P_ASSIGN(service->mirror_, images::Mirror::start(loop, service->blobs_, agent.context().origins,
                                                     std::move(config)));
  ImagesService* const self = service.get();
  control.serve("images", [self](const nlohmann::json&, const agent::Tell& tell) {
    tell(self->status());
    return nullptr;
  });
  control.serve("images_fetch", [self](const nlohmann::json& request, const agent::Tell& tell) {
    return agent::session_of(self->fetch(request, tell));
  });
  return service;
}

nlohmann::json ImagesService::status() const {
  const images::MirrorCounts counts = mirror_->counts();
  nlohmann::json refusals = nlohmann::json::object();
  for (std::size_t i = 0; i < std::size(images::kRefusals); ++i)
    refusals[std::string(images::refusal_name(images::kRefusals[i]))] = counts.refusals[i];
  nlohmann::json images = nlohmann::json::array();
  for (const images::ImageRequest& each : counts.images)
    images.push_back(
        {{"image", each.image},
         {"from", each.from.to_string()},
         {"answers", each.answers},
         {"hits", each.hits},
         {"answered", each.answered},
         {"remembered", each.is_remembered},
         {"refused", each.refused},
         {"refusal", each.refused ? std::string(images::refusal_name(each.refusal)) : ""},
         {"why", each.why}});
  return {{"event", "done"},           {"mirror", mirror_->local().to_string()},
          {"registries", registries_}, {"requests", counts.requests},
          {"hits", counts.hits},       {"bytes", counts.bytes},
          {"refusals", refusals},      {"images", images}};
}

std::shared_ptr<void> ImagesService::fetch(const nlohmann::json& request,
                                           const agent::Tell& tell) const {
  images::FetchOrder order;
  auto name = images::parse_image_name(request.at("image").get<std::string>());
  if (!name) {
    tell(name.error());
    return nullptr;
  }
  order.image = *std::move(name);
  images::FetchHandlers handlers;
  handlers.on_progress = [tell](const images::FetchProgress& progress) {
    tell(nlohmann::json{{"event", "progress"},
                        {"bytes", progress.bytes},
                        {"bytes_total", progress.total_bytes},
                        {"blobs", progress.blobs},
                        {"blobs_total", progress.total_blobs}});
  };
  handlers.on_done = [tell](const Result<images::FetchedImage>& fetched) {
    if (!fetched) return tell(fetched.error());
    tell(nlohmann::json{{"event", "done"},
                        {"image", fetched->name},
                        {"digest", "sha256:" + fetched->digest.hex()},
                        {"bytes", fetched->bytes},
                        {"blobs", fetched->blobs},
                        {"remembered", fetched->is_remembered}});
  };
  return images::fetch(mirror_->source(), std::move(order), std::move(handlers));
}

void ImagesService::add_metrics(net::MetricsText& metrics) const {
  const images::MirrorCounts counts = mirror_->counts();
  metrics
      .counter("p2p_images_requests_total",
               "Requests for manifests and blobs of images and models.")
      .sample(static_cast<double>(counts.requests));
  metrics
      .counter("p2p_images_hits_total",
               "Of them, for what was in the store or with peers when it was asked for.")
      .sample(static_cast<double>(counts.hits));
  metrics.counter("p2p_images_sent_bytes_total", "Bytes given to clients of this host.")
      .sample(static_cast<double>(counts.bytes));
  metrics.counter("p2p_images_refusals_total",
                  "Requests that clients were sent on to the registry with, by reason.");
  for (std::size_t i = 0; i < std::size(images::kRefusals); ++i)
    metrics.sample(static_cast<double>(counts.refusals[i]),
                   {{"reason", images::refusal_name(images::kRefusals[i])}});
}

}  // namespace p2p::cli
