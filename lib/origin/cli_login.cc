#include "origin/cli_login.h"

#include <nlohmann/json.hpp>

#include "base/json.h"
#include "origin/bucket.h"
#include "origin/environment.h"

namespace p2p::origin {
namespace {

constexpr char kGoesOnAnonymously[] = "; continuing without credentials";

Result<IssuedCredentials> cli_token(std::string_view token, const nlohmann::json& expires_on) {
  nlohmann::json oauth = {{"access_token", token}, {"expires_in", kAssumedTokenLife.count()}};
  if (expires_on.is_primitive()) oauth["expires_on"] = expires_on;
  return parse_token(json_line(oauth), wall_time());
}

}  // namespace

Result<IssuedCredentials> parse_gcloud_token(const std::string& output) {
  return cli_token(trim_spaces(output), nullptr);
}

// Versions before 2.54 state the expiry only in local time, which is ambiguous.
Result<IssuedCredentials> parse_az_token(const std::string& output) {
  const nlohmann::json json = parse_untrusted_json(output);
  return cli_token(json_text(json, "accessToken"), json_member(json, "expires_on"));
}

FoundSource cli_source(const CliLogin& login) {
  if (!is_in_path(login.command.front()))
    return credentials_error(login.what, usage_error("this login needs the program ",
                                                     login.command.front(), " in the PATH"));

  return start_source(login.what, [login](const std::stop_token& stop) {
    const auto output = run_unattended(
        login.command, {{"AWS_CLI_AUTO_PROMPT", "off"}, {"CLOUDSDK_CORE_DISABLE_PROMPTS", "1"}},
        kCliTimeout, kMaxCredentialBytes, stop);
    return output ? login.parse(*output) : output.error();
  });
}

FoundSource anonymous_if_public(const Error& failure, const BucketUrl& url, Caller& caller) {
  if (!probe_bucket(url, caller)) return failure;
  caller.warning = failure.message + kGoesOnAnonymously;
  return no_source();
}

void add_cli_login_if_needed(const CliLogin& login, const BucketUrl& url, Caller& caller) {
  if (!is_in_path(login.command.front()) || probe_bucket(url, caller, kBucketProbeTime)) return;

  if (const FoundSource found = cli_source(login))
    caller.credentials = *found;
  else
    caller.warning = found.error().message + kGoesOnAnonymously;
}

}  // namespace p2p::origin
