#include "origin/credentials.h"

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "base/json.h"
#include "origin/environment.h"
#include "origin/retry.h"
#include "origin/url.h"

namespace p2p::origin {
namespace {

constexpr int kTokenAttempts = 3;

class RenewingCredentials : public CredentialSource {
 public:
  RenewingCredentials(IssuedCredentials first, CredentialProvider provider,
                      std::function<WallTime()> now, std::string name)
      : provider_(std::move(provider)), now_(std::move(now)), name_(std::move(name)) {
    accept(std::move(first));
  }

  Result<Credentials> get(const std::stop_token& stop) override {
    std::unique_lock lock(mutex_);
    if (!renewed_.wait(lock, stop, [this] { return !is_renewing_ || is_usable(); }))
      return interrupted_error("interrupted");
    if (!is_renewing_ && now_() >= renew_at_) {
      is_renewing_ = true;
      lock.unlock();
      auto issued = provider_(stop);
      lock.lock();
      is_renewing_ = false;
      renewed_.notify_all();
      if (issued) {
        accept(*std::move(issued));
      } else if (stop.stop_requested()) {
        return issued.error();
      } else {
        failure_ = issued.error();
        renew_at_ = now_() + kRenewalPause;
      }
    }
    if (failure_ && !is_usable()) return *failure_;
    // If they only seem to have expired, our clock is wrong. The server decides.
    return current_.credentials;
  }

  void on_expired(const Credentials& rejected) override {
    const std::lock_guard lock(mutex_);
    if (rejected != current_.credentials) return;
    const WallTime now = now_();
    rejected_until_ = now + kRenewalPause;

    const WallTime earliest = std::max(now, next_forced_renewal_);
    if (renew_at_ <= earliest) return;
    renew_at_ = earliest;
    next_forced_renewal_ =
        std::max(next_forced_renewal_, now - (kRenewalBurst - 1) * kRenewalPause) + kRenewalPause;
  }

  std::string name() const override { return name_; }

 private:
  bool is_usable() const {
    const WallTime now = now_();
    return now >= rejected_until_ && (!current_.expiry || now < *current_.expiry);
  }

  void accept(IssuedCredentials issued) {
    current_ = std::move(issued);
    failure_.reset();
    rejected_until_ = {};
    const WallTime now = now_();
    if (!is_usable())
      renew_at_ = now + kRenewalPause;
    else if (current_.expiry)
      renew_at_ = *current_.expiry - std::min(kRenewalMargin, (*current_.expiry - now) / 2);
    else
      renew_at_ = WallTime::max();
  }

  const CredentialProvider provider_;
  const std::function<WallTime()> now_;
  const std::string name_;
  std::mutex mutex_;
  std::condition_variable_any renewed_;
  IssuedCredentials current_;
  WallTime rejected_until_;
  WallTime renew_at_;
  WallTime next_forced_renewal_;  // the earliest that a rejection can cause
  std::optional<Error> failure_;  // of the last renewal
  bool is_renewing_ = false;
};

bool is_oauth_busy(const Document& document) {
  const std::string code = json_text(parse_untrusted_json(document.body), "error");
  return code == "temporarily_unavailable" || code == "server_error" || code == "internal_failure";
}

}  // namespace

WallTime wall_time() {
  return std::chrono::time_point_cast<std::chrono::seconds>(std::chrono::system_clock::now());
}

std::shared_ptr<CredentialSource> renewing_credentials(IssuedCredentials first,
                                                       CredentialProvider provider,
                                                       std::function<WallTime()> now,
                                                       std::string name) {
  return std::make_shared<RenewingCredentials>(std::move(first), std::move(provider),
                                               std::move(now), std::move(name));
}

Result<std::string> read_token_file(const std::string& path) {
  P2P_ASSIGN(std::string token, read_settings(path, kMaxCredentialBytes));
  absl::StripAsciiWhitespace(&token);
  return token;
}

ClientOptions local_role_options(Duration timeout) {
  return {.connect_time = timeout, .stall_time = timeout, .uses_proxies = false};
}

Error credentials_error(const std::string& what, const Error& error) {
  return error.reworded("cannot get ", what, ": ", error.message);
}

FoundSource start_source(const std::string& what, CredentialProvider provider,
                         std::optional<IssuedCredentials> first) {
  auto named =
      [what, get = std::move(provider)](const std::stop_token& stop) -> Result<IssuedCredentials> {
    auto issued = get(stop);
    if (!issued) return credentials_error(what, issued.error());
    return issued;
  };
  if (!first) P2P_SET(first, named({}));
  return renewing_credentials(*std::move(first), std::move(named), wall_time, what);
}

Result<IssuedCredentials> parse_token(std::string_view text, WallTime now) {
  const nlohmann::json json = parse_untrusted_json(text);
  const std::string token = json_text(json, "access_token");
  if (token.empty() || token.size() > kMaxCredentialBytes ||
      !std::ranges::all_of(token, absl::ascii_isgraph))
    return malformed_error("the response has no valid access_token");
  // Azure's metadata services write numbers as strings, and cache tokens: only expires_on is exact.
  const auto number = [&](const char* key) -> std::optional<std::chrono::seconds> {
    const nlohmann::json& member = json_member(json, key);
    std::uint32_t value = 0;
    if (!absl::SimpleAtoi(member.is_number() ? json_line(member) : json_text(json, key), &value))
      return std::nullopt;
    return std::chrono::seconds(value);
  };
  const auto end = number("expires_on");
  const WallTime expiry = end ? WallTime(*end) : now + number("expires_in").value_or(kMaxTokenLife);
  return IssuedCredentials{{.session_token = token}, std::min(expiry, now + kMaxTokenLife)};
}

Result<IssuedCredentials> token_of(const Result<Document>& response,
                                   const std::vector<std::string>& secrets) {
  if (!response) return response.error();
  const int status = response->answer.status;
  if (status == 200) return parse_token(response->body, wall_time());
  const nlohmann::json json = parse_untrusted_json(response->body);
  std::string message = absl::StrCat("the service responded with status ", status);
  for (const char* key : {"error", "error_description"})
    if (const std::string text = json_text(json, key); !text.empty())
      absl::StrAppend(&message, ": ",
                      quote_server(text.substr(0, text.find_first_of("\r\n")), secrets));
  return Error{is_transient(status) ? ErrorCode::kUnreachable : ErrorCode::kRefused, message};
}

Result<IssuedCredentials> exchange_for_token(Request request, const Form& form,
                                             const std::stop_token& stop) {
  request.method = "POST";
  request.headers = {{"Content-Type", "application/x-www-form-urlencoded"}};
  std::vector<std::string> secrets;
  for (const auto& [name, value] : form) {
    absl::StrAppend(&request.body, request.body.empty() ? "" : "&", name, "=",
                    encode_component(value));
    if (name != "client_id") secrets.push_back(value);
  }
  Client client;
  return token_of(
      get_document(client, request, kTokenTimeout, stop, {is_oauth_busy, kTokenAttempts}), secrets);
}

}  // namespace p2p::origin
