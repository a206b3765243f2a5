// A command's credentials for an origin, on their way to the agent.
#pragma once

#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <nlohmann/json_fwd.hpp>

#include "origin/caller.h"

namespace p2p::agent {

// A request that was rejected as expired waits this long for the command's new credentials.
inline constexpr Duration kRenewalTimeout = std::chrono::seconds(10);

// The AWS credentials that the command has sent last. Only the command can renew them.
class RelayedCredentials : public origin::CredentialSource {
 public:
  Result<origin::AwsCredentials> get(const std::stop_token& stop) override;
  void on_expired(const origin::AwsCredentials& rejected) override;

  void set(const nlohmann::json& credentials);
  // `request` asks the command for other credentials. It is called on any thread.
  void set_renewal(std::function<void()> request);

 private:
  std::mutex mutex_;
  std::condition_variable_any changed_;
  origin::AwsCredentials credentials_;
  std::function<void()> request_renewal_;
  bool is_renewing_ = false;
};

nlohmann::json credentials_json(const origin::AwsCredentials& credentials);

// Without the AWS credentials, which may block and have a key of their own in a request. An empty
// object if the caller has no settings.
nlohmann::json caller_json(const origin::Caller& caller);
origin::Caller caller_of(const nlohmann::json& json);

}  // namespace p2p::agent
