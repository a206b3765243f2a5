#include "images/registry_call.h"

#include <algorithm>
#include <array>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "images/challenge.h"
#include "net/json_text.h"
#include "net/log.h"
#include "origin/url_parts.h"

namespace p2p::images {
namespace {

// Several Accept headers count as one list. A bare "*/*" counts as none: many registries would
// refuse it an OCI manifest.
std::string accepted_types(const net::HttpRequest& request) {
  std::string types;
  for (const auto& [name, value] : request.headers)
    if (name == "accept") absl::StrAppend(&types, types.empty() ? "" : ", ", value);
  return types == "*/*" ? "" : types;
}

// These tools know no mirrors, so an error does not send them to the registry.
bool is_pointed_at_mirror(const net::HttpRequest& request) {
  const std::string agent = absl::AsciiStrToLower(std::string(request.header("user-agent")));
  return std::ranges::any_of(
      std::array{"crane", "go-containerregistry", "helm", "oras", "regclient"},
      [&](const char* tool) { return agent.starts_with(tool); });
}

FileAnswer answer_by_digest(const Sha256& digest, const std::string& type) {
  const std::string name = "sha256:" + digest.hex();
  return {type,
          absl::StrCat("\"", name, "\""),
          {{kRegistryVersionHeader, kRegistryVersion},
           {"Docker-Content-Digest", name},
           {"Content-Security-Policy", "sandbox"}}};
}

class RegistryCall {
 public:
  RegistryCall(Call& call, const Route& route, Source& source, const MirrorParts& parts)
      : call_(call),
        route_(route),
        source_(source),
        parts_(parts),
        registry_(source.registry(route.name.registry)),
        caller_{std::string(call.request.header("authorization")), accepted_types(call.request),
                call.request.head, route.has_ns, call.stop},
        wait_(is_pointed_at_mirror(call.request) ? Wait::kUntilDown : Wait::kUntilSilent) {}

  void answer() {
    if (registry_ == nullptr) return refuse(not_listed(route_.name));
    // Only a runtime's pull has another way to the registry.
    if (route_.kind == Route::Kind::kOther) return forward(Wait::kFull);
    auto refused = route_.kind == Route::Kind::kBlob ? send_blob() : send_manifest();
    if (!refused) return;
    refused->should_forward ? forward(wait_) : refuse(*std::move(refused));
  }

 private:
  std::optional<Refused> send_manifest() {
    auto outcome = source_.manifest(route_.name, caller_, wait_);
    if (auto* refused = std::get_if<Refused>(&outcome)) return std::move(*refused);
    const auto& found = std::get<FoundManifest>(outcome);
    count_answer(found.is_remembered);
    send_file(call_, answer_by_digest(found.digest, found.type), *found.text, *parts_.counter);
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
                &registry_->upstream(),
                {wait_, true}});
    if (!refused) count_answer(found.is_remembered);
    // The caller's login may get what an anonymous request did not.
    if (refused && refused->response && is_public && !caller_.authorization.empty())
      refused->should_forward = true;
    return refused;
  }

  void forward(Wait wait) {
    const std::string& repository = route_.name.repository;
    const std::string url =
        absl::StrCat(registry_->address().url, "/v2/", repository, "/", route_.rest,
                     route_.query.empty() ? "" : "?", route_.query);
    UpstreamReply reply = registry_->forward(forwarded_request(call_.request, url), caller_,
                                             repository, {wait, route_.kind == Route::Kind::kBlob});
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
    if (call_.stop.stop_requested()) return;
    const std::string image = source_.image_of(route_.name);
    parts_.counter->refused(refused.reason == Refusal::kNotListed ? "" : image,
                            call_.request.remote.address, refused);
    net::log_debug(absl::StrCat("images: cannot serve ", image, ": ", refused.why));
    if (!refused.redirect.empty())
      return call_.reply.text(307, refused.why, {{"Location", refused.redirect}});
    if (refused.response && relay_refusal(*refused.response)) return;
    if (refused.reason == Refusal::kNotListed)
      return send_registry_error(call_.reply, 404, "NAME_UNKNOWN", refused.why);
    // 404 sends every runtime on to the registry. Other clients would believe it, and retry a 502.
    if (route_.kind == Route::Kind::kOther || is_pointed_at_mirror(call_.request))
      return send_registry_error(call_.reply, 502, "UNAVAILABLE", refused.why);
    send_registry_error(call_.reply, 404,
                        route_.kind == Route::Kind::kBlob ? "BLOB_UNKNOWN" : "MANIFEST_UNKNOWN",
                        refused.why);
  }

  Status relay_refusal(origin::Response& response) {
    Relay how{urls(), route_.name.digest};
    how.edit_headers = [this](net::HttpHeaders& headers) {
      for (auto& [name, value] : headers)
        if (name == "www-authenticate") value = with_pull_scope(value, route_.name.repository);
    };
    return parts_.forwarder.relay(call_, response, how);
  }

  // The next page of a list is requested in the same form as this one.
  UrlMap urls() const {
    const std::string& name = route_.name.registry;
    if (route_.has_ns)
      return {registry_->address().url, "/v2/", "/v2/", "ns=" + origin::encode_component(name)};
    return {registry_->address().url, "/v2/", "/v2/" + path_of_registry(name) + "/"};
  }

  void count_answer(bool is_remembered) const {
    parts_.counter->answered(source_.image_of(route_.name), call_.request.remote.address,
                             is_remembered);
  }

  Call& call_;
  const Route& route_;
  Source& source_;
  const MirrorParts& parts_;
  Registry* const registry_;
  const Caller caller_;
  const Wait wait_;
};

}  // namespace

void answer_registry_call(Call& call, const Route& route, Source& source,
                          const MirrorParts& parts) {
  RegistryCall(call, route, source, parts).answer();
}

void send_registry_error(net::HttpReply& reply, int status, std::string_view code,
                         std::string_view message) {
  net::JsonWriter json;
  json.begin_object().key("errors").begin_array().begin_object();
  json.field("code", code).field("message", message);
  reply.send(status, "application/json", json.end_object().end_array().end_object().take() + "\n",
             {{kRegistryVersionHeader, kRegistryVersion}});
}

}  // namespace p2p::images
