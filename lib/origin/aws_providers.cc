#include "origin/aws_providers.h"

#include <algorithm>
#include <array>
#include <ctime>
#include <nlohmann/json.hpp>
#include <set>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/time/time.h"
#include "base/json.h"
#include "origin/aws_signature.h"
#include "origin/cli_login.h"
#include "origin/document.h"
#include "origin/environment.h"
#include "origin/retry.h"
#include "origin/url.h"
#include "origin/xml.h"

namespace p2p::origin {
namespace {

constexpr Duration kLocalRoleTimeout = std::chrono::seconds(2);
constexpr Duration kLocalRoleRetryTime = std::chrono::seconds(3);
constexpr Duration kStsRetryTime = std::chrono::seconds(10);
constexpr int kContainerRoleAttempts = 3, kStsAttempts = 5;

Result<IssuedCredentials> issued_from(Credentials credentials, const std::string& expiration) {
  if (credentials.key_id.empty() || credentials.secret.empty())
    return malformed_error("the result lacks AccessKeyId or SecretAccessKey");
  IssuedCredentials issued{std::move(credentials)};
  if (expiration.empty()) return issued;
  // RFC 3339, and the forms that Python prints for a time without a zone, or with a blank.
  for (const char* format :
       {"%Y-%m-%d%ET%H:%M:%E*S%Ez", "%Y-%m-%d%ET%H:%M:%E*S", "%Y-%m-%d %H:%M:%E*S%Ez"})
    if (absl::Time time; absl::ParseTime(format, expiration, &time, nullptr)) {
      issued.expiry =
          WallTime(std::chrono::seconds(std::max<std::int64_t>(absl::ToUnixSeconds(time), 0)));
      return issued;
    }
  return malformed_error("Expiration is not a time such as 2030-01-31T12:00:00Z");
}

bool lacks_credentials(const Document& document) {
  return document.answer.status != 200 || !parse_credentials_json(document.body, false);
}

bool is_sts_busy(const Document& document) {
  return is_transient_aws_code(xml_fields(document.body)["Code"]);
}

Error role_status_error(int status) {
  return {error_code_for_status(status),
          absl::StrCat("the service responded with status ", status)};
}

std::string aws_from(const std::string& place) { return "AWS credentials from " + place; }

// Values from a file or a secret store often end in a newline.
Credentials trimmed_key(Credentials key) {
  for (std::string* each : {&key.key_id, &key.secret, &key.session_token})
    *each = std::string(trim_spaces(*each));
  return key;
}

// The key has no known expiry, so `reload` is called only after a server has rejected it.
FoundSource source_of_key(const std::string& place, const Credentials& key,
                          CredentialProvider reload = nullptr) {
  if (key.key_id.empty()) return no_source();
  if (key.secret.empty())
    return credentials_error(
        aws_from(place),
        {ErrorCode::kUsage, "the access key id is set, but the secret access key is not"});
  if (!reload) reload = [key](const std::stop_token&) { return IssuedCredentials{key}; };
  return start_source(aws_from(place), std::move(reload), IssuedCredentials{key});
}

FoundSource source_of_variables() {
  return source_of_key(
      "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
      trimmed_key({first_variable({"AWS_ACCESS_KEY_ID"}), first_variable({"AWS_SECRET_ACCESS_KEY"}),
                   first_variable({"AWS_SESSION_TOKEN", "AWS_SECURITY_TOKEN"})}));
}

Credentials key_of_profile(const AwsSection& profile) {
  return trimmed_key(
      {aws_value(profile, "aws_access_key_id"), aws_value(profile, "aws_secret_access_key"),
       aws_value(profile, profile.contains("aws_session_token") ? "aws_session_token"
                                                                : "aws_security_token")});
}

Result<IssuedCredentials> reload_profile(const std::string& name) {
  const auto config = AwsConfig::load();
  const Credentials key =
      config ? key_of_profile(config->profile(name).value_or(AwsSection())) : Credentials();
  if (!key.key_id.empty() && !key.secret.empty()) return IssuedCredentials{key};
  return refused_error(
      "its key was rejected, and " +
      (config ? "it has no other; renew the AWS credentials" : config.error().message));
}

FoundSource source_of_container() {
  const std::string relative = first_variable({"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"});
  const ContainerRole role{relative.empty() ? first_variable({"AWS_CONTAINER_CREDENTIALS_FULL_URI"})
                                            : "http://169.254.170.2" + relative,
                           first_variable({"AWS_CONTAINER_AUTHORIZATION_TOKEN"}),
                           first_variable({"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"})};
  if (role.url.empty()) return no_source();
  return start_source(aws_from("the container's role"), [role](const std::stop_token& stop) {
    return get_container_role(role, stop);
  });
}

bool is_metadata_disabled() {
  return absl::EqualsIgnoreCase(first_variable({"AWS_EC2_METADATA_DISABLED"}), "true");
}

std::string configured_metadata_url(const AwsConfig& config) {
  return config.setting({"AWS_EC2_METADATA_SERVICE_ENDPOINT"}, "ec2_metadata_service_endpoint");
}

Result<InstanceRole> instance_role_of(const AwsConfig& config) {
  std::string url = configured_metadata_url(config);
  const std::string mode = config.setting({"AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"},
                                          "ec2_metadata_service_endpoint_mode");
  if (url.empty())
    url =
        absl::EqualsIgnoreCase(mode, "ipv6") ? "http://[fd00:ec2::254]" : "http://169.254.169.254";
  InstanceRole role;
  P2P_ASSIGN(role.endpoint, normalize_endpoint(url, "AWS_EC2_METADATA_SERVICE_ENDPOINT"));
  role.allows_v1 = !config.is_enabled("AWS_EC2_METADATA_V1_DISABLED", "ec2_metadata_v1_disabled");
  const std::string timeout =
      config.setting({"AWS_METADATA_SERVICE_TIMEOUT"}, "metadata_service_timeout");
  if (int seconds = 0; absl::SimpleAtoi(timeout, &seconds) && seconds > 0)
    role.timeout = std::chrono::seconds(seconds);
  return role;
}

// It has a session token if the service gives one. Nothing if it must not be sent without.
Result<std::optional<Request>> metadata_request(Client& client, const InstanceRole& role,
                                                const char* path, const std::stop_token& stop) {
  // The retry time is no longer than the timeout, so a host without the service waits only once.
  const auto token = get_document(client,
                                  {.url = role.endpoint + "/latest/api/token",
                                   .headers = {{"x-aws-ec2-metadata-token-ttl-seconds", "60"}},
                                   .method = "PUT"},
                                  role.timeout, stop);
  Request request{.url = role.endpoint + "/latest/meta-data/" + path, .follows_redirects = false};
  // In a container, the response to PUT may be dropped by its hop limit while GET works.
  if (token && token->answer.status == 200)
    request.headers.emplace_back("x-aws-ec2-metadata-token",
                                 absl::StripAsciiWhitespace(token->body));
  else if (token && token->answer.status == 429)
    return role_status_error(token->answer.status);
  else if (!role.allows_v1)
    return std::optional<Request>();
  return std::optional(std::move(request));
}

// Instances on Xen name Amazon only in the version of their BIOS.
bool is_in_ec2(const std::string& dmi_folder) {
  return std::ranges::any_of(std::array{"/sys_vendor", "/bios_version"}, [&](const char* file) {
    const auto text = read_token_file(dmi_folder + file);
    return text && absl::StrContains(absl::AsciiStrToLower(*text), "amazon");
  });
}

class CredentialChain {
 public:
  CredentialChain(const AwsConfig& config, const Caller& caller)
      : config_(config), caller_(caller) {}

  FoundSource find() {
    FoundSource found = source_of_variables();
    const auto goes_on = [&] { return found && *found == nullptr; };
    if (goes_on()) found = of_profile(config_.profile_name(), true);
    if (goes_on()) found = source_of_container();
    if (goes_on()) found = of_instance();
    return found;
  }
  bool has_cli_failed() const { return has_cli_failed_; }

 private:
  static std::string place_of(const std::string& name) { return "the profile '" + name + "'"; }
  static Error invalid(const std::string& name, const std::string& problem) {
    return credentials_error(aws_from(place_of(name)), {ErrorCode::kUsage, problem});
  }

  FoundSource of_cli(const std::string& name) {
    FoundSource found = cli_source(
        {aws_from("the AWS CLI's login for " + place_of(name)),
         {"aws", "configure", "export-credentials", "--profile", name, "--format", "process"},
         [](const std::string& output) { return parse_credentials_json(output, true); }});
    has_cli_failed_ = !found;
    return found;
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
            aws_from("the web identity"),
            {ErrorCode::kUsage, "set AWS_ROLE_ARN, or role_arn in the profile"});
      return of_sts({.arn = arn,
                     .session_name = setting("AWS_ROLE_SESSION_NAME", "role_session_name"),
                     .duration_seconds = value("duration_seconds"),
                     .web_identity_file = expand_home(file)});
    }
    if (const std::string command = value("credential_process");
        !command.empty() && !config_.has_key_in_credentials_file(name))
      return start_source(
          aws_from("credential_process of " + place_of(name)),
          [command](const std::stop_token& stop) { return run_credential_process(command, stop); });
    // The AWS CLI prefers these to a key or a process. Released versions of p2p do not.
    const bool has_login = profile.contains("sso_session") || profile.contains("sso_start_url") ||
                           profile.contains("login_session");
    if (has_login && !has_key) return of_cli(name);
    CredentialProvider reload;
    if (AwsConfig::can_load_again())
      reload = [name](const std::stop_token&) { return reload_profile(name); };
    return source_of_key(place_of(name), key_of_profile(profile), std::move(reload));
  }

  FoundSource of_role(const std::string& name, const AwsSection& profile) {
    if (!visited_.insert(name).second)
      return invalid(name, "the source_profile settings form a loop");
    if (profile.contains("mfa_serial")) return of_cli(name);  // it may have a cached session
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
    const std::string& region = caller_.region;
    role.region = region.empty() ? "us-east-1" : region;
    role.certificates = caller_.certificates;
    P2P_ASSIGN(role.endpoint, config_.endpoint("sts"));
    // In GovCloud, the ordinary endpoint is the FIPS endpoint.
    const bool is_fips = config_.is_enabled("AWS_USE_FIPS_ENDPOINT", "use_fips_endpoint") &&
                         !region.starts_with("us-gov-");
    if (role.endpoint.empty())
      role.endpoint = absl::StrCat(is_fips ? "https://sts-fips." : "https://sts.", role.region, ".",
                                   aws_domain(role.region));
    return start_source(aws_from("the role " + role.arn),
                        [role](const std::stop_token& stop) -> Result<IssuedCredentials> {
                          if (!role.source) return assume_role(role, stop);
                          P2P_ASSIGN(const Credentials used, role.source->get(stop));
                          auto issued = assume_role(role, stop);
                          if (issued) return issued;
                          // If STS has rejected the source's key, the source may have a
                          // new one now.
                          P2P_ASSIGN(const Credentials current, role.source->get(stop));
                          return current == used ? issued : assume_role(role, stop);
                        });
  }

  FoundSource of_instance() const {
    if (is_metadata_disabled()) return no_source();
    P2P_ASSIGN(const InstanceRole role, instance_role_of(config_));

    const std::string place = "the instance's role";
    int attempts = 1;
    if (!absl::SimpleAtoi(
            config_.setting({"AWS_METADATA_SERVICE_NUM_ATTEMPTS"}, "metadata_service_num_attempts"),
            &attempts))
      attempts = 1;
    auto first = get_instance_role(role, {});
    for (; attempts > 1 && !(first && *first); --attempts) first = get_instance_role(role, {});
    if (!first) return credentials_error(aws_from(place), first.error());
    if (!*first) return no_source();
    const auto renew = [role](const std::stop_token& stop) -> Result<IssuedCredentials> {
      P2P_ASSIGN(auto issued, get_instance_role(role, stop));
      if (!issued) return unreachable_error("the metadata service no longer offers a role");
      return *std::move(issued);
    };
    return start_source(aws_from(place), renew, *std::move(first));
  }

  const AwsConfig& config_;
  const Caller& caller_;
  bool has_cli_failed_ = false;
  std::set<std::string> visited_;  // profiles with a role
};

}  // namespace

Result<IssuedCredentials> parse_credentials_json(const std::string& text, bool is_of_process) {
  const nlohmann::json json = parse_untrusted_json(text);
  if (!json.is_object()) return malformed_error("the result is not a JSON object");
  if (is_of_process && json_member(json, "Version") != 1)
    return malformed_error("the result lacks \"Version\": 1");
  return issued_from({json_text(json, "AccessKeyId"), json_text(json, "SecretAccessKey"),
                      json_text(json, is_of_process ? "SessionToken" : "Token")},
                     json_text(json, "Expiration"));
}

Result<IssuedCredentials> run_credential_process(const std::string& command,
                                                 const std::stop_token& stop) {
  const auto words = split_shell_words(command);
  if (!words || words->empty()) return usage_error("the command has an unclosed quote");
  P2P_ASSIGN(const ProgramOutput output, run_program(*words, "", kMaxCredentialBytes, stop));
  if (output.exit_code != 0)
    return refused_error(words->front(), " exited with code ", output.exit_code);
  return parse_credentials_json(output.text, true);
}

bool is_container_role_url(const std::string& url) {
  const auto parts = split_url(url);
  if (!parts) return false;
  if (parts->scheme == "https" || parts->is_loopback()) return true;
  constexpr std::array kHosts = {"169.254.170.2", "169.254.170.23", "fd00:ec2::23"};
  return std::find(kHosts.begin(), kHosts.end(), parts->host) != kHosts.end();
}

Result<IssuedCredentials> get_container_role(const ContainerRole& role,
                                             const std::stop_token& stop) {
  if (!is_container_role_url(role.url))
    return usage_error(
        "its URL must use https, a loopback address, or the ECS or EKS credentials endpoint");
  Request request{
      .url = role.url, .headers = {{"Accept", "application/json"}}, .follows_redirects = false};
  std::string token = role.token;
  if (!role.token_file.empty()) P2P_SET(token, read_token_file(role.token_file));
  if (!token.empty()) request.headers.emplace_back("Authorization", token);
  Client client(local_role_options(kLocalRoleTimeout));
  P2P_ASSIGN(const Document document, get_document(client, request, kLocalRoleRetryTime, stop,
                                                   {lacks_credentials, kContainerRoleAttempts}));
  if (document.answer.status != 200) return role_status_error(document.answer.status);
  return parse_credentials_json(document.body, false);
}

Result<std::optional<IssuedCredentials>> get_instance_role(const InstanceRole& role,
                                                           const std::stop_token& stop) {
  const std::optional<IssuedCredentials> none;
  Client client(local_role_options(role.timeout));
  const auto get = [&](const Request& request) {
    return get_document(client, request, role.timeout, stop);
  };
  P2P_ASSIGN(auto prepared, metadata_request(client, role, "iam/security-credentials/", stop));
  if (!prepared) return none;
  Request& request = *prepared;

  const auto names = get(request);
  const bool is_known = !request.headers.empty();  // to be a metadata service
  if (is_known && !names) return names.error();
  if (is_known && is_transient(names->answer.status))
    return role_status_error(names->answer.status);
  if (!names || names->answer.status != 200 || names->body.empty()) return none;
  request.url += encode_component(names->body.substr(0, names->body.find_first_of("\r\n")));
  P2P_ASSIGN(const Document document, get(request));
  auto issued = document.answer.status == 200 ? parse_credentials_json(document.body, false)
                                              : role_status_error(document.answer.status);
  if (issued) return std::optional(*std::move(issued));
  if (is_known) return issued.error();
  return none;
}

Result<IssuedCredentials> assume_role(const AssumedRole& role, const std::stop_token& stop) {
  Request request{.url = role.endpoint + "/",
                  .headers = {{"Content-Type", "application/x-www-form-urlencoded"}},
                  .method = "POST",
                  .body = "Version=2011-06-15",
                  .certificates = role.certificates};
  const auto add = [&](const char* name, const std::string& value) {
    if (!value.empty()) absl::StrAppend(&request.body, "&", name, "=", encode_component(value));
  };
  const std::int64_t now = std::time(nullptr);
  add("Action", role.source ? "AssumeRole" : "AssumeRoleWithWebIdentity");
  add("RoleArn", role.arn);
  add("RoleSessionName", role.session_name.empty() ? absl::StrCat("p2p-", now) : role.session_name);
  add("DurationSeconds", role.duration_seconds);
  std::string token, advice;
  Credentials credentials;
  if (role.source) {
    add("ExternalId", role.external_id);
    P2P_ASSIGN(credentials, role.source->get(stop));
    token = credentials.session_token;
    advice = advice_on_credentials(credentials);
    P2P_TRY(sign_request(request, credentials, {role.region, "sts", now}));
  } else {
    P2P_ASSIGN(token, read_token_file(role.web_identity_file));
    add("WebIdentityToken", token);
  }
  Client client;
  P2P_ASSIGN(const Document document,
             get_document(client, request, kStsRetryTime, stop, {is_sts_busy, kStsAttempts}));
  auto fields = xml_fields(document.body);
  if (const int status = document.answer.status; status != 200) {
    if (role.source && may_refuse_credentials(status) && !is_sts_busy(document))
      role.source->on_expired(credentials);
    std::string message = absl::StrCat("STS responded with status ", status);
    for (const char* name : {"Code", "Message"})
      if (!fields[name].empty())
        absl::StrAppend(&message, ": ", quote_server(fields[name], {token}));
    if (!advice.empty() && !is_transient(status)) absl::StrAppend(&message, "; ", advice);
    return Error{is_transient(status) || is_sts_busy(document) ? ErrorCode::kUnreachable
                                                               : ErrorCode::kRefused,
                 message};
  }
  return issued_from({fields["AccessKeyId"], fields["SecretAccessKey"], fields["SessionToken"]},
                     fields["Expiration"]);
}

std::string region_of_instance(const AwsConfig& config, const std::string& dmi_folder) {
  const bool has_service = !configured_metadata_url(config).empty() || is_in_ec2(dmi_folder);
  const auto role = instance_role_of(config);
  if (!has_service || is_metadata_disabled() || !role) return "";

  Client client(local_role_options(role->timeout));
  const auto request = metadata_request(client, *role, "placement/availability-zone/", {});
  if (!request || !*request) return "";
  const auto zone = get_document(client, **request, role->timeout, {});
  if (!zone || zone->answer.status != 200) return "";

  // The region ends with the first number, also in a local zone such as us-west-2-lax-1a.
  constexpr char kDigits[] = "0123456789";
  const std::size_t end = zone->body.find_first_not_of(kDigits, zone->body.find_first_of(kDigits));
  const std::string region = zone->body.substr(0, end);
  return end != std::string::npos && is_aws_region(region) ? region : "";
}

FoundSource find_aws_credentials(const AwsConfig& config, const BucketUrl& url, Caller& caller) {
  CredentialChain chain(config, caller);
  const FoundSource found = chain.find();
  return chain.has_cli_failed() ? anonymous_if_public(found.error(), url, caller) : found;
}

}  // namespace p2p::origin
