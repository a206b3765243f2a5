#include "origin/google_credentials.h"

#include <ctime>
#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "base/json.h"
#include "crypto/rsa.h"
#include "origin/bucket.h"
#include "origin/cli_login.h"
#include "origin/credentials.h"
#include "origin/environment.h"
#include "origin/headers.h"
#include "origin/url.h"

namespace p2p::origin {
namespace {

constexpr std::int64_t kAssertionSeconds = 3600;  // the longest life that Google accepts
constexpr char kQuotaProjectHeader[] = "x-goog-user-project";

// The form by which a service account or a user of gcloud gets a token.
Result<Form> google_grant(const nlohmann::json& file, const std::string& token_url) {
  const auto field = [&](const char* key) { return json_text(file, key); };
  if (field("type") == "authorized_user")
    return Form{{"grant_type", "refresh_token"},
                {"client_id", field("client_id")},
                {"client_secret", field("client_secret")},
                {"refresh_token", field("refresh_token")}};
  if (field("type") != "service_account")
    return usage_error(
        "it is not a JSON file of a service account, a user, an external account or an "
        "impersonation; for another type, pass a token by --header @FILE, as "
        "'Authorization: Bearer TOKEN'");
  const std::int64_t now = std::time(nullptr);
  const nlohmann::json header = {
      {"alg", "RS256"}, {"typ", "JWT"}, {"kid", field("private_key_id")}};
  const nlohmann::json claims = {{"iss", field("client_email")},
                                 {"scope", "https://www.googleapis.com/auth/devstorage.read_only"},
                                 {"aud", token_url},
                                 {"iat", now},
                                 {"exp", now + kAssertionSeconds}};
  const std::string text = absl::WebSafeBase64Escape(json_line(header)) + "." +
                           absl::WebSafeBase64Escape(json_line(claims));
  const auto signature = sign_rs256(field("private_key"), text);
  if (!signature) return usage_error("its private_key is not an RSA key in PEM");
  return Form{{"grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer"},
              {"assertion", text + "." + absl::WebSafeBase64Escape(*signature)}};
}

std::string advice_on_renewal(const nlohmann::json& file) {
  if (json_text(file, "type") == "service_account")
    return "check this host's clock, or replace the key with one from `gcloud iam service-accounts "
           "keys create`";

  const bool is_named = !first_variable({"GOOGLE_APPLICATION_CREDENTIALS"}).empty();
  return absl::StrCat(
      "to renew them, run `gcloud auth application-default login`",
      is_named ? ", and set GOOGLE_APPLICATION_CREDENTIALS to the file that it writes" : "");
}

Result<IssuedCredentials> token_by_file(const std::string& text,
                                        const std::shared_ptr<const std::string>& certificates,
                                        const std::stop_token& stop) {
  const nlohmann::json file = parse_untrusted_json(text);
  std::string url = json_text(file, "token_uri");
  if (url.empty()) url = "https://oauth2.googleapis.com/token";
  P2P_ASSIGN(const Form form, google_grant(file, url));

  auto token = exchange_for_token({.url = url, .certificates = certificates}, form, stop);
  if (token || token.error().code != ErrorCode::kRefused) return token;
  return token.error().reworded(token.error().message, "; ", advice_on_renewal(file));
}

// The file is reread only after a refusal, so another user's login affects no running command.
FoundSource source_of_google_file(const std::string& path, std::string text,
                                  const std::shared_ptr<const std::string>& certificates) {
  auto provider = [path, text = std::move(text),
                   certificates](const std::stop_token& stop) mutable {
    auto token = token_by_file(text, certificates, stop);
    if (token || token.error().code != ErrorCode::kRefused || !can_read_again(path)) return token;
    const auto rotated = read_settings(path);
    if (!rotated || *rotated == text) return token;
    token = token_by_file(*rotated, certificates, stop);
    if (token) text = *rotated;
    return token;
  };
  return start_source("Google credentials from " + path, std::move(provider));
}

bool needs_gcloud(const std::string& file) {
  const std::string type = json_text(parse_untrusted_json(file), "type");
  return type.starts_with("external_account") || type == "impersonated_service_account";
}

// gcloud finds the same file.
FoundSource source_of_gcloud_file(const std::string& path, const BucketUrl& url, Caller& caller) {
  const FoundSource found =
      cli_source({"Google credentials from " + path,
                  {"gcloud", "auth", "application-default", "print-access-token"},
                  parse_gcloud_token});
  return found ? found : anonymous_if_public(found.error(), url, caller);
}

MetadataService google_metadata_server() {
  using enum MetadataService::Evidence;
  const std::string host = first_variable({"GCE_METADATA_HOST"}, "169.254.169.254");
  return {"Google credentials from the metadata server",
          {.url = "http://" + host + "/computeMetadata/v1/instance/service-accounts/default/token",
           .headers = {{"Metadata-Flavor", "Google"}}},
          is_in_google_cloud() ? kInCloud : kNone};
}

enum class ProbedAccess { kGranted, kRefused, kUnknown };

// Google responds with 403 to a project that the caller may not use, and with 400 to an invalid
// one.
ProbedAccess probe_access(const BucketUrl& url, const Caller& caller) {
  const Status probed = probe_bucket(url, caller, kBucketProbeTime);
  if (probed || probed.error().cause == Cause::kNotFound) return ProbedAccess::kGranted;

  const ErrorCode code = probed.error().code;
  return code == ErrorCode::kRefused || code == ErrorCode::kUsage ? ProbedAccess::kRefused
                                                                  : ProbedAccess::kUnknown;
}

// The variable's project is the user's choice, and is always sent. The file's may be a leftover of
// gcloud, and is dropped if only that gives access. The command decides this before its request, so
// that agents of all versions get the right headers.
void add_quota_project(const BucketUrl& url, const std::string& path, const std::string& text,
                       Caller& caller) {
  const std::string chosen = first_variable({"GOOGLE_CLOUD_QUOTA_PROJECT"});
  const bool is_from_file = chosen.empty();
  const std::string project(trim_spaces(
      is_from_file ? json_text(parse_untrusted_json(text), "quota_project_id") : chosen));
  if (project.empty()) return;

  Caller billed = caller;
  billed.headers.emplace_back(kQuotaProjectHeader, project);
  if (is_from_file && probe_access(url, billed) == ProbedAccess::kRefused &&
      probe_access(url, caller) == ProbedAccess::kGranted) {
    caller.warning = absl::StrCat("Google refuses the quota project ", project, " of ", path,
                                  "; continuing without it. Grant serviceusage.services.use in "
                                  "that project, or remove quota_project_id from the file");
    return;
  }
  caller = std::move(billed);
}

Status add_google_credentials(const BucketUrl& url, Caller& caller) {
  const std::string named = first_variable({"GOOGLE_APPLICATION_CREDENTIALS"});
  const std::string path =
      expand_home(!named.empty() ? named
                                 : first_variable({"CLOUDSDK_CONFIG"}, "~/.config/gcloud") +
                                       "/application_default_credentials.json");
  // An error would quote the key as a path.
  if (absl::StrContains(named, '{'))
    return usage_error(
        "GOOGLE_APPLICATION_CREDENTIALS must be the path of a key file, not its contents");
  P2P_ASSIGN(const std::string text,
             named.empty() ? read_optional_settings(path) : read_settings(path));
  const bool has_file = !named.empty() || !text.empty();
  if (needs_gcloud(text)) {
    P2P_ASSIGN(caller.credentials, source_of_gcloud_file(path, url, caller));
  } else if (has_file) {
    P2P_ASSIGN(caller.credentials, source_of_google_file(path, text, caller.certificates));
  } else if (!absl::EqualsIgnoreCase(first_variable({"NO_GCE_CHECK"}), "true")) {
    P2P_ASSIGN(caller.credentials, metadata_source(google_metadata_server(), url, caller));
  }
  if (!has_file && !caller.credentials)
    add_cli_login_if_needed({"Google credentials from the login of gcloud",
                             {"gcloud", "auth", "print-access-token"},
                             parse_gcloud_token},
                            url, caller);

  if (caller.credentials && !has_header_named(caller.headers, kQuotaProjectHeader))
    add_quota_project(url, path, text, caller);
  return {};
}

}  // namespace

bool is_in_google_cloud(const std::string& dmi_folder) {
  if (!first_variable({"GCE_METADATA_HOST"}).empty()) return true;
  const auto product = read_token_file(dmi_folder + "/product_name");
  return product && product->starts_with("Google");
}

Status add_google_settings(const BucketUrl& url, bool is_anonymous, Caller& caller) {
  const std::string emulator = first_variable({"STORAGE_EMULATOR_HOST"});
  const char* const variable =
      emulator.empty() ? "CLOUDSDK_API_ENDPOINT_OVERRIDES_STORAGE" : "STORAGE_EMULATOR_HOST";
  std::string endpoint = first_variable({variable}, "https://storage.googleapis.com");
  if (!emulator.empty() && !absl::StrContains(endpoint, "://")) endpoint.insert(0, "http://");
  P2P_ASSIGN(endpoint, normalize_endpoint(endpoint, variable));
  caller.endpoint = std::string(absl::StripSuffix(endpoint, "/storage/v1"));
  P2P_TRY(load_default_certificates(caller.endpoint, caller));
  if (is_anonymous || !emulator.empty()) return {};
  return add_google_credentials(url, caller);
}

}  // namespace p2p::origin
