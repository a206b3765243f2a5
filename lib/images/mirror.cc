#include "images/mirror.h"

#include <algorithm>
#include <array>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "agent/service_status.h"
#include "base/json.h"
#include "crypto/sha256.h"
#include "engine/network.h"
#include "images/route.h"
#include "images/tag_page.h"
#include "images/tokens.h"
#include "net/log.h"
#include "origin/url.h"

namespace p2p::images {
namespace {

inline constexpr char kRegistryVersionHeader[] = "Docker-Distribution-Api-Version";
inline constexpr char kRegistryVersion[] = "registry/2.0";
constexpr char kReferrersType[] = "application/vnd.oci.image.index.v1+json";
constexpr char kNoReferrers[] =
    R"({"schemaVersion":2,"mediaType":"application/vnd.oci.image.index.v1+json","manifests":[]})";
constexpr std::string_view kReferrersPath = "referrers/";
constexpr Duration kRecheckTick = std::chrono::seconds(1);

// `code`: an error code of the distribution specification.
void send_registry_error(http::HttpReply& reply, int status, std::string_view code,
                         std::string_view message) {
  reply.send(status, "application/json",
             absl::StrCat(R"({"errors":[{"code":)", json_quoted(code), R"(,"message":)",
                          json_quoted(message), "}]}\n"),
             {{kRegistryVersionHeader, kRegistryVersion}});
}

// Several Accept headers count as one list. A bare "*/*" counts as none: many registries would
// refuse it an OCI manifest.
std::string accepted_types(const http::HttpRequest& request) {
  std::string types;
  for (const auto& [name, value] : request.headers)
    if (name == "accept") absl::StrAppend(&types, types.empty() ? "" : ", ", value);
  return types == "*/*" ? "" : types;
}

// A runtime goes on to the registry if the mirror fails. Any other client may have been pointed at
// the mirror, and takes its word.
bool is_from_runtime(const http::HttpRequest& request, const Route& route) {
  const std::string agent = absl::AsciiStrToLower(std::string(request.header("user-agent")));
  return route.has_ns ||
         std::ranges::any_of(std::array{"buildah/", "buildkit/", "containerd/", "containers/",
                                        "cri-o/", "docker/", "libpod/", "podman/"},
                             [&](const char* runtime) { return agent.starts_with(runtime); });
}

bool is_from_docker(const http::HttpRequest& request) {
  return request.header("user-agent").starts_with("docker/");
}

// skopeo takes challenges only from the response for /v2/, whatever its status.
bool is_from_skopeo(const http::HttpRequest& request) {
  return request.header("user-agent").starts_with("skopeo/");
}

void answer_registry_check(Call& call) {
  http::HttpHeaders headers = {{kRegistryVersionHeader, kRegistryVersion}};
  if (is_from_skopeo(call.request))
    headers.emplace_back("WWW-Authenticate", R"(Basic realm="p2p")");
  call.reply.send(200, "application/json", "{}", headers);
}

Caller caller_of(const Call& call, const Route& route) {
  constexpr std::string_view kEmptyLogin = "Basic Og==";  // skopeo's response if it has none
  const std::string_view login = call.request.header("authorization");
  return {.authorization = std::string(login == kEmptyLogin ? "" : login),
          .accept = accepted_types(call.request),
          .head = call.request.head,
          .retries_upstream = route.has_ns,
          .stop = call.stop,
          .needs_exchange = is_from_skopeo(call.request)};
}

// Signatures, attestations and lists of referrers have tags that begin with their image's digest.
bool is_attachment(const Route& route) { return route.name.tag.starts_with("sha256-"); }

// The digest in a request for referrers, if it is a SHA-256.
std::optional<Sha256> referrers_subject(const Route& route) {
  if (!route.rest.starts_with("referrers/sha256:")) return std::nullopt;
  return parse_sha256(route.rest.substr(kReferrersPath.size()));
}

// Whether containerd's client, which Docker uses, requests referrers by the API or the fallback
// tag. If the registry has none, any error of the mirror but 404 fails the whole pull.
bool is_referrers_lookup(const Route& route) {
  const bool is_fallback_tag =
      is_attachment(route) && parse_sha256(route.name.tag.substr(route.name.tag.find('-') + 1));
  return route.has_ns && (route.rest.starts_with(kReferrersPath) || is_fallback_tag);
}

// Podman and CRI-O look for signatures only where they got the manifest.
bool falls_back(const http::HttpRequest& request, const Route& route) {
  if (is_referrers_lookup(route)) return true;
  return is_from_runtime(request, route) && route.kind != Route::Kind::kOther &&
         (route.has_ns || !is_attachment(route));
}

// Whether containerd's client sends the request, as it does for BuildKit and Docker's newer store.
bool uses_containerd_client(const http::HttpRequest& request, const Route& route) {
  const std::string_view agent = request.header("user-agent");
  return route.has_ns || agent.starts_with("containerd/") || agent.starts_with("buildkit/") ||
         agent.find(" containerd-client/") != agent.npos;
}

// Whether containerd 1.x resolves a name, and has the registry as its next host.
bool is_containerd_1_resolving(const http::HttpRequest& request, const Route& route) {
  const std::string_view agent = request.header("user-agent");
  return route.has_ns && request.head &&
         (agent.starts_with("containerd/1.") || agent.starts_with("containerd/v1."));
}

// The status for a runtime that the mirror cannot serve, although the image may exist. After
// either status it tries its next host at once. They differ in the error if that fails too.
int failure_status(const http::HttpRequest& request, const Route& route) {
  if (is_referrers_lookup(route)) return 404;

  // containerd reports a 404 as "not found", in place of the registry's failure. Only the resolver
  // of 1.x ignores it, and would report a 502 in place of that failure.
  if (uses_containerd_client(request, route))
    return is_containerd_1_resolving(request, route) ? 404 : 502;

  // Docker's classic store reports the registry's error, and retries a layer's 502 for a minute.
  if (is_from_docker(request)) return 404;

  // Podman and CRI-O show the mirror's message only with 4xx, but may call a blob's 404 unknown.
  return route.kind == Route::Kind::kManifest ? 404 : 502;
}

FileAnswer answer_by_digest(const Sha256& digest, const std::string& type) {
  const std::string name = "sha256:" + digest.hex();
  return {type,
          absl::StrCat("\"", name, "\""),
          {{kRegistryVersionHeader, kRegistryVersion},
           {"Docker-Content-Digest", name},
           {"Content-Security-Policy", "sandbox"}}};
}

// Responds to one request for a registry's manifest, blob or list.
// answer() blocks until the response is sent.
class RegistryCall {
 public:
  RegistryCall(Call& call, const Route& route, Source& source)
      : call_(call),
        route_(route),
        source_(source),
        registry_(source.registry(route.name.registry)),
        caller_(caller_of(call, route)),
        is_import_(source.is_import(route.name)),
        falls_back_(!is_import_ && falls_back(call.request, route)),
        wait_(falls_back_ ? Wait::kUntilSilent : Wait::kUntilDown) {}

  void answer() {
    if (!registry_ && !is_import_) return refuse(not_listed(route_.name));
    if (is_import_ && route_.kind == Route::Kind::kOther) return send_import_list();
    if (const auto attestation = pulled_attestation()) return forward_referrers(*attestation);
    // Only a runtime's pull has another way to the registry.
    if (route_.kind == Route::Kind::kOther) return forward(falls_back_ ? wait_ : Wait::kFull);
    auto refused = route_.kind == Route::Kind::kBlob ? send_blob() : send_manifest();
    if (!refused) return;
    if (is_absent_import())
      return refuse({Refusal::kAbsent, route_.name.to_string() +
                                           " is not part of any imported image; check `p2p "
                                           "replicas`, and that the archive had this platform"});
    refused->should_forward ? forward(wait_) : refuse(*std::move(refused));
  }

 private:
  std::string full_repository() const {
    return route_.name.registry + "/" + route_.name.repository;
  }

  // A failed search proves nothing, since the holders may be down. The planners know.
  bool is_absent_import() const {
    if (!is_import_ || !route_.name.digest || call_.stop.stop_requested()) return false;
    const auto listed = parts_.waiting->list_imports(full_repository());
    return listed && !listed->digests.contains(*route_.name.digest);
  }

  void send_import_list() {
    if (route_.rest == "tags/list") return send_imported_tags();
    if (route_.rest.starts_with(kReferrersPath)) return send_imported_referrers();
    send_registry_error(call_.reply, 404, "UNSUPPORTED",
                        "imported images have only tags and SHA-256 digests");
  }

  void send_imported_tags() {
    const auto listed = parts_.waiting->list_imports(full_repository());
    if (!listed)
      return send_registry_error(call_.reply, 502, "UNAVAILABLE", listed.error().message);
    if (listed->digests.empty())
      return send_registry_error(call_.reply, 404, "NAME_UNKNOWN",
                                 full_repository() + " has no imported images");
    const auto page = tag_page(listed->tags, route_.query);
    if (!page) return send_registry_error(call_.reply, 400, "UNSUPPORTED", page.error().message);

    const std::string name = route_.has_ns ? route_.name.repository : full_repository();
    http::HttpHeaders headers = {{kRegistryVersionHeader, kRegistryVersion}};
    if (!page->next_query.empty())
      headers.emplace_back("Link", absl::StrCat("</v2/", name, "/tags/list?", page->next_query,
                                                route_.has_ns ? "&ns=" + route_.name.registry : "",
                                                R"(>; rel="next")"));
    call_.reply.send(200, "application/json",
                     nlohmann::json{{"name", name}, {"tags", page->tags}}.dump(), headers);
  }

  // The referrers are the index that was imported under the specification's fallback tag, if any.
  // The list is also empty while no planner responds, since an error would fail Docker's pull.
  void send_imported_referrers() {
    const auto digest = referrers_subject(route_);
    if (!digest)
      return send_registry_error(call_.reply, 400, "DIGEST_INVALID", "not a SHA-256 digest");

    ImageName name = route_.name;
    name.tag = "sha256-" + digest->hex();
    const auto outcome = source_.manifest(name, caller_, wait_);
    const auto* const refused = std::get_if<Refused>(&outcome);
    if (refused != nullptr && refused->reason == Refusal::kIncomplete) return refuse(*refused);

    const auto* const found = std::get_if<FoundManifest>(&outcome);
    send_referrers(found != nullptr && found->manifest->is_index ? *found->text : kNoReferrers);
  }

  void send_referrers(const std::string& index) {
    call_.reply.send(200, kReferrersType, index, {{kRegistryVersionHeader, kRegistryVersion}});
  }

  // Set if Docker requests the referrers of an attestation, as it does in a pull from 29.1 on.
  std::optional<ImageName> pulled_attestation() const {
    if (!is_from_docker(call_.request)) return std::nullopt;
    ImageName name = route_.name;
    name.digest = referrers_subject(route_);
    return source_.is_attestation(name) ? std::optional(name) : std::nullopt;
  }

  // Docker's pull fails without a list, so it gets an empty one while the cluster serves the
  // attestation in the registry's place. No other request does, since that could hide a signature.
  void forward_referrers(const ImageName& attestation) {
    UpstreamReply reply = send_upstream(Wait::kUntilDown);
    if (reply.is_down()) {
      const auto outcome = source_.manifest(attestation, caller_, Wait::kUntilDown);
      if (const auto* found = std::get_if<FoundManifest>(&outcome); found && found->is_remembered)
        return send_referrers(kNoReferrers);
    }
    relay(std::move(reply));
  }

  std::optional<Refused> send_manifest() {
    auto outcome = source_.manifest(route_.name, caller_, wait_);
    if (auto* refused = std::get_if<Refused>(&outcome)) return std::move(*refused);
    const auto& found = std::get<FoundManifest>(outcome);
    count_answer(found.is_remembered);
    if (parts_.on_manifest)
      parts_.waiting->post([tell = parts_.on_manifest, sent = found.manifest] { tell(*sent); });
    send_file(call_, answer_by_digest(found.digest, found.type), *found.text, *parts_.counter);
    source_.record_layers(route_.name, found, caller_);
    return std::nullopt;
  }

  std::optional<Refused> send_blob() {
    auto outcome = source_.blob(route_.name, caller_, wait_);
    if (auto* refused = std::get_if<Refused>(&outcome)) return std::move(*refused);
    auto& found = std::get<FoundBlob>(outcome);
    const bool is_public = !found.order.is_closed;
    auto refused = parts_.sender->send(
        call_, {std::move(found.order),
                answer_by_digest(*route_.name.digest, "application/octet-stream"),
                is_import_ ? nullptr : &registry_->upstream(),
                {wait_, true}});
    if (!refused) count_answer(found.is_remembered);
    // The caller's login may get what an anonymous request did not.
    if (refused && refused->response && is_public && !caller_.authorization.empty())
      refused->should_forward = true;
    return refused;
  }

  void forward(Wait wait) { relay(send_upstream(wait)); }

  UpstreamReply send_upstream(Wait wait) {
    const std::string& repository = route_.name.repository;
    const std::string url = absl::StrCat(registry_->address().api(), repository, "/", route_.rest,
                                         route_.query.empty() ? "" : "?", route_.query);
    const bool is_blob = route_.kind == Route::Kind::kBlob;
    origin::Request request = forwarded_request(call_.request, url);
    request.follows_to_plain_http = is_blob;
    return registry_->forward(std::move(request), caller_, repository, {wait, is_blob});
  }

  void relay(UpstreamReply reply) {
    if (!reply.response || reply.status() >= 400) return refuse(std::move(reply).refusal());
    Relay how{urls(), route_.name.digest};
    // The digest of a signed schema 1 manifest leaves out its signatures.
    if (route_.kind == Route::Kind::kManifest &&
        reply.response->answer().header("content-type").ends_with(".v1+prettyjws"))
      how.digest.reset();
    const Status sent = parts_.forwarder.relay(call_, *reply.response, how);
    sent ? count_answer(false) : refuse({Refusal::kFailed, sent.error().message});
  }

  void refuse(const Refused& refused) {
    if (refused.response)
      registry_->on_response(route_.name.repository, refused.response->answer().status);
    if (call_.stop.stop_requested()) return;
    const std::string image = source_.image_of(route_.name);
    parts_.counter->refused(refused.reason == Refusal::kNotListed ? "" : image,
                            call_.request.remote.address, refused);
    net::log_debug("images: cannot serve ", image, ": ", refused.why);
    if (!refused.redirect.empty())
      return call_.reply.text(307, refused.why, {{"Location", refused.redirect}});
    if (refused.response && !is_referrers_lookup(route_) && relay_refusal(*refused.response))
      return;
    if (refused.reason == Refusal::kNotListed)
      return falls_back_ ? send_registry_error(call_.reply, 404, "NAME_UNKNOWN", refused.why)
                         : send_registry_error(call_.reply, 403, "DENIED", refused.why);
    if (refused.reason == Refusal::kAbsent && (falls_back_ || is_import_))
      return send_registry_error(
          call_.reply, 404, route_.kind == Route::Kind::kBlob ? "BLOB_UNKNOWN" : "MANIFEST_UNKNOWN",
          refused.why);

    // A client without a fallback would believe a 404, and retries a 502.
    send_registry_error(call_.reply, falls_back_ ? failure_status(call_.request, route_) : 502,
                        "UNAVAILABLE", refused.why);
  }

  Status relay_refusal(origin::Response& response) {
    Relay how{urls(), route_.name.digest};
    how.edit_headers = [this](http::HttpHeaders& headers) {
      for (auto& [name, value] : headers)
        if (name == "www-authenticate")
          value = with_pull_scope(value, registry_->address().scope_of(route_.name.repository));
    };
    return parts_.forwarder.relay(call_, response, how);
  }

  // The next page of a list is requested in the same form as this one.
  UrlMap urls() const {
    const std::string& name = route_.name.registry;
    const std::string server = server_of_url(registry_->address().url),
                      api = registry_->address().api().substr(server.size());
    if (route_.has_ns) return {server, api, "/v2/", "ns=" + origin::encode_component(name)};
    return {server, api, "/v2/" + path_of_registry(name) + "/"};
  }

  void count_answer(bool is_remembered) const {
    parts_.counter->answered(source_.image_of(route_.name), call_.request.remote.address,
                             is_remembered);
  }

  Call& call_;
  const Route& route_;
  Source& source_;
  const MirrorParts& parts_ = source_.parts();
  const std::shared_ptr<Registry> registry_;  // null for an import
  const Caller caller_;
  const bool is_import_;
  const bool falls_back_;  // after a refusal, the client asks the registry itself
  const Wait wait_;
};

}  // namespace

Mirror::Mirror(net::Loop& loop, MirrorParts parts, const MirrorConfig& config)
    : parts_(std::move(parts)),
      source_(std::make_shared<Source>(parts_, config.registries)),
      hub_(config.hub.empty() ? nullptr : std::make_shared<Hub>(config.hub, parts_)),
      recheck_timer_(loop, [this] { recheck(); }) {
  recheck();
}

void Mirror::recheck() {
  for (const auto& registry : source_->registries()) registry->recheck();
  if (hub_) hub_->recheck();
  recheck_timer_.arm(net::Loop::now() + kRecheckTick);
}

Result<std::unique_ptr<Mirror>> Mirror::start(net::Loop& loop, agent::Blobs& blobs,
                                              const std::shared_ptr<origin::Client>& client,
                                              MirrorConfig config) {
  MirrorParts parts{client, std::make_shared<Waiting>(loop, blobs, config.imports),
                    config.serves_remembered_tags, config.limits, config.on_manifest};
  std::unique_ptr<Mirror> made(new Mirror(loop, std::move(parts), config));
  http::HttpLimits limits{.queues_connections = true,
                          .body_bytes = kMaxMirrorBodyBytes,
                          .target_bytes = kMaxMirrorTargetBytes,
                          .header_bytes = kMaxMirrorHeaderBytes,
                          .stall_time = kMirrorStallTime,
                          .host_names = std::move(config.host_names)};
  const auto handle = std::bind_front(&Mirror::handle, made.get());
  P2P_SET(made->server_, http::HttpServer::start(loop, config.listen, handle, std::move(limits)));
  return made;
}

Mirror::~Mirror() {
  server_.reset();
  parts_.waiting->end();
}

std::vector<UpstreamReport> Mirror::upstreams() const {
  std::vector<UpstreamReport> reports;
  for (const auto& registry : source_->registries()) reports.push_back(registry->report());
  if (hub_) reports.push_back(hub_->health());
  std::erase_if(reports, [](const UpstreamReport& each) {
    return each.health.state() == net::ServiceHealth::State::kUnknown;
  });
  return reports;
}

// A job owns all that it uses, since it may outlast the mirror.
void Mirror::handle(const http::HttpRequest& request, http::HttpReply reply) {
  const auto call = std::shared_ptr<Call>(new Call{request, std::move(reply)});
  if (hub_ && Hub::is_asked(request.raw_path)) {
    parts_.counter->add(&MirrorCounts::requests);
    return threads_.post([hub = hub_, call] { hub->answer(*call); }, [] {});
  }
  if (!request.method.empty())
    return call->reply.text(405, "the mirror is read-only and does not accept pushes",
                            {{"Allow", "GET, HEAD"}});
  if (is_registry_check(request.path)) return answer_registry_check(*call);
  const auto route = parse_route(request.path, request.query);
  if (!route) {
    parts_.counter->refused("", request.remote.address, {Refusal::kNoImage, ""});
    return send_registry_error(
        call->reply, 404, "NAME_UNKNOWN",
        "not found; available under /v2/NAME/: manifests, blobs, tags, referrers");
  }
  parts_.counter->add(&MirrorCounts::requests);
  threads_.post([call, route, source = source_] { RegistryCall(*call, *route, *source).answer(); },
                [] {});
}

Result<std::unique_ptr<MirrorService>> MirrorService::start(net::Loop& loop,
                                                            engine::LocalEngine& agent,
                                                            ImageService& images,
                                                            agent::Control& control,
                                                            MirrorConfig config) {
  std::unique_ptr<MirrorService> service(new MirrorService());
  for (const auto& registry : config.registries) {
    if (registry.serves_private && agent.network().config().cluster_keys.empty())
      return usage_error("--serve-private needs --cluster-key");
    service->registries_.push_back(registry.name);
    const bool has_url = !is_registry_pattern(registry.name) && !registry.is_import();
    service->registry_urls_.push_back(registry.name +
                                      (has_url ? "=" + origin::shown_url(registry.url) : ""));
  }
  config.limits = {agent.network().bandwidth(), agent.forwarded_files()};
  config.on_manifest = std::bind_front(&UseMarker::on_served, &service->marker_.emplace(agent));
  P2P_ASSIGN(service->mirror_, Mirror::start(loop, images.blobs(), agent.config().origins, config));
  images.set_mirror(service->mirror_->source());
  service->running_.emplace(agent, images.blobs(), service->mirror_->source()->parts(),
                            config.registries);
  MirrorService* const self = service.get();
  control.serve<agent::RunningImagesRequest>(
      std::bind_front(&RunningImages::update, &*self->running_));
  control.serve("images", [self](const nlohmann::json&, const agent::Tell& tell) {
    tell(self->status());
    return nullptr;
  });
  return service;
}

nlohmann::json MirrorService::status() const {
  const MirrorCounts counts = mirror_->counts();
  MirrorStatus status{mirror_->local().to_string(),
                      registries_,
                      registry_urls_,
                      counts.requests,
                      counts.hits,
                      counts.bytes,
                      counts.forwarded,
                      counts.remembered};
  for (std::size_t i = 0; i < std::size(kRefusals); ++i)
    status.refusals[std::string(refusal_name(kRefusals[i]))] = counts.refusals[i];
  for (const ImageRequest& each : counts.images)
    status.images.push_back({each.image, each.from.to_string(), each.answers, each.hits,
                             each.answered, each.refused, each.is_remembered,
                             each.refused ? std::string(refusal_name(each.refusal)) : "",
                             each.why});
  status.running = running_->rows();
  status.services.emplace();
  for (const UpstreamReport& each : mirror_->upstreams())
    status.services->push_back(agent::service_row(each.kind, each.name, each.health));
  return status;
}

void MirrorService::add_metrics(http::MetricsText& metrics) const {
  const MirrorCounts counts = mirror_->counts();
  metrics.counter("p2p_images_requests_total",
                  "Requests for manifests and blobs of images and models.", counts.requests);
  metrics.counter(
      "p2p_images_hits_total",
      "Requests for data that the store or a peer had or was downloading, even from the "
      "upstream for this very request.",
      counts.hits);
  metrics.counter("p2p_images_sent_bytes_total", "Bytes sent to clients of this host.",
                  counts.bytes);
  metrics.counter("p2p_images_forwarded_total",
                  "Responses forwarded from a registry or hub, bypassing the store.",
                  counts.forwarded);
  metrics.counter(
      "p2p_images_remembered_total",
      "Tags and revisions that were resolved from the cache while their upstream was down.",
      counts.remembered);
  metrics.counter("p2p_images_refusals_total",
                  "Requests that the mirror did not serve, by reason. Each private pull has a "
                  "login challenge.");
  for (std::size_t i = 0; i < std::size(kRefusals); ++i)
    metrics.sample(counts.refusals[i], {{"reason", refusal_name(kRefusals[i])}});
  metrics.gauge(
      "p2p_images_upstream_up",
      "0 from a failed request to a registry or hub until a request or probe succeeds. Absent "
      "before the first request.");
  for (const UpstreamReport& each : mirror_->upstreams())
    metrics.sample(each.health.is_down() ? 0 : 1, {{"kind", each.kind}, {"upstream", each.name}});
  running_->add_metrics(metrics);
}

}  // namespace p2p::images
