#include "images/image_service.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>
#include <vector>

#include "engine/report.h"
#include "images/fetch.h"
#include "images/import/blob_upload.h"
#include "images/store_scan.h"

namespace p2p::images {
namespace {

using agent::kImagesFetchOp, agent::kImagesHoldOp;

Result<FetchOrder> fetch_order_of(const agent::ImageRequest& request) {
  FetchOrder order;
  P2P_ASSIGN(order.image, parse_image_name(request.image));
  const std::vector<std::string>& names = request.platforms;
  if (!names.empty()) order.platforms.clear();
  if (std::ranges::count(names, kAllPlatforms) > 0) return order;
  for (const std::string& name : names) {
    P2P_ASSIGN(Platform platform, parse_platform(name));
    order.platforms.push_back(std::move(platform));
  }
  return order;
}

// Null if the request has no login.
std::shared_ptr<LoginTokens> login_tokens_of(const agent::ImageRequest& request,
                                             const RegistryAddress& registry,
                                             const ImageName& image,
                                             const engine::LocalEngine& engine) {
  if (!request.login) return nullptr;
  return std::make_shared<LoginTokens>(
      Login{request.login->authorization, request.login->refresh_token, request.login->place},
      registry, image.repository, engine.config().origins);
}

Result<RegistryAddress> registry_to_read(const agent::ImageRequest& request, const ImageName& image,
                                         const std::shared_ptr<Source>& mirror) {
  const auto listed = mirror ? mirror->registry(image.registry) : nullptr;
  if (listed != nullptr && request.registry.empty()) return listed->address();
  return parse_registry_address(request.registry.empty() ? image.registry : request.registry);
}

std::function<void(const ImageProgress&)> image_progress_to(const agent::Tell& tell) {
  return [tell](const ImageProgress& progress) { tell(agent::event_of("progress", progress)); };
}

// It has a Source of its own, since the mirror may not list the registry or may remember the tag.
class HoldSession : public agent::Session {
 public:
  HoldSession(engine::LocalEngine& engine, agent::Blobs& blobs, const engine::Requester& user,
              const RegistryAddress& registry, FetchOrder order, const agent::Tell& tell)
      : waiting_(std::make_shared<Waiting>(engine.loop(), blobs)) {
    const MirrorParts parts{engine.config().origins, waiting_, false};
    const auto on_done = [this, &engine, user, tell](Result<FetchedImage> image) {
      if (!image) return tell(image.error());
      engine.admit(image->contents, user);
      readers_ = std::move(image->readers);
      tell(agent::event_of("ready",
                           HeldImage{image->contents, image->resolved, image->other_platforms}));
    };
    fetching_.emplace(std::make_shared<Source>(parts, std::vector{registry}), std::move(order),
                      FetchHandlers{image_progress_to(tell), on_done});
  }
  ~HoldSession() override { waiting_->end(); }

 private:
  const std::shared_ptr<Waiting> waiting_;
  std::vector<std::shared_ptr<engine::Reader>> readers_;
  std::optional<Fetching> fetching_;
};

Error no_mirror_error() {
  return usage_error(Cause::kUnsupported,
                     "this host's agent has no mirror; start it with --images ADDR:PORT");
}

agent::ImageRequest image_request(const char* op, const ImagePull& pull) {
  agent::ImageRequest request{op, pull.image, pull.platforms, {}, pull.registry};
  if (pull.login)
    request.login = {pull.login->authorization, pull.login->refresh_token, pull.login->place};
  return request;
}

agent::Service own_hold_service(engine::LocalEngine& engine) {
  return agent::typed_service<agent::ImageRequest>(
      std::bind_front(&ImageService::hold, std::make_shared<ImageService>(engine)));
}

}  // namespace

void ImageService::serve(agent::Control& control, const KnownTags& imported_tags) {
  serve_uploads(control, engine_);
  control.serve<agent::StoredImagesRequest>(
      [this, imported_tags](const auto& request, const agent::Tell& tell) {
        auto tags = imported_tags();
        tags.merge(blobs_.digests_by_name());
        return scan_images(engine_, std::move(tags), request, tell);
      });
  control.serve(kImagesFetchOp, agent::typed_service<agent::ImageRequest>(
                                    std::bind_front(&ImageService::fetch_for_mirror, this)));
  control.serve(kImagesHoldOp, agent::typed_service<agent::ImageRequest>(
                                   std::bind_front(&ImageService::hold, this)));
}

agent::Started ImageService::hold(const agent::ImageRequest& request, const agent::Tell& tell) {
  P2P_ASSIGN(auto order, fetch_order_of(request));
  P2P_ASSIGN(const auto registry, registry_to_read(request, order.image, mirror_.lock()));
  order.login = login_tokens_of(request, registry, order.image, engine_);
  order.records_tag_last = !order.image.digest;
  return std::make_unique<HoldSession>(engine_, blobs_, request.user, registry, std::move(order),
                                       tell);
}

agent::Started ImageService::fetch_for_mirror(const agent::ImageRequest& request,
                                              const agent::Tell& tell) const {
  const std::shared_ptr<Source> source = mirror_.lock();
  if (!source) return no_mirror_error();
  P2P_ASSIGN(auto order, fetch_order_of(request));
  if (const auto listed = source->registry(order.image.registry))
    order.login = login_tokens_of(request, listed->address(), order.image, engine_);
  // `pin TAG` completes an image as TAG@DIGEST, which must not rename it.
  if (order.image.digest && !order.image.tag.empty()) {
    const auto tags = blobs_.digests_by_name();
    const auto tag = tags.find(image_name_of(order.image.to_string()));
    if (tag != tags.end() && tag->second == order.image.digest) order.stored_name = tag->first;
  }
  const auto on_done = [this, user = request.user, tell](const Result<FetchedImage>& fetched) {
    if (!fetched) return tell(fetched.error());
    engine_.admit(fetched->contents, user);
    tell(nlohmann::json(PulledImage{fetched->name, "sha256:" + fetched->digest.hex(),
                                    fetched->bytes, fetched->blobs, fetched->is_remembered}));
  };
  return agent::session_of(std::make_unique<Fetching>(
      source, std::move(order), FetchHandlers{image_progress_to(tell), on_done}));
}

void ImageService::remember_part(const std::string& name, bool is_root, BlobKind kind,
                                 agent::NameRecord part) {
  const auto image = parse_image_name(name.substr(0, name.find(' ')));
  if (!image) return;
  // The requester's clock may be ahead, and peers reject a record of the future.
  part.told = std::min(part.told, engine::wall_clock_seconds());
  const bool is_tag = is_root && !image->digest;
  if (kind == BlobKind::kOpen && is_tag) blobs_.remember_replica(image->to_string(), part, kind);
  const std::string as_manifest = private_name({true, *image}, part.digest);
  if (kind != BlobKind::kClosed || !blobs_.serves_private(as_manifest)) return;
  if (is_tag) {
    blobs_.remember_replica(private_name({true, *image}, std::nullopt), part, kind);
    blobs_.remember_replica(image->to_string(), agent::NameRecord::withdrawal(part.told), kind);
  }
  // A request does not say which of its later blobs are manifests.
  if (part.bytes <= kMaxImageManifestBytes) blobs_.remember_replica(as_manifest, part, kind);
  if (!is_root) blobs_.remember_replica(private_name({false, *image}, part.digest), part, kind);
}

// ---- clients ----

Result<MirrorStatus> mirror_status(const client::Client& agent) {
  const auto response = agent.ask(agent::MirrorStatusRequest());
  if (!response && response.error().code == ErrorCode::kUsage) return no_mirror_error();
  P2P_ASSIGN(auto status, client::decode_response<MirrorStatus>(response));
  (status.json = *response).erase("event");
  return status;
}

std::map<std::string, std::size_t> unmirrored_registries(const std::vector<RunningImageRow>& rows) {
  std::map<std::string, std::size_t> counts;
  for (const RunningImageRow& row : rows)
    if (row.state == RunningImageRow::State::kUnmirrored) ++counts[row.registry];
  return counts;
}

Result<nlohmann::json> fetch_image(const client::Client& agent, const ImagePull& request,
                                   const OnImageProgress& on_progress) {
  return agent.ask(image_request(kImagesFetchOp, request),
                   [&](const auto& event, auto&) { on_progress(event); });
}

std::unique_ptr<client::Call> hold_image(
    const client::Callee& callee, const ImagePull& request, const OnImageProgress& on_progress,
    const std::function<void(const Result<HeldImage>&)>& on_held) {
  const auto on_event = [on_progress, on_held](const nlohmann::json& event) {
    agent::name_of_event(event) == "progress" ? on_progress(event)
                                              : on_held(event.get<HeldImage>());
  };
  const auto on_end = [on_held](const Result<nlohmann::json>& last) {
    on_held(last ? malformed_error("the agent has released the image") : last.error());
  };
  return std::make_unique<client::Call>(callee, image_request(kImagesHoldOp, request),
                                        client::CallHandlers{on_event, on_end}, own_hold_service);
}

}  // namespace p2p::images
