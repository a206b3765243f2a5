// The programs and services that issue temporary AWS credentials. Calls block, and their errors
// quote no credentials.
#pragma once

#include <chrono>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>

#include "origin/aws_config.h"
#include "origin/credentials.h"
#include "origin/metadata_service.h"

namespace p2p::origin {

// The JSON of a credential process, or of a container or instance role.
Result<IssuedCredentials> parse_credentials_json(const std::string& text, bool is_of_process);

// `command` is split into words; no shell runs it.
Result<IssuedCredentials> run_credential_process(const std::string& command,
                                                 const std::stop_token& stop);

struct ContainerRole {
  std::string url;
  std::string token, token_file;  // the Authorization value; the file wins
};
// Without TLS, the URL must name this host or the link-local service of ECS or EKS.
bool is_container_role_url(const std::string& url);
Result<IssuedCredentials> get_container_role(const ContainerRole& role,
                                             const std::stop_token& stop);

struct InstanceRole {
  std::string endpoint;
  Duration timeout = std::chrono::seconds(1);
  bool allows_v1 = true;  // requests without a session token
};
// Nothing if there is no metadata service, or the instance has no role.
Result<std::optional<IssuedCredentials>> get_instance_role(const InstanceRole& role,
                                                           const std::stop_token& stop);

struct AssumedRole {
  std::string endpoint, region;  // of STS
  std::shared_ptr<const std::string> certificates;
  std::string arn, session_name, external_id, duration_seconds;  // all but the first may be empty
  // One of these proves the caller's identity. The file is read anew each time, as it is rotated.
  std::string web_identity_file;
  std::shared_ptr<CredentialSource> source;
};
Result<IssuedCredentials> assume_role(const AssumedRole& role, const std::stop_token& stop);

// Empty outside EC2, where it sends no request.
std::string region_of_instance(const AwsConfig& config, const std::string& dmi_folder = kDmiFolder);

// Finds credentials in the order of the AWS CLI: variables, the profile, the container's role, the
// instance's role. Null if there are none. A source that is configured but fails is an error, so
// that a request is never sent under another identity; but see anonymous_if_public(). Blocks until
// the first credentials are there.
FoundSource find_aws_credentials(const AwsConfig& config, const BucketUrl& url, Caller& caller);

}  // namespace p2p::origin
