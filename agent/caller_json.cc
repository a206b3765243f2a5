#include "agent/caller_json.h"

#include <array>
#include <nlohmann/json.hpp>
#include <string>
#include <utility>

namespace p2p::agent {
namespace {

constexpr Duration kCredentialCheck = std::chrono::seconds(1);

constexpr std::array<std::pair<const char*, std::string origin::Caller::*>, 4> kCallerTexts = {{
    {"login", &origin::Caller::login},
    {"endpoint", &origin::Caller::endpoint},
    {"region", &origin::Caller::region},
    {"addressing_style", &origin::Caller::addressing_style},
}};

}  // namespace

Result<origin::AwsCredentials> RelayedCredentials::get(const std::stop_token& stop) {
  std::unique_lock lock(mutex_);
  changed_.wait_for(lock, stop, kRenewalTimeout, [this] { return !is_renewing_; });
  is_renewing_ = false;
  return credentials_;
}

void RelayedCredentials::on_expired(const origin::AwsCredentials& rejected) {
  const std::lock_guard lock(mutex_);
  if (rejected == credentials_ && request_renewal_ && !std::exchange(is_renewing_, true))
    request_renewal_();
}

void RelayedCredentials::set_renewal(std::function<void()> request) {
  const std::lock_guard lock(mutex_);
  request_renewal_ = std::move(request);
}

void RelayedCredentials::set(const nlohmann::json& credentials) {
  origin::AwsCredentials parsed{credentials.at("key_id"), credentials.at("secret"),
                                credentials.at("session_token")};
  const std::lock_guard lock(mutex_);
  credentials_ = std::move(parsed);
  is_renewing_ = false;
  changed_.notify_all();
}

CredentialRelay::CredentialRelay(net::Loop& loop, std::shared_ptr<origin::CredentialSource> source,
                                 OnChange on_change)
    : source_(std::move(source)),
      on_change_(std::move(on_change)),
      timer_(loop, [this] { poll(); }),
      jobs_(loop) {
  poll();
}

void CredentialRelay::poll() {
  const auto rejected = std::exchange(rejected_, std::nullopt);
  jobs_.run<origin::AwsCredentials>(
      [source = source_, rejected, stop = stop_.get_token()] {
        if (rejected) source->on_expired(*rejected);
        return source->get(stop);
      },
      [this, rejected, report = on_change_](const Result<origin::AwsCredentials>& now) {
        timer_.arm(net::Loop::now() + kCredentialCheck);
        // After a failed renewal the last credentials may still work.
        if (now ? std::exchange(last_, *now) != *now || rejected : !last_) report(now);
      });
}

nlohmann::json credentials_json(const origin::AwsCredentials& credentials) {
  return {{"key_id", credentials.key_id},
          {"secret", credentials.secret},
          {"session_token", credentials.session_token}};
}

nlohmann::json caller_json(const origin::Caller& caller) {
  nlohmann::json json = nlohmann::json::object();
  if (!caller.headers.empty()) json["headers"] = caller.headers;
  if (caller.certificates) json["certificates"] = *caller.certificates;
  for (const auto& [name, member] : kCallerTexts)
    if (!(caller.*member).empty()) json[name] = caller.*member;
  return json;
}

origin::Caller caller_of(const nlohmann::json& json) {
  origin::Caller caller;
  caller.headers = json.value("headers", origin::Headers());
  if (json.contains("certificates"))
    caller.certificates =
        std::make_shared<const std::string>(json.at("certificates").get<std::string>());
  for (const auto& [name, member] : kCallerTexts) caller.*member = json.value(name, "");
  return caller;
}

}  // namespace p2p::agent
