#include "tests/images/scripted_registry.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "images/route.h"

namespace p2p::test {

std::string digest_of(std::string_view text) { return "sha256:" + sha256_of(bytes_of(text)).hex(); }

std::string TestImage::manifest() const {
  const auto entry = [](const std::string& blob, const char* type) {
    return nlohmann::json{{"mediaType", type}, {"digest", digest_of(blob)}, {"size", blob.size()}};
  };
  nlohmann::json json = {{"schemaVersion", 2},
                         {"config", entry(config, "application/vnd.oci.image.config.v1+json")},
                         {"layers", nlohmann::json::array()}};
  for (const std::string& layer : layers)
    json["layers"].push_back(entry(layer, "application/vnd.oci.image.layer.v1.tar"));
  return json.dump();
}

void ScriptedRegistry::set(const std::string& repository, Access access) {
  const std::lock_guard lock(mutex_);
  access_[repository] = access;
}

void ScriptedRegistry::push(const std::string& repository, const std::string& tag,
                            const TestImage& image) {
  push(repository, tag, image.manifest(), "application/vnd.oci.image.manifest.v1+json");
  put_blob(repository, image.config);
  for (const std::string& layer : image.layers) put_blob(repository, layer);
}

void ScriptedRegistry::push(const std::string& repository, const std::string& tag,
                            const std::string& manifest, const std::string& type) {
  const std::lock_guard lock(mutex_);
  manifests_[repository + "/" + tag] =
      manifests_[repository + "/" + digest_of(manifest)] = {manifest, type};
}

void ScriptedRegistry::put_blob(const std::string& repository, const std::string& blob) {
  const std::lock_guard lock(mutex_);
  blobs_[repository + "/" + digest_of(blob)] = blob;
}

void ScriptedRegistry::hang() {
  const std::lock_guard lock(mutex_);
  hangs_ = true;
}

void ScriptedRegistry::go() {
  std::vector<http::HttpReply> waiting;
  const std::lock_guard lock(mutex_);
  hangs_ = false;
  waiting.swap(waiting_);
}

void ScriptedRegistry::fail_with(int status) {
  const std::lock_guard lock(mutex_);
  failure_ = status;
}

void ScriptedRegistry::set_quirk(Quirk quirk) {
  const std::lock_guard lock(mutex_);
  quirk_ = std::move(quirk);
}

void ScriptedRegistry::expire_tokens() {
  const std::lock_guard lock(mutex_);
  anybodys_token_ += "+";
}

void ScriptedRegistry::hide_digests() {
  const std::lock_guard lock(mutex_);
  hides_digests_ = true;
}

std::vector<std::string> ScriptedRegistry::requests() const {
  const std::lock_guard lock(mutex_);
  return requests_;
}

std::size_t ScriptedRegistry::count(std::string_view start) const {
  const auto all = requests();
  return static_cast<std::size_t>(std::count_if(
      all.begin(), all.end(), [&](const std::string& each) { return each.starts_with(start); }));
}

// Gives a token to everybody; one that opens closed repositories to those who log in.
void ScriptedRegistry::token(const http::HttpRequest& request, http::HttpReply reply) {
  const bool is_user = request.header("authorization") == kPassword;
  reply.send(
      200, "application/json",
      is_user ? R"({"token":"users-token"})" : R"({"access_token":")" + anybodys_token_ + "\"}");
}

void ScriptedRegistry::answer(const http::HttpRequest& request, http::HttpReply reply) {
  const std::lock_guard lock(mutex_);
  const std::string authorization(request.header("authorization"));
  requests_.push_back((request.head ? "HEAD " : "GET ") + request.path +
                      (authorization.empty() ? "" : " [" + authorization + "]"));
  if (quirk_ && quirk_(request, reply)) return;
  if (hangs_) return waiting_.push_back(std::move(reply));
  if (failure_ != 0) return reply.text(failure_, "as the test wants it");
  if (request.path == "/token") return token(request, std::move(reply));
  const auto route = images::parse_route(request.path, request.query);
  if (!route) return reply.text(404, "no such path");
  const std::string& repository = route->name.repository;
  const Access access = access_.count(repository) ? access_.at(repository) : Access::kFree;
  const bool is_allowed =
      access == Access::kFree || authorization == kUsersToken ||
      (access == Access::kToken && authorization == "Bearer " + anybodys_token_);
  if (!is_allowed)
    return reply.text(401, "log in",
                      {{"WWW-Authenticate", "Bearer realm=\"" + url() +
                                                "/token\",service=\"test\",scope=\"repository:" +
                                                repository + ":pull\""}});
  if (route->rest == "tags/list")
    return reply.send(200, "application/json", request.query,
                      {{"Link", "</v2/" + repository + "/tags/list?last=v1>; rel=\"next\""}});
  const std::string key =
      repository + "/" +
      (route->name.digest ? "sha256:" + route->name.digest->hex() : route->name.tag);
  if (route->kind == images::Route::Kind::kBlob) {
    const auto blob = blobs_.find(key);
    if (blob == blobs_.end()) return reply.text(404, "no such blob");
    return reply.send(200, "application/octet-stream", blob->second);
  }
  const auto manifest = manifests_.find(key);
  if (manifest == manifests_.end()) return reply.text(404, "no such manifest");
  http::HttpHeaders headers;
  if (!hides_digests_)
    headers.emplace_back("Docker-Content-Digest", digest_of(manifest->second.text));
  reply.send(200, manifest->second.type, manifest->second.text, std::move(headers));
}

}  // namespace p2p::test
