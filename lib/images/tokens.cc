#include "images/tokens.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "base/json.h"
#include "images/buffer.h"
#include "net/loop.h"
#include "origin/headers.h"
#include "origin/url.h"

namespace p2p::images {
namespace {

constexpr std::string_view kBlank = " \t";

class Reader {
 public:
  explicit Reader(std::string_view text) : text_(text) {}

  bool at_end() const { return text_.empty(); }
  void skip(std::string_view any_of) {
    text_.remove_prefix(std::min(text_.find_first_not_of(any_of), text_.size()));
  }
  bool take(char c) {
    if (!text_.starts_with(c)) return false;
    text_.remove_prefix(1);
    return true;
  }
  std::string token() {
    const auto end = std::ranges::find_if_not(text_, origin::is_token_char);
    std::string token(text_.begin(), end);
    text_.remove_prefix(token.size());
    return token;
  }
  std::string value() {
    if (!take('"')) return token();
    std::string value;
    while (!text_.empty() && !take('"')) {
      if (text_.front() == '\\' && text_.size() > 1) text_.remove_prefix(1);
      value.push_back(text_.front());
      text_.remove_prefix(1);
    }
    return value;
  }
  // To the next comma, over what is not understood.
  void skip_item() { text_.remove_prefix(std::min(text_.find(','), text_.size())); }

 private:
  std::string_view text_;
};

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
      for (const Challenge& challenge :
           parse_challenges(with_pull_scope(value, scope_prefix_ + repository)))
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
  if (!body) return std::nullopt;
  const nlohmann::json json = parse_untrusted_json(*body);
  for (const char* name : {"token", "access_token"}) {
    const nlohmann::json& token = json_member(json, name);
    if (!token.is_string()) continue;
    const nlohmann::json& expires = json_member(json, "expires_in");
    const std::int64_t stated =
        expires.is_number_integer() ? expires.get<std::int64_t>() : kTokenSeconds;
    const std::chrono::seconds life(std::clamp(stated, kTokenSeconds, kMaxTokenSeconds));
    return Token{"Bearer " + token.get<std::string>(), net::Loop::now() + life * 3 / 4};
  }
  return std::nullopt;
}

std::shared_ptr<origin::Authorizer> token_authorizer(std::shared_ptr<Tokens> tokens,
                                                     std::string repository) {
  return std::make_shared<TokenAuthorizer>(std::move(tokens), std::move(repository));
}

std::string_view Challenge::parameter(std::string_view name) const {
  for (const auto& [key, value] : parameters)
    if (key == name) return value;
  return {};
}

std::vector<Challenge> parse_challenges(std::string_view header) {
  std::vector<Challenge> challenges;
  Reader reader(header);
  while (reader.skip(", \t"), !reader.at_end()) {
    const std::string word = absl::AsciiStrToLower(reader.token());
    if (word.empty()) {
      reader.skip_item();
      continue;
    }
    reader.skip(kBlank);
    if (reader.take('=')) {
      reader.skip(kBlank);
      std::string value = reader.value();
      if (!challenges.empty()) challenges.back().parameters.emplace_back(word, std::move(value));
    } else {
      challenges.push_back({word, {}});
    }
  }
  return challenges;
}

std::string with_pull_scope(std::string header, const std::string& repository) {
  const std::vector<Challenge> challenges = parse_challenges(header);
  if (challenges.size() == 1 && challenges[0].scheme == "bearer" &&
      !challenges[0].parameter("realm").empty() && challenges[0].parameter("scope").empty())
    absl::StrAppend(&header, ",scope=\"repository:", repository, ":pull\"");
  return header;
}

std::optional<std::string> token_url(const Challenge& challenge, bool is_encrypted) {
  const std::string_view realm = challenge.parameter("realm");
  if (challenge.scheme != "bearer") return std::nullopt;
  if (!realm.starts_with("https://") && (is_encrypted || !realm.starts_with("http://")))
    return std::nullopt;
  std::string url(realm);
  const auto add = [&](const char* name, std::string_view value) {
    absl::StrAppend(&url, url.find('?') == url.npos ? "?" : "&", name, "=",
                    origin::encode_component(value));
  };
  if (const auto service = challenge.parameter("service"); !service.empty())
    add("service", service);
  // Each scope is a parameter of its own.
  const std::vector<std::string> scopes =
      absl::StrSplit(std::string(challenge.parameter("scope")), ' ', absl::SkipEmpty());
  for (const std::string& scope : scopes) add("scope", scope);
  return url;
}

}  // namespace p2p::images
