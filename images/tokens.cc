#include "images/tokens.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/json_depth.h"
#include "images/buffer.h"
#include "images/challenge.h"
#include "net/loop.h"

namespace p2p::images {
namespace {

// The token specification's default and least lifetime.
constexpr std::int64_t kTokenSeconds = 60;
constexpr std::int64_t kMaxTokenSeconds = std::int64_t{24} * 3600;

class TokenAuthorizer : public origin::Authorizer {
 public:
  TokenAuthorizer(std::shared_ptr<Tokens> tokens, std::string repository)
      : tokens_(std::move(tokens)), repository_(std::move(repository)) {}

  Status authorize(origin::Request& request, const std::stop_token& stop) override {
    std::unique_lock lock(mutex_);
    const std::optional<Rejection> rejection = std::exchange(rejection_, std::nullopt);
    lock.unlock();
    // Without a new token the request goes out all the same, and its caller sees the refusal.
    if (rejection)
      tokens_->renew(repository_, rejection->authorization, rejection->url, Wait::kFull, stop);
    if (std::string token = tokens_->authorization(repository_); !token.empty())
      request.headers.emplace_back("authorization", std::move(token));
    return {};
  }

  Result<bool> on_rejected(const origin::Request& sent, const origin::Answer& answer,
                           std::string_view) override {
    auto url = tokens_->url_of(answer, repository_);
    if (!url) return false;
    Rejection rejection{"", *std::move(url)};
    for (const auto& [name, value] : sent.headers)
      if (name == "authorization") rejection.authorization = value;
    const std::lock_guard lock(mutex_);
    rejection_ = std::move(rejection);
    return true;
  }

 private:
  struct Rejection {
    std::string authorization, url;
  };
  const std::shared_ptr<Tokens> tokens_;
  const std::string repository_;
  std::mutex mutex_;
  std::optional<Rejection> rejection_;  // guarded by mutex_
};

}  // namespace

std::string Tokens::authorization(const std::string& repository) const {
  const std::lock_guard lock(mutex_);
  const Token* const token = tokens_.find(repository);
  return token != nullptr && net::Loop::now() < token->until ? token->authorization : "";
}

std::optional<std::string> Tokens::url_of(const origin::Answer& answer,
                                          const std::string& repository) const {
  if ((answer.status != 401 && answer.status != 403) || !answer.redirected_to.empty())
    return std::nullopt;
  for (const auto& [name, value] : answer.headers)
    if (name == "www-authenticate")
      for (const Challenge& challenge : parse_challenges(with_pull_scope(value, repository)))
        if (auto url = token_url(challenge, is_encrypted_)) return url;
  return std::nullopt;
}

std::optional<UpstreamReply> Tokens::renew(const std::string& repository,
                                           const std::string& rejected, const std::string& url,
                                           Wait wait, const std::stop_token& stop) {
  const std::lock_guard renewing(
      renewing_[std::hash<std::string>()(repository) % renewing_.size()]);
  if (const std::string current = authorization(repository);
      !current.empty() && current != rejected)
    return std::nullopt;
  UpstreamReply reply = server_.open({url}, {wait}, stop);
  const std::optional<Token> token = read_token(reply, stop);
  if (!token) return reply;
  const std::lock_guard lock(mutex_);
  tokens_.put(repository, *token, kEntryOverheadBytes + token->authorization.size());
  return std::nullopt;
}

std::string Tokens::log_in(const std::string& login, const std::string& url, Wait wait,
                           const std::stop_token& stop) {
  const UpstreamReply reply = server_.open({url, false, {{"authorization", login}}}, {wait}, stop);
  return read_token(reply, stop).value_or(Token()).authorization;
}

std::optional<Tokens::Token> Tokens::read_token(const UpstreamReply& reply,
                                                const std::stop_token& stop) {
  if (reply.status() != 200) return std::nullopt;
  const SharedText body = read_body(*reply.response, kMaxTokenBytes, stop);
  if (!body || is_nested_too_deeply(*body)) return std::nullopt;
  const auto json = nlohmann::json::parse(*body, nullptr, false);
  for (const char* name : {"token", "access_token"}) {
    const auto token = json.find(name);
    if (token == json.end() || !token->is_string()) continue;
    const auto expires = json.find("expires_in");
    const bool is_stated = expires != json.end() && expires->is_number_integer();
    const std::chrono::seconds life(std::clamp(
        is_stated ? expires->get<std::int64_t>() : kTokenSeconds, kTokenSeconds, kMaxTokenSeconds));
    return Token{"Bearer " + token->get<std::string>(), net::Loop::now() + life * 3 / 4};
  }
  return std::nullopt;
}

std::shared_ptr<origin::Authorizer> token_authorizer(std::shared_ptr<Tokens> tokens,
                                                     std::string repository) {
  return std::make_shared<TokenAuthorizer>(std::move(tokens), std::move(repository));
}

}  // namespace p2p::images
