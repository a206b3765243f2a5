// A command's credentials for an origin, on their way to the agent.
#pragma once

#include <memory>
#include <mutex>
#include <nlohmann/json_fwd.hpp>

#include "origin/caller.h"

namespace p2p::agent {

// The AWS credentials that the command has sent last. Only the command can renew them.
class RelayedCredentials : public origin::CredentialSource {
 public:
  Result<origin::AwsCredentials> get(const std::stop_token& stop) override;
  void set(const nlohmann::json& credentials);

 private:
  std::mutex mutex_;
  origin::AwsCredentials credentials_;
};

nlohmann::json credentials_json(const origin::AwsCredentials& credentials);

// Without the AWS credentials, which may block and have a key of their own in a request. An empty
// object if the caller has no settings.
nlohmann::json caller_json(const origin::Caller& caller);
origin::Caller caller_of(const nlohmann::json& json);

}  // namespace p2p::agent
