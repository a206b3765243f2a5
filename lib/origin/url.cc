#include "origin/url.h"

#include <algorithm>
#include <array>
#include <cstdint>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "base/endpoint.h"
#include "base/percent_decoding.h"
#include "base/text.h"
#include "origin/listing.h"

namespace p2p::origin {
namespace {

bool split_host_and_port(std::string_view text, UrlParts& parts) {
  const bool is_ipv6 = text.starts_with('[');
  if (is_ipv6) text.remove_prefix(1);
  parts.host = absl::AsciiStrToLower(take_before(text, is_ipv6 ? "]" : ":"));
  if (is_ipv6 && (take_before(text, ":") != "]" || parts.host.find(':') == std::string::npos))
    return false;
  const char* const allowed =
      is_ipv6 ? "0123456789abcdef:." : "0123456789abcdefghijklmnopqrstuvwxyz.-_";
  if (parts.host.empty() || parts.host.find_first_not_of(allowed) != std::string::npos)
    return false;
  if (text.empty() || text == ":") return true;
  const auto port = parse_number<std::uint16_t>(text.substr(1));
  if (!port) return false;
  if (*port != (parts.scheme == "https" ? 443 : 80)) parts.port = std::to_string(*port);
  return true;
}

std::string parameter_name(const std::string& parameter) {
  return absl::AsciiStrToLower(parameter.substr(0, parameter.find('=')));
}

bool is_signature_parameter(const std::string& parameter) {
  const std::string name = parameter_name(parameter);
  return name == "x-amz-signature" || name == "x-goog-signature" || name == "signature" ||
         name == "sig";
}

bool is_presigning_parameter(const std::string& parameter) {
  constexpr std::array kPrefixes = {"x-amz-", "x-goog-", "response-"};
  constexpr std::array kNames = {
      // Version 2 of S3 and Google, the AWS SDKs, and CloudFront.
      "awsaccesskeyid", "googleaccessid", "expires", "signature", "x-id", "policy", "key-pair-id",
      // Azure's shared access signatures.
      "sig", "sv", "ss", "srt", "sp", "se", "st", "sip", "spr", "sr", "si", "sdd", "ses", "skoid",
      "sktid", "skt", "ske", "sks", "skv", "saoid", "suoid", "scid", "rscc", "rscd", "rsce", "rscl",
      "rsct"};
  const std::string name = parameter_name(parameter);
  return std::ranges::any_of(kPrefixes, [&](const char* each) { return name.starts_with(each); }) ||
         std::ranges::find(kNames, name) != kNames.end();
}

constexpr std::size_t kMaxBucketBytes = 255;

std::string scheme_name(std::string_view text) {
  const std::size_t end = text.find("://");
  return end == text.npos ? "" : absl::AsciiStrToLower(std::string(text.substr(0, end)));
}

// The blob endpoint of the storage account at this host; empty if it is none. Only Azure's domains
// count, since the host gets the caller's token.
std::string azure_blob_host(const std::string& host) {
  const std::string account = host.substr(0, host.find('.'));
  if (account.empty() || !std::ranges::all_of(account, absl::ascii_isalnum)) return {};
  for (const char* cloud : {"windows.net", "usgovcloudapi.net", "chinacloudapi.cn"})
    for (const char* service : {".blob.core.", ".dfs.core."})
      if (absl::EqualsIgnoreCase(host, account + service + cloud))
        return absl::AsciiStrToLower(account) + ".blob.core." + cloud;
  return {};
}

// The https:// URL of a container or folder, as azcopy takes it. That of a blob is a web URL, and
// so is a call of Azure's API.
std::optional<BucketUrl> parse_azure_folder(std::string_view url) {
  const auto parts = split_url(url);
  if (!parts || parts->scheme != "https" || !parts->login.empty() || parts->path.size() < 2)
    return std::nullopt;
  const std::string host = azure_blob_host(parts->authority()), query = "&" + parts->query + "&";
  const auto has = [&](const char* parameter) { return absl::StrContains(query, parameter); };
  if (host.empty() || has("&comp=") || has("&restype=") || has("&resource=")) return std::nullopt;
  std::string path = percent_decoded(parts->path.substr(1)).value_or("");
  if (path.ends_with("/*")) path.pop_back();
  // With a dot, it is a blob of the root container.
  if (path.find_first_of("/.") == path.npos && has("&sr=c&")) path += '/';
  if (!path.ends_with('/')) return std::nullopt;
  const std::size_t slash = path.find('/');
  return BucketUrl{Store::kAzure, path.substr(0, slash), path.substr(slash + 1), host,
                   parts->query};
}

std::optional<Store> store_of(std::string_view text) {
  const std::string name = scheme_name(text);
  if (name == "s3") return Store::kS3;
  if (name == "gs" || name == "gcs") return Store::kGoogle;
  for (const char* each : {"az", "azure", "abfs", "abfss", "wasb", "wasbs"})
    if (name == each) return Store::kAzure;
  return parse_azure_folder(text) ? std::optional(Store::kAzure) : std::nullopt;
}

bool is_valid_bucket_name(std::string_view name, bool is_azure) {
  if (name.empty() || name.size() > kMaxBucketBytes || name.front() == '.') return false;

  return std::ranges::all_of(name, [&](unsigned char each) {
    return absl::ascii_isalnum(each) || each == '-' ||
           (is_azure ? each == '$' : each == '.' || each == '_');
  });
}

}  // namespace

std::optional<Scheme> scheme_of(std::string_view text) {
  if (store_of(text)) return Scheme::kBucket;
  const std::string name = scheme_name(text);
  if (name == "http" || name == "https") return Scheme::kWeb;
  if (name == "hf") return Scheme::kHub;
  return std::nullopt;
}

const SchemeTraits& scheme_traits(std::string_view text) {
  static constexpr SchemeTraits kByScheme[] = {{},
                                               {.lists_files = true, .is_object_store = true},
                                               {.lists_files = true, .has_revisions = true}};
  return kByScheme[static_cast<std::size_t>(scheme_of(text).value_or(Scheme::kWeb))];
}

std::string BucketUrl::text_for(const std::string& other_key) const {
  constexpr std::array kSchemes = {"s3://", "gs://", "az://"};
  return absl::StrCat(kSchemes.at(static_cast<std::size_t>(store)), host, host.empty() ? "" : "/",
                      bucket, "/", other_key);
}

Result<BucketUrl> parse_bucket_url(std::string_view url) {
  const auto store = store_of(url);
  const bool is_azure = store == Store::kAzure;
  const auto folder = parse_azure_folder(url);
  BucketUrl parsed = folder.value_or(BucketUrl{store.value_or(Store::kS3)});
  if (store && !folder) {
    url.remove_prefix(url.find("://") + 3);
    if (const std::size_t query = url.rfind('?');
        is_azure && query != url.npos && is_presigned(url.substr(query))) {
      parsed.sas = url.substr(query + 1);
      url = url.substr(0, query);
    }
    parsed.bucket = take_until(url, '/');
    const std::size_t at = parsed.bucket.find('@');
    if (is_azure) parsed.host = azure_blob_host(parsed.bucket.substr(at + 1));
    if (!parsed.host.empty())
      parsed.bucket =
          at == url.npos ? std::string(take_until(url, '/')) : parsed.bucket.substr(0, at);
    parsed.key = url;
  }

  // A key that ends like a SAS would be taken for one when text() is parsed.
  const std::string tail = parsed.key.substr(std::min(parsed.key.rfind('?'), parsed.key.size()));
  if (is_valid_bucket_name(parsed.bucket, is_azure) && !(is_azure && is_presigned(tail)))
    return parsed;

  const char* const scheme = store == Store::kGoogle ? "gs" : "s3";
  return usage_error(
      is_azure ? "invalid Azure URL; write az://CONTAINER/PATH or "
                 "az://ACCOUNT.blob.core.windows.net/CONTAINER/PATH"
               : absl::StrCat("invalid bucket URL; write ", scheme, "://BUCKET/KEY or ", scheme,
                              "://BUCKET/PREFIX/, with only letters, digits, '.', '-' and "
                              "'_' in BUCKET"));
}

std::string without_sas(const std::string& url) {
  if (store_of(url) != Store::kAzure) return url;
  if (const auto parsed = parse_bucket_url(url)) return parsed->text();
  // An invalid URL must stay invalid. Without its query it could name a whole container.
  return url.find('?') == url.npos ? url : "az://";
}

bool is_presigned(std::string_view url) {
  url = url.substr(0, url.find('#'));
  if (url.find('?') == url.npos) return false;
  const std::vector<std::string> parameters =
      absl::StrSplit(std::string(url.substr(url.find('?') + 1)), '&');
  return std::ranges::any_of(parameters, is_signature_parameter);
}

std::string without_credentials(std::string_view url) {
  const std::string rest(url.substr(std::min(url.find_first_of("?#"), url.size())));
  if (!rest.starts_with('?')) return shown_url(url) + rest;
  std::vector<std::string> parameters = absl::StrSplit(rest.substr(1), '&');
  if (std::ranges::any_of(parameters, is_signature_parameter))
    std::erase_if(parameters, is_presigning_parameter);
  return shown_url(url) + (parameters.empty() ? "" : "?") + absl::StrJoin(parameters, "&");
}

bool UrlParts::is_loopback() const {
  const auto address = IpAddress::parse(host);
  return address ? address->is_loopback() : host == "localhost";
}

std::string UrlParts::authority() const {
  const std::string name = host.find(':') == std::string::npos ? host : "[" + host + "]";
  return port.empty() ? name : name + ":" + port;
}

std::optional<UrlParts> split_url(std::string_view url) {
  UrlParts parts{.scheme = scheme_name(url)};
  if (parts.scheme != "http" && parts.scheme != "https") return std::nullopt;
  url = url.substr(0, url.find('#')).substr(parts.scheme.size() + 3);
  const std::string authority = take_before(url, "/?");
  const std::size_t at = authority.find('@');
  if (at != std::string::npos) parts.login = authority.substr(0, at);
  if (parts.login.find('\\') != std::string::npos ||
      !split_host_and_port(std::string_view(authority).substr(at + 1), parts))
    return std::nullopt;
  parts.path = take_before(url, "?");
  if (!url.empty()) parts.query = url.substr(1);
  return parts;
}

Result<std::string> normalize_endpoint(std::string_view url, const std::string& setting) {
  auto parts = split_url(url);
  if (!parts || !parts->login.empty() || !parts->query.empty() ||
      !std::ranges::all_of(parts->path, absl::ascii_isgraph))
    return usage_error(setting,
                       " must have the form https://HOST[:PORT][/PATH] or "
                       "http://HOST[:PORT][/PATH], without a login or a query");
  while (parts->path.ends_with('/')) parts->path.pop_back();
  return absl::StrCat(parts->scheme, "://", parts->authority(), parts->path);
}

std::string encode_component(std::string_view text) {
  return absl::StrReplaceAll(encode_path(text), {{"/", "%2F"}});
}

std::string last_segment(std::string_view path) {
  while (path.ends_with('/')) path.remove_suffix(1);
  return std::string(path.substr(path.rfind('/') + 1));
}

std::string shown_url(std::string_view url) {
  url = url.substr(0, url.find_first_of("?#"));
  const std::size_t scheme_end = url.find("://");
  // Where there is no scheme, anything before an '@' may be a password.
  const std::size_t host = scheme_end == url.npos ? 0 : scheme_end + 3;
  const std::size_t host_end =
      scheme_end == url.npos ? url.size() : std::min(url.find_first_of("/\\", host), url.size());
  const std::size_t at = url.substr(0, host_end).rfind('@');
  if (at == url.npos || at < host) return std::string(url);
  return std::string(url.substr(0, host)).append(url.substr(at + 1));
}

}  // namespace p2p::origin
