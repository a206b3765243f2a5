// The programs and services that issue temporary AWS credentials, and the cache that renews these
// before they expire. Calls block, and their errors quote no credentials.
#pragma once

#include <chrono>
#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>

#include "origin/aws_config.h"
#include "origin/caller.h"

namespace p2p::origin {

using WallTime = std::chrono::sys_seconds;

// Credentials are renewed this long before they expire, or after half their life if that is later.
inline constexpr std::chrono::seconds kRenewalMargin{600};
// The pause after a renewal that failed, or that gave expired credentials.
inline constexpr std::chrono::seconds kRenewalPause{10};

struct IssuedCredentials {
  AwsCredentials credentials;
  std::optional<WallTime> expiry = std::nullopt;
};

// May block. Calls do not overlap.
using CredentialProvider = std::function<Result<IssuedCredentials>(const std::stop_token&)>;

WallTime wall_time();

// While a renewal runs or fails, callers get the previous credentials until those expire.
std::shared_ptr<CredentialSource> renewing_credentials(IssuedCredentials first,
                                                       CredentialProvider provider,
                                                       std::function<WallTime()> now = wall_time);

// Real ones have 1 to 4 KiB.
inline constexpr std::size_t kMaxCredentialBytes = std::size_t{64} * 1024;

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

// Finds credentials in the order of the AWS CLI: variables, the profile, the container's role, the
// instance's role. Null if there are none. A source that is configured but fails is an error, so
// that a request is never sent under another identity. Blocks until the first credentials are
// there.
Result<std::shared_ptr<CredentialSource>> find_aws_credentials(
    const AwsConfig& config, const std::shared_ptr<const std::string>& certificates);

}  // namespace p2p::origin
