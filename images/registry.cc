#include "images/registry.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "absl/strings/str_cat.h"
#include "crypto/sha256.h"
#include "images/challenge.h"
#include "images/image_manifest.h"
#include "net/loop.h"

namespace p2p::images {
namespace {

constexpr int kOk = 200, kUnauthorized = 401, kForbidden = 403, kTooManyRequests = 429,
              kServerErrors = 500;
// By the token specification, where the answer does not say it.
constexpr std::int64_t kTokenSeconds = 60;
constexpr std::int64_t kMaxTokenSeconds = 24 * 3600;  // that count

// All formats that hosts run. Without them registries change a manifest into an old one.
constexpr char kManifestTypes[] =
    "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, "
    "application/vnd.docker.distribution.manifest.list.v2+json, "
    "application/vnd.docker.distribution.manifest.v2+json, */*";

bool is_busy(const origin::Answer& answer) {
  return answer.status == kTooManyRequests || answer.status >= kServerErrors;
}

bool is_ok(const Result<origin::Answer>& answer) { return answer && answer->status == kOk; }

bool is_refused(const origin::Answer& answer) {
  return answer.status == kUnauthorized || answer.status == kForbidden;
}

}  // namespace

origin::Request Registry::request(const Item& item, const std::string& authorization) const {
  const bool is_manifest = item.kind == Item::Kind::kManifest;
  origin::Request request;
  request.url = absl::StrCat(address_.url, "/v2/", item.repository,
                             is_manifest ? "/manifests/" : "/blobs/", item.reference);
  if (is_manifest) request.headers.emplace_back("Accept", kManifestTypes);
  if (!authorization.empty()) request.headers.emplace_back("Authorization", authorization);
  return request;
}

Registry::Reply Registry::head(const Item& item, const std::string& authorization,
                               const std::stop_token& stop) const {
  origin::Request asked = request(item, authorization);
  asked.head = true;
  Reply reply{client_->perform(asked, {}, stop)};
  if (reply.answer)
    for (const auto& [name, value] : reply.answer->headers)
      if (name == "www-authenticate") reply.challenges.push_back(value);
  return reply;
}

Result<Registry::Access> Registry::anonymous(const std::vector<std::string>& challenges,
                                             const std::stop_token& stop) const {
  const Error none{ErrorCode::kRefused, "no token is given without credentials"};
  std::optional<std::string> url;
  for (const std::string& header : challenges)
    for (const Challenge& challenge : parse_challenges(header))
      if (!url) url = token_url(challenge, address_.is_encrypted());
  if (!url) return none;
  const auto got = client_->get({*url}, kMaxTokenBytes, stop);
  if (!got) return Error{ErrorCode::kUnreachable, got.error().message};
  if (is_busy(got->answer))
    return Error{ErrorCode::kUnreachable, absl::StrCat("it answers ", got->answer.status)};
  const auto json = nlohmann::json::parse(text_of(got->body), nullptr, false);
  if (got->answer.status != kOk || !json.is_object()) return none;
  for (const char* name : {"token", "access_token"}) {
    const auto token = json.find(name);
    if (token == json.end() || !token->is_string()) continue;
    const auto expires = json.find("expires_in");
    const bool is_said = expires != json.end() && expires->is_number_integer();
    const std::chrono::seconds life(std::clamp(
        is_said ? expires->get<std::int64_t>() : kTokenSeconds, kTokenSeconds, kMaxTokenSeconds));
    // Who reads with it may begin late: half of its life is left then.
    return Access{true, "Bearer " + token->get<std::string>(),
                  net::Loop::now() + std::min<Duration>(life / 2, kAccessTime)};
  }
  return none;
}

std::optional<Registry::Access> Registry::access(const std::string& repository) const {
  const std::lock_guard lock(mutex_);
  const Access* const found = access_.find(repository);
  if (found == nullptr || found->until <= net::Loop::now()) return std::nullopt;
  return *found;
}

void Registry::set_access(const std::string& repository, Access access) {
  const std::lock_guard lock(mutex_);
  const std::size_t weight = kEntryOverheadBytes + access.authorization.size();
  access_.put(repository, std::move(access), weight);
}

std::optional<origin::Request> Registry::public_request(const Item& item) const {
  const auto known = access(item.repository);
  if (!known || !known->is_public) return std::nullopt;
  return request(item, known->authorization);
}

Told Registry::no_answer(const Error& why) const {
  Told told{Told::What::kNoAnswer,
            absl::StrCat(address_.name, " does not answer: ",
                         why.code == ErrorCode::kInterrupted ? "it takes too long" : why.message)};
  told.is_silent = true;
  return told;
}

Told Registry::told(const Item& item, const Reply& reply, bool is_closed,
                    const std::string& authorization, const std::stop_token& stop) const {
  if (!reply.answer) return no_answer(reply.answer.error());
  const origin::Answer& answer = *reply.answer;
  if (is_busy(answer))
    return {Told::What::kNoAnswer,
            absl::StrCat(address_.name, " has no time for this: it answers ", answer.status)};
  if (answer.status == kUnauthorized && !reply.challenges.empty())
    return {Told::What::kLogin, absl::StrCat(address_.name, " wants a login for ", item.repository),
            reply.challenges};
  if (answer.status != kOk)
    return {Told::What::kAbsent, absl::StrCat(address_.name, " does not give ", item.repository,
                                              " ", item.reference, ": it answers ", answer.status)};
  Told here{Told::What::kHere};
  here.is_closed = is_closed;
  here.request = request(item, authorization);
  // Some servers respond to every HEAD with length 0.
  if (answer.file_bytes != std::uint64_t{0} || parse_sha256(item.reference) == sha256_of({}))
    here.bytes = answer.file_bytes;
  if (item.kind == Item::Kind::kBlob) return here;
  // The tag may name another by the time that it is read.
  const auto by_digest = [&](Told known) {
    known.request =
        request({item.kind, item.repository, "sha256:" + known.digest->hex()}, authorization);
    return known;
  };
  const std::string_view digest = answer.header("docker-content-digest");
  here.digest = parse_sha256(item.reference.starts_with("sha256:") ? item.reference : digest);
  if (here.digest && here.bytes) return by_digest(std::move(here));
  if (!digest.empty() && !here.digest)
    return {Told::What::kAbsent,
            absl::StrCat(address_.name, " names this manifest by another hash than SHA-256")};
  // Some do not say in an answer to HEAD what it is.
  const auto whole = client_->get(here.request, kMaxImageManifestBytes, stop);
  if (!whole) return no_answer(whole.error());
  if (whole->answer.status != kOk)
    return {Told::What::kNoAnswer, absl::StrCat(address_.name,
                                                " does not give a manifest that it "
                                                "has: it answers ",
                                                whole->answer.status)};
  here.bytes = whole->body.size();
  if (!item.reference.starts_with("sha256:")) here.digest = sha256_of(whole->body);
  return by_digest(std::move(here));
}

Told Registry::ask_as_anybody(const Item& item, const std::stop_token& stop) {
  const auto known = access(item.repository);
  const std::string authorization = known ? known->authorization : "";
  const Reply plain = head(item, authorization, stop);
  if (!plain.answer || !is_refused(*plain.answer)) {
    if (is_ok(plain.answer) && !known)
      set_access(item.repository, {true, "", net::Loop::now() + kAccessTime});
    return told(item, plain, false, authorization, stop);
  }
  const auto token = anonymous(plain.challenges, stop);
  if (!token && token.error().code == ErrorCode::kUnreachable)
    return no_answer(
        {ErrorCode::kUnreachable, "where it has callers log in, " + token.error().message});
  if (token) {
    const Reply with_token = head(item, token->authorization, stop);
    if (is_ok(with_token.answer)) set_access(item.repository, *token);
    if (!with_token.answer || !is_refused(*with_token.answer))
      return told(item, with_token, false, token->authorization, stop);
  }
  return told(item, plain, false, "", stop);
}

Told Registry::ask_server(const Item& item, const std::string& authorization,
                          const std::stop_token& stop) {
  const auto known = access(item.repository);
  if (!known || known->is_public) {
    Told told = ask_as_anybody(item, stop);
    // Some registries say that there is nothing, where a caller may not see it.
    if (told.what == Told::What::kHere || authorization.empty()) return told;
  }
  const Reply reply = head(item, authorization, stop);
  if (is_ok(reply.answer))
    set_access(item.repository, {authorization.empty(), "", net::Loop::now() + kAccessTime});
  return told(item, reply, !authorization.empty(), authorization, stop);
}

Told Registry::ask(const Item& item, const std::string& authorization,
                   const std::stop_token& stop) {
  {
    const std::lock_guard lock(mutex_);
    if (net::Loop::now() < away_until_)
      return {Told::What::kNoAnswer, address_.name + " did not answer a moment ago"};
  }
  Told told = ask_server(item, authorization, stop);
  told.what == Told::What::kNoAnswer ? upstream_.on_failure(told.why) : upstream_.on_success();
  if (told.is_silent) {
    const std::lock_guard lock(mutex_);
    away_until_ = net::Loop::now() + kAwayTime;
  }
  return told;
}

}  // namespace p2p::images
