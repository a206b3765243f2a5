#include "origin/aws_credentials.h"

#include <set>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "origin/aws_providers.h"
#include "origin/environment.h"
#include "origin/url_parts.h"

namespace p2p::origin {
namespace {

// Null: this place has no credentials.
using FoundSource = Result<std::shared_ptr<CredentialSource>>;

FoundSource no_source() { return std::shared_ptr<CredentialSource>(); }

Error credentials_error(const std::string& place, const Error& error) {
  return {error.code, absl::StrCat("cannot get AWS credentials from ", place, ": ", error.message)};
}

FoundSource start_source(const std::string& place, CredentialProvider provider,
                         std::optional<IssuedCredentials> first = std::nullopt) {
  auto named =
      [place, get = std::move(provider)](const std::stop_token& stop) -> Result<IssuedCredentials> {
    auto issued = get(stop);
    if (!issued) return credentials_error(place, issued.error());
    return issued;
  };
  if (first) return renewing_credentials(*std::move(first), std::move(named));
  P2P_ASSIGN(IssuedCredentials issued, named({}));
  return renewing_credentials(std::move(issued), std::move(named));
}

FoundSource fixed_source(const std::string& place, AwsCredentials credentials) {
  // Values from a file or a secret store often end in a newline.
  for (std::string* each : {&credentials.key_id, &credentials.secret, &credentials.session_token})
    absl::StripAsciiWhitespace(each);
  if (credentials.key_id.empty()) return no_source();
  if (credentials.secret.empty())
    return credentials_error(
        place, {ErrorCode::kUsage, "the access key id is set, but the secret access key is not"});
  return start_source(
      place, [credentials](const std::stop_token&) { return IssuedCredentials{credentials}; });
}

FoundSource source_of_variables() {
  return fixed_source(
      "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
      {first_variable({"AWS_ACCESS_KEY_ID"}), first_variable({"AWS_SECRET_ACCESS_KEY"}),
       first_variable({"AWS_SESSION_TOKEN", "AWS_SECURITY_TOKEN"})});
}

FoundSource source_of_container() {
  const std::string relative = first_variable({"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"});
  const ContainerRole role{relative.empty() ? first_variable({"AWS_CONTAINER_CREDENTIALS_FULL_URI"})
                                            : "http://169.254.170.2" + relative,
                           first_variable({"AWS_CONTAINER_AUTHORIZATION_TOKEN"}),
                           first_variable({"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"})};
  if (role.url.empty()) return no_source();
  return start_source("the container's role", [role](const std::stop_token& stop) {
    return get_container_role(role, stop);
  });
}

class CredentialChain {
 public:
  CredentialChain(const AwsConfig& config, std::shared_ptr<const std::string> certificates)
      : config_(config), certificates_(std::move(certificates)) {}

  FoundSource find() {
    FoundSource found = source_of_variables();
    const auto goes_on = [&] { return found && *found == nullptr; };
    if (goes_on()) found = of_profile(config_.profile_name(), true);
    if (goes_on()) found = source_of_container();
    if (goes_on()) found = of_instance();
    return found;
  }

 private:
  static std::string place_of(const std::string& name) { return "the profile '" + name + "'"; }
  static Error invalid(const std::string& name, const std::string& problem) {
    return credentials_error(place_of(name), {ErrorCode::kUsage, problem});
  }
  static Error unsupported(const std::string& name, const std::string& feature) {
    return invalid(name,
                   absl::StrCat(feature,
                                " is not supported; use another profile with 'credential_process = "
                                "aws configure export-credentials --profile ",
                                name, "'"));
  }

  FoundSource of_profile(const std::string& name, bool is_selected) {
    const AwsSection profile = config_.profile(name).value_or(AwsSection());
    const auto value = [&](const char* key) { return aws_value(profile, key); };
    const bool has_key = !value("aws_access_key_id").empty();
    // A source profile that has a key gives that key, even if it has a role too.
    if (!value("role_arn").empty() && value("web_identity_token_file").empty() &&
        (is_selected || !has_key))
      return of_role(name, profile);

    const auto setting = [&](const char* variable, const char* key) {
      return is_selected ? first_variable({variable}, value(key)) : value(key);
    };
    if (const std::string file = setting("AWS_WEB_IDENTITY_TOKEN_FILE", "web_identity_token_file");
        !file.empty()) {
      const std::string arn = setting("AWS_ROLE_ARN", "role_arn");
      if (arn.empty())
        return credentials_error(
            "the web identity",
            {ErrorCode::kUsage, "set AWS_ROLE_ARN, or role_arn in the profile"});
      return of_sts({.arn = arn,
                     .session_name = setting("AWS_ROLE_SESSION_NAME", "role_session_name"),
                     .duration_seconds = value("duration_seconds"),
                     .web_identity_file = expand_home(file)});
    }
    if (const std::string command = value("credential_process");
        !command.empty() && !config_.has_key_in_credentials_file(name))
      return start_source(
          "credential_process of " + place_of(name),
          [command](const std::stop_token& stop) { return run_credential_process(command, stop); });
    if (!has_key && (profile.contains("sso_session") || profile.contains("sso_start_url")))
      return unsupported(name, "IAM Identity Center (SSO)");
    if (!has_key && profile.contains("login_session")) return unsupported(name, "login_session");
    return fixed_source(place_of(name),
                        {value("aws_access_key_id"), value("aws_secret_access_key"),
                         value(profile.contains("aws_session_token") ? "aws_session_token"
                                                                     : "aws_security_token")});
  }

  FoundSource of_role(const std::string& name, const AwsSection& profile) {
    if (!visited_.insert(name).second)
      return invalid(name, "the source_profile settings form a loop");
    if (profile.contains("mfa_serial")) return unsupported(name, "mfa_serial");
    P2P_ASSIGN(auto source, source_for_role(name, profile));
    if (!source) return invalid(name, "its source_profile or credential_source has no credentials");
    return of_sts({.arn = aws_value(profile, "role_arn"),
                   .session_name = aws_value(profile, "role_session_name"),
                   .external_id = aws_value(profile, "external_id"),
                   .duration_seconds = aws_value(profile, "duration_seconds"),
                   .source = std::move(source)});
  }

  FoundSource source_for_role(const std::string& name, const AwsSection& profile) {
    const std::string parent = aws_value(profile, "source_profile");
    const std::string kind = absl::AsciiStrToLower(aws_value(profile, "credential_source"));
    if (parent.empty() == kind.empty())
      return invalid(name, "role_arn needs either source_profile or credential_source");
    if (kind == "environment") return source_of_variables();
    if (kind == "ecscontainer") return source_of_container();
    if (kind == "ec2instancemetadata") return of_instance();
    if (!kind.empty())
      return invalid(name,
                     "credential_source must be Environment, EcsContainer or Ec2InstanceMetadata");
    if (!config_.profile(parent))
      return invalid(name, "its source_profile '" + parent + "' does not exist");
    return of_profile(parent, false);
  }

  FoundSource of_sts(AssumedRole role) const {
    const std::string region = config_.region();
    role.region = region.empty() ? "us-east-1" : region;
    role.certificates = certificates_;
    P2P_ASSIGN(role.endpoint, config_.endpoint("sts"));
    // In GovCloud, the ordinary endpoint is the FIPS endpoint.
    const bool is_fips = config_.is_enabled("AWS_USE_FIPS_ENDPOINT", "use_fips_endpoint") &&
                         !region.starts_with("us-gov-");
    if (role.endpoint.empty())
      role.endpoint = absl::StrCat(is_fips ? "https://sts-fips." : "https://sts.", role.region, ".",
                                   aws_domain(role.region));
    return start_source("the role " + role.arn,
                        [role](const std::stop_token& stop) { return assume_role(role, stop); });
  }

  FoundSource of_instance() const {
    if (absl::EqualsIgnoreCase(first_variable({"AWS_EC2_METADATA_DISABLED"}), "true"))
      return no_source();
    std::string url =
        config_.setting({"AWS_EC2_METADATA_SERVICE_ENDPOINT"}, "ec2_metadata_service_endpoint");
    const std::string mode = config_.setting({"AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"},
                                             "ec2_metadata_service_endpoint_mode");
    if (url.empty())
      url = absl::EqualsIgnoreCase(mode, "ipv6") ? "http://[fd00:ec2::254]"
                                                 : "http://169.254.169.254";
    InstanceRole role;
    P2P_ASSIGN(role.endpoint, normalize_endpoint(url, "AWS_EC2_METADATA_SERVICE_ENDPOINT"));
    role.allows_v1 =
        !config_.is_enabled("AWS_EC2_METADATA_V1_DISABLED", "ec2_metadata_v1_disabled");
    const std::string timeout =
        config_.setting({"AWS_METADATA_SERVICE_TIMEOUT"}, "metadata_service_timeout");
    if (int seconds = 0; absl::SimpleAtoi(timeout, &seconds) && seconds > 0)
      role.timeout = std::chrono::seconds(seconds);

    const std::string place = "the instance's role";
    auto first = get_instance_role(role, {});
    if (!first) return credentials_error(place, first.error());
    if (!*first) return no_source();
    const auto renew = [role](const std::stop_token& stop) -> Result<IssuedCredentials> {
      P2P_ASSIGN(auto issued, get_instance_role(role, stop));
      if (!issued)
        return Error{ErrorCode::kUnreachable, "the metadata service no longer offers a role"};
      return *std::move(issued);
    };
    return start_source(place, renew, *std::move(first));
  }

  const AwsConfig& config_;
  const std::shared_ptr<const std::string> certificates_;
  std::set<std::string> visited_;  // profiles with a role
};

}  // namespace

Result<std::shared_ptr<CredentialSource>> find_aws_credentials(
    const AwsConfig& config, const std::shared_ptr<const std::string>& certificates) {
  return CredentialChain(config, certificates).find();
}

}  // namespace p2p::origin
