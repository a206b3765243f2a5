// A registry that does as the test says, also what real ones do at their worst.
#pragma once

#include <functional>
#include <map>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#include "crypto/sha256.h"
#include "tests/http/client.h"

namespace p2p::test {

std::string digest_of(std::string_view text);  // "sha256:..."

// An image of one config and some layers, as an OCI manifest.
struct TestImage {
  std::string config = R"({"architecture":"amd64","os":"linux"})";
  std::vector<std::string> layers;
  std::string manifest() const;
};

class ScriptedRegistry {
 public:
  // As registries want it: a token for all; a login for some repositories.
  enum class Access { kFree, kToken, kLogin };
  static constexpr char kPassword[] = "Basic dXNlcjpwYXNz";
  static constexpr char kUsersToken[] = "Bearer users-token";

  ScriptedRegistry()
      : server_([this](const http::HttpRequest& request, http::HttpReply reply) {
          answer(request, std::move(reply));
        }) {}
  ~ScriptedRegistry() { go(); }

  std::string url() const { return "http://" + at().to_string(); }
  const Endpoint& at() const { return server_.at(); }
  void set(const std::string& repository, Access access);
  void push(const std::string& repository, const std::string& tag, const TestImage& image);
  void push(const std::string& repository, const std::string& tag, const std::string& manifest,
            const std::string& type);
  void put_blob(const std::string& repository, const std::string& blob);
  // Requests are taken and not answered, until go().
  void hang();
  void go();
  void fail_with(int status);  // 0: no more
  // It sees each request first, and returns true if it has responded.
  using Quirk = std::function<bool(const http::HttpRequest&, http::HttpReply&)>;
  void set_quirk(Quirk quirk);
  void expire_tokens();  // the anonymous ones
  void hide_digests();   // in answers to HEAD
  // "HEAD /v2/app/manifests/v1 [Authorization]"
  std::vector<std::string> requests() const;
  std::size_t count(std::string_view start) const;

 private:
  struct Manifest {
    std::string text, type;
  };
  void answer(const http::HttpRequest& request, http::HttpReply reply);
  void token(const http::HttpRequest& request, http::HttpReply reply);

  mutable std::mutex mutex_;
  std::map<std::string, Access> access_;
  std::map<std::string, Manifest> manifests_;  // by "REPOSITORY/TAG" and "REPOSITORY/DIGEST"
  std::map<std::string, std::string> blobs_;   // by "REPOSITORY/DIGEST"
  std::vector<std::string> requests_;
  std::vector<http::HttpReply> waiting_;
  bool hangs_ = false, hides_digests_ = false;
  int failure_ = 0;
  Quirk quirk_;
  std::string anybodys_token_ = "anybodys-token";
  HttpFixture server_;
};

}  // namespace p2p::test
