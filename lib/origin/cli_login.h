// Credentials from the CLIs of AWS, Google and Azure, for the logins that only they implement. Only
// a command runs them, never the agent. Calls block.
#pragma once

#include <string>
#include <vector>

#include "origin/credentials.h"
#include "origin/url.h"

namespace p2p::origin {

inline constexpr Duration kCliTimeout = std::chrono::seconds(30);
// For a token without a stated expiry. One that ends earlier is renewed at its first rejection.
inline constexpr std::chrono::seconds kAssumedTokenLife{600};

struct CliLogin {
  std::string what;  // see credentials_error()
  std::vector<std::string> command;
  Result<IssuedCredentials> (*parse)(const std::string& output);
};

// The output of gcloud, which is the bare token, and the JSON of az.
Result<IssuedCredentials> parse_gcloud_token(const std::string& output);
Result<IssuedCredentials> parse_az_token(const std::string& output);

// Runs the command now, and again for each renewal.
FoundSource cli_source(const CliLogin& login);

// After a login that the settings name has failed: no source if the URL is public, with a warning
// for the caller. Otherwise the failure.
FoundSource anonymous_if_public(const Error& failure, const BucketUrl& url, Caller& caller);

// For a caller without credentials, if the CLI is installed. A public URL stays anonymous, since
// the user's identity may have no role there. A failure becomes the caller's warning.
void add_cli_login_if_needed(const CliLogin& login, const BucketUrl& url, Caller& caller);

}  // namespace p2p::origin
