#include "origin/azure_credentials.h"

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "origin/aws_config.h"
#include "origin/cli_login.h"
#include "origin/credentials.h"
#include "origin/environment.h"

namespace p2p::origin {
namespace {

constexpr char kStorageResource[] = "https://storage.azure.com/";
constexpr char kAzureAssetTag[] = "7783-7084-3265-9085-8269-3286-77";  // of every virtual machine

// An application of Microsoft Entra ID, by workload identity or by its secret.
FoundSource azure_application(const std::shared_ptr<const std::string>& certificates) {
  const std::string client = first_variable({"AZURE_CLIENT_ID"}),
                    tenant = first_variable({"AZURE_TENANT_ID"}),
                    file = first_variable({"AZURE_FEDERATED_TOKEN_FILE"}),
                    secret(trim_spaces(first_variable({"AZURE_CLIENT_SECRET"})));
  if (file.empty() && secret.empty()) return no_source();
  const std::string what = absl::StrCat(
      "Azure credentials from ", secret.empty() ? "the workload identity" : "AZURE_CLIENT_SECRET");
  if (client.empty() || tenant.empty())
    return credentials_error(what, {ErrorCode::kUsage, "set AZURE_CLIENT_ID and AZURE_TENANT_ID"});
  P2P_ASSIGN(std::string url,
             normalize_endpoint(
                 first_variable({"AZURE_AUTHORITY_HOST"}, "https://login.microsoftonline.com"),
                 "AZURE_AUTHORITY_HOST"));
  absl::StrAppend(&url, "/", encode_component(tenant), "/oauth2/v2.0/token");
  return start_source(what, [=](const std::stop_token& stop) -> Result<IssuedCredentials> {
    Form form = {{"grant_type", "client_credentials"},
                 {"client_id", client},
                 {"scope", absl::StrCat(kStorageResource, ".default")}};
    if (secret.empty()) {
      P2P_ASSIGN(form["client_assertion"], read_token_file(file));  // the kubelet rotates it
      form["client_assertion_type"] = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
    } else {
      form["client_secret"] = secret;
    }
    return exchange_for_token({.url = url, .certificates = certificates}, form, stop);
  });
}

// App Service also sets the variables of Azure ML, for an older version of its API.
MetadataService azure_managed_identity() {
  using enum MetadataService::Evidence;
  const std::string client = first_variable({"AZURE_CLIENT_ID"}),
                    app = first_variable({"IDENTITY_ENDPOINT"}),
                    app_secret = first_variable({"IDENTITY_HEADER"}),
                    msi = first_variable({"MSI_ENDPOINT"}),
                    msi_secret = first_variable({"MSI_SECRET"}),
                    resource = "resource=" + encode_component(kStorageResource);
  const auto query = [&](const char* version, const char* key, const std::string& id) {
    return absl::StrCat("?api-version=", version, "&", resource,
                        id.empty() ? "" : absl::StrCat("&", key, "=", encode_component(id)));
  };
  MetadataService service{.what = "Azure credentials from the managed identity"};
  if (!app.empty() && !app_secret.empty()) {  // App Service and Container Apps
    service.request = {.url = app + query("2019-08-01", "client_id", client),
                       .headers = {{"X-IDENTITY-HEADER", app_secret}}};
    service.evidence = kRequired;
  } else if (!msi.empty() && !msi_secret.empty()) {  // Azure ML
    const std::string id = first_variable({"AZURE_CLIENT_ID", "DEFAULT_IDENTITY_CLIENT_ID"});
    service.request = {.url = msi + query("2017-09-01", "clientid", id),
                       .headers = {{"secret", msi_secret}}};
    service.evidence = kAnnounced;
  } else if (!msi.empty() && client.empty()) {  // Cloud Shell, which has only its user's identity
    service.request = {
        .url = msi,
        .headers = {{"Metadata", "true"}, {"Content-Type", "application/x-www-form-urlencoded"}},
        .method = "POST",
        .body = resource};
    service.evidence = kAnnounced;
  } else {
    const std::string host =
        first_variable({"AZURE_POD_IDENTITY_AUTHORITY_HOST"}, "http://169.254.169.254");
    service.request = {
        .url = absl::StrCat(absl::StripSuffix(host, "/"), "/metadata/identity/oauth2/token",
                            query("2018-02-01", "client_id", client)),
        .headers = {{"Metadata", "true"}}};
    // In Azure, 404 means that the service is being updated, and 400 that there is no identity.
    service.retries_404 = is_in_azure();
    service.evidence = service.retries_404 ? kInCloud : kNone;
  }
  return service;
}

CliLogin az_login() {
  return {"Azure credentials from the login of az",
          {"az", "account", "get-access-token", "--resource", kStorageResource, "--output", "json"},
          parse_az_token};
}

// A busy service may well have the identity, so no other one stands in for it.
bool lacks_identity(const FoundSource& found) {
  if (found) return *found == nullptr;
  return found.error().code == ErrorCode::kRefused || is_connection_failure(found.error());
}

// AZURE_CLIENT_ID selects a managed identity, but CI jobs also set it for `az login`. With it,
// requests are never anonymous.
FoundSource named_identity_or_login(const BucketUrl& url, const Caller& caller) {
  using enum MetadataService::Evidence;
  const MetadataService service = azure_managed_identity();
  MetadataService required = service;
  required.evidence = kRequired;
  if (!is_in_path("az")) return metadata_source(required, url, caller);

  // Without a sign of Azure, the service is awaited only after the login has failed too.
  FoundSource identity =
      metadata_source(service.evidence == kNone ? service : required, url, caller);
  if (!lacks_identity(identity)) return identity;
  FoundSource login = cli_source(az_login());
  if (login) return login;

  if (identity) identity = metadata_source(required, url, caller);
  if (identity) return identity;
  return identity.error().reworded(identity.error().message, "; ", login.error().message);
}

// The section [storage] of the Azure CLI's configuration.
AwsSection configured_storage() {
  const auto text = read_optional_settings(
      expand_home(first_variable({"AZURE_CONFIG_DIR"}, "~/.azure") + "/config"));
  auto sections = parse_aws_file(text ? *text : "");
  return sections ? (*sections)["storage"] : AwsSection();
}

// By the names that they have in a connection string.
std::map<std::string, std::string> azure_settings_with(const AwsSection& defaults) {
  const auto setting = [&](std::initializer_list<const char*> variables, const char* key) {
    return std::string(trim_spaces(first_variable(variables, aws_value(defaults, key))));
  };
  auto settings =
      parse_connection_string(setting({"AZURE_STORAGE_CONNECTION_STRING"}, "connection_string"));
  if (!settings.empty()) return settings;
  return {
      {"accountname", setting({"AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"}, "account")},
      {"accountkey", setting({"AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"}, "key")},
      {"sharedaccesssignature", setting({"AZURE_STORAGE_SAS_TOKEN"}, "sas_token")},
      {"blobendpoint", setting({"AZURE_STORAGE_SERVICE_ENDPOINT"}, "service_endpoint")}};
}

// The CLI's file counts only if nothing else names an account, so it changes nobody's identity.
std::map<std::string, std::string> azure_storage_settings(const BucketUrl& url) {
  auto settings = azure_settings_with({});
  const bool has_account = !(url.host + settings["accountname"] + settings["blobendpoint"]).empty();
  return has_account ? settings : azure_settings_with(configured_storage());
}

// The account's key, or else its SAS. Empty if the settings have neither.
Credentials configured_secret(const std::string& account,
                              std::map<std::string, std::string> settings) {
  if (!settings["accountkey"].empty()) return {account, settings["accountkey"]};
  return {.sas = std::string(absl::StripPrefix(settings["sharedaccesssignature"], "?"))};
}

}  // namespace

std::map<std::string, std::string> parse_connection_string(const std::string& text) {
  std::map<std::string, std::string> settings;
  for (const absl::string_view part : absl::StrSplit(text, ';', absl::SkipWhitespace())) {
    const std::pair<std::string, std::string> setting =
        absl::StrSplit(part, absl::MaxSplits('=', 1));
    settings[absl::AsciiStrToLower(std::string(trim_spaces(setting.first)))] =
        trim_spaces(setting.second);
  }
  return settings;
}

bool is_in_azure(const std::string& dmi_folder) {
  if (!first_variable({"AZURE_POD_IDENTITY_AUTHORITY_HOST"}).empty()) return true;
  const auto tag = read_token_file(dmi_folder + "/chassis_asset_tag");
  return tag && *tag == kAzureAssetTag;
}

Status add_azure_settings(const BucketUrl& url, bool is_anonymous, Caller& caller) {
  const auto first_label = [](const std::string& host) { return host.substr(0, host.find('.')); };
  auto settings = azure_storage_settings(url);
  std::string account = settings["accountname"];
  if (account.empty())
    account = first_label(split_url(settings["blobendpoint"]).value_or(UrlParts()).host);
  if (!url.host.empty()) {
    // The secrets of one account are not sent to another.
    if (!account.empty() && account != first_label(url.host)) settings.clear();
    account = first_label(url.host);
  }
  if (account.empty() && settings["blobendpoint"].empty())
    return usage_error(
        "the storage account is unknown; set AZURE_STORAGE_ACCOUNT, or write "
        "az://ACCOUNT.blob.core.windows.net/CONTAINER/PATH");
  settings.emplace("defaultendpointsprotocol", "https");
  settings.emplace("endpointsuffix", "core.windows.net");
  std::string endpoint = settings["blobendpoint"];
  if (endpoint.empty())
    endpoint =
        absl::StrCat(settings["defaultendpointsprotocol"], "://",
                     url.host.empty() ? account + ".blob." + settings["endpointsuffix"] : url.host);
  P2P_ASSIGN(caller.endpoint, normalize_endpoint(endpoint, "the storage account's endpoint"));
  P2P_TRY(load_default_certificates(caller.endpoint, caller));

  Credentials fixed{.sas = url.sas};
  if (fixed.sas.empty() && is_anonymous) return {};
  if (fixed.sas.empty()) fixed = configured_secret(account, settings);
  if (fixed != Credentials()) {
    const char* const name = !url.sas.empty()    ? "the URL's SAS"
                             : fixed.sas.empty() ? "the account's key"
                                                 : "the configured SAS";
    // The CLI's file may get a new secret, which counts only if it is for the same account.
    const auto reload = [url, account, fixed, name = settings["accountname"],
                         endpoint = settings["blobendpoint"]](const std::stop_token&) {
      if (!url.sas.empty()) return IssuedCredentials{fixed};
      auto now = azure_storage_settings(url);
      const Credentials secret = configured_secret(account, now);
      const bool is_same_account = now["accountname"] == name && now["blobendpoint"] == endpoint;
      return IssuedCredentials{is_same_account && secret != Credentials() ? secret : fixed};
    };
    P2P_ASSIGN(caller.credentials, start_source(name, reload, IssuedCredentials{fixed}));
    return {};
  }
  P2P_ASSIGN(caller.credentials, azure_application(caller.certificates));
  if (caller.credentials) return {};
  if (!first_variable({"AZURE_CLIENT_ID"}).empty()) {
    P2P_ASSIGN(caller.credentials, named_identity_or_login(url, caller));
    return {};
  }
  P2P_ASSIGN(caller.credentials, metadata_source(azure_managed_identity(), url, caller));
  if (!caller.credentials) add_cli_login_if_needed(az_login(), url, caller);
  return {};
}

}  // namespace p2p::origin
