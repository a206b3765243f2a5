// The cache that renews an object store's credentials before they expire, and the requests for
// OAuth tokens. Calls block, and their errors quote no credentials.
#pragma once

#include <chrono>
#include <functional>
#include <map>

#include "origin/caller.h"
#include "origin/document.h"

namespace p2p::origin {

using WallTime = std::chrono::sys_seconds;

// Credentials are renewed this long before they expire, or after half their life if that is later.
inline constexpr std::chrono::seconds kRenewalMargin{600};
// The pause after a renewal that failed, or that gave expired credentials.
inline constexpr std::chrono::seconds kRenewalPause{10};
// Rejections cause this many renewals in quick succession, and then one for each kRenewalPause.
inline constexpr int kRenewalBurst = 4;

// Whether other credentials may be accepted. Servers share no error code for an expired key, some
// use that of a missing right, and a response to HEAD has none.
inline bool may_refuse_credentials(int status) {
  return status == 400 || status == 401 || status == 403;
}

struct IssuedCredentials {
  Credentials credentials;
  std::optional<WallTime> expiry = std::nullopt;
};

// May block. Calls do not overlap.
using CredentialProvider = std::function<Result<IssuedCredentials>(const std::stop_token&)>;

WallTime wall_time();

// While a renewal runs or fails, callers get the previous credentials until those expire. After
// a rejection they get the renewal's result, but the rejected credentials again after
// kRenewalPause.
std::shared_ptr<CredentialSource> renewing_credentials(IssuedCredentials first,
                                                       CredentialProvider provider,
                                                       std::function<WallTime()> now = wall_time,
                                                       std::string name = {});

// Real ones have 1 to 4 KiB.
inline constexpr std::size_t kMaxCredentialBytes = std::size_t{64} * 1024;

Result<std::string> read_token_file(const std::string& path);

// A proxy cannot reach a link-local service, and must not see its credentials.
ClientOptions local_role_options(Duration timeout);

// Null: this place has no credentials.
using FoundSource = Result<std::shared_ptr<CredentialSource>>;
inline FoundSource no_source() { return std::shared_ptr<CredentialSource>(); }

// `what` is like "AWS credentials from the profile 'dev'".
Error credentials_error(const std::string& what, const Error& error);
// Gets the first credentials, unless they are given, and renews them by the provider.
FoundSource start_source(const std::string& what, CredentialProvider provider,
                         std::optional<IssuedCredentials> first = std::nullopt);

// The JSON of an OAuth token. It is renewed after kMaxTokenLife at the latest.
inline constexpr std::chrono::seconds kMaxTokenLife{24 * 3600};
Result<IssuedCredentials> parse_token(std::string_view text, WallTime now);

inline constexpr Duration kTokenTimeout = std::chrono::seconds(10);
// The token in a service's response. An error quotes none of the `secrets`.
Result<IssuedCredentials> token_of(const Result<Document>& response,
                                   const std::vector<std::string>& secrets);

using Form = std::map<std::string, std::string>;
// Posts the form to the request's URL.
Result<IssuedCredentials> exchange_for_token(Request request, const Form& form,
                                             const std::stop_token& stop);

}  // namespace p2p::origin
