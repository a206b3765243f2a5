// Caches AWS credentials, and renews them before they expire.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <stop_token>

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

}  // namespace p2p::origin
