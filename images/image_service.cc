#include "images/image_service.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>
#include <vector>

#include "engine/report.h"
#include "images/fetch.h"

namespace p2p::images {
namespace {

Result<FetchOrder> fetch_order_of(const nlohmann::json& request) {
  FetchOrder order;
  P2P_ASSIGN(order.image, parse_image_name(request.at("image").get<std::string>()));
  const auto names = request.value("platforms", std::vector<std::string>());
  if (!names.empty()) order.platforms.clear();
  if (std::ranges::count(names, kAllPlatforms) > 0) return order;
  for (const std::string& name : names) {
    P2P_ASSIGN(Platform platform, parse_platform(name));
    order.platforms.push_back(std::move(platform));
  }
  return order;
}

// Null if the request has no login.
std::shared_ptr<LoginTokens> login_tokens_of(const nlohmann::json& request,
                                             const RegistryAddress& registry,
                                             const ImageName& image,
                                             const engine::LocalEngine& engine) {
  const auto login = request.find("login");
  if (login == request.end()) return nullptr;
  return std::make_shared<LoginTokens>(
      Login{login->value("authorization", ""), login->value("refresh_token", ""),
            login->value("place", "")},
      registry, image.repository, engine.context().origins);
}

Result<RegistryAddress> registry_to_read(const nlohmann::json& request, const ImageName& image,
                                         const std::shared_ptr<Source>& mirror) {
  const Registry* const listed = mirror ? mirror->registry(image.registry) : nullptr;
  if (listed != nullptr && !request.contains("registry")) return listed->address();
  return parse_registry_address(request.value("registry", image.registry));
}

std::function<void(const FetchProgress&)> image_progress_to(const agent::Tell& tell) {
  return [tell](const FetchProgress& progress) {
    tell(nlohmann::json{{"event", "progress"},
                        {"bytes", progress.bytes},
                        {"bytes_total", progress.total_bytes},
                        {"blobs", progress.blobs},
                        {"blobs_total", progress.total_blobs}});
  };
}

// It has a Source of its own, since the mirror may not list the registry or may remember the tag.
class HoldSession : public agent::Session {
 public:
  HoldSession(const engine::Context& context, agent::Blobs& blobs, const RegistryAddress& registry,
              FetchOrder order, const agent::Tell& tell)
      : waiting_(Waiting::make(context.loop, blobs)) {
    const auto counter = std::make_shared<Counter>();
    const Forwarder forwarder(counter, {});
    const MirrorParts parts{context.origins,
                            waiting_,
                            counter,
                            forwarder,
                            std::make_shared<BlobSender>(waiting_, forwarder, counter),
                            false};
    const auto on_done = [this, tell](Result<FetchedImage> image) {
      if (!image) return tell(image.error());
      readers_ = std::move(image->readers);
      nlohmann::json event = {{"event", "ready"}, {"resolved", image->resolved}};
      for (const ContentId& content : image->contents) event["stored"].push_back(content.hex());
      tell(event);
    };
    fetching_ = fetch(std::make_shared<Source>(parts, std::vector{registry}), std::move(order),
                      {image_progress_to(tell), on_done});
  }
  ~HoldSession() override { waiting_->end(); }

 private:
  const std::shared_ptr<Waiting> waiting_;
  std::vector<std::shared_ptr<engine::Reader>> readers_;
  std::unique_ptr<Fetching> fetching_;
};

std::unique_ptr<agent::Session> no_image_session(const Error& why, const agent::Tell& tell) {
  tell(why);
  return nullptr;
}

}  // namespace

void ImageService::serve(agent::Control& control) {
  control.serve(kImagesFetchOp, [this](const nlohmann::json& request, const agent::Tell& tell) {
    return fetch_for_mirror(request, tell);
  });
  control.serve(kImagesHoldOp, [this](const nlohmann::json& request, const agent::Tell& tell) {
    return hold(request, tell);
  });
}

std::unique_ptr<agent::Session> ImageService::hold(const nlohmann::json& request,
                                                   const agent::Tell& tell) {
  auto order = fetch_order_of(request);
  if (!order) return no_image_session(order.error(), tell);
  const auto registry = registry_to_read(request, order->image, mirror_.lock());
  if (!registry) return no_image_session(registry.error(), tell);
  order->login = login_tokens_of(request, *registry, order->image, engine_);
  return std::make_unique<HoldSession>(engine_.context(), blobs_, *registry, *std::move(order),
                                       tell);
}

std::unique_ptr<agent::Session> ImageService::fetch_for_mirror(const nlohmann::json& request,
                                                               const agent::Tell& tell) const {
  const std::shared_ptr<Source> source = mirror_.lock();
  if (!source)
    return no_image_session(
        {ErrorCode::kUsage, "this host's agent has no mirror; start it with --images ADDR:PORT"},
        tell);
  auto order = fetch_order_of(request);
  if (!order) return no_image_session(order.error(), tell);
  if (const Registry* const listed = source->registry(order->image.registry))
    order->login = login_tokens_of(request, listed->address(), order->image, engine_);
  const auto on_done = [tell](const Result<FetchedImage>& fetched) {
    if (!fetched) return tell(fetched.error());
    tell(nlohmann::json{{"event", "done"},
                        {"image", fetched->name},
                        {"digest", "sha256:" + fetched->digest.hex()},
                        {"bytes", fetched->bytes},
                        {"blobs", fetched->blobs},
                        {"remembered", fetched->is_remembered}});
  };
  return agent::session_of(fetch(source, *std::move(order), {image_progress_to(tell), on_done}));
}

void ImageService::remember_tag(const std::string& name, BlobKind kind,
                                agent::NameRecord manifest) {
  const auto image = parse_image_name(name.substr(0, name.find(' ')));
  if (kind != BlobKind::kOpen || !image || image->digest) return;
  // The requester's clock may be ahead, and peers reject a record of the future.
  manifest.told = std::min(manifest.told, engine::wall_clock_seconds());
  blobs_.remember_unless_older(image->to_string(), manifest);
}

}  // namespace p2p::images
