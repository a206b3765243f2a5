#include "origin/s3_listing.h"

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/time/time.h"
#include "base/percent_decoding.h"
#include "origin/aws_config.h"
#include "origin/url.h"
#include "origin/xml.h"

namespace p2p::origin {
namespace {

// A name with a dot does not match the wildcard in the server's certificate.
bool can_be_subdomain(const std::string& bucket, bool allows_dots) {
  if (bucket.size() < 3 || bucket.size() > 63) return false;
  if (bucket.front() == '-' || bucket.back() == '-') return false;

  return std::ranges::all_of(bucket, [&](unsigned char each) {
    if (each == '.') return allows_dots;
    return absl::ascii_islower(each) || absl::ascii_isdigit(each) || each == '-';
  });
}

}  // namespace

Status check_s3_settings(const Caller& caller) {
  if (!caller.region.empty() && !is_aws_region(caller.region))
    return usage_error("invalid AWS region; set AWS_REGION to a name such as us-east-1");
  for (const char* style : {"", "auto", "path", "virtual"})
    if (caller.addressing_style == style) return {};
  return usage_error("addressing_style in the AWS profile must be auto, path or virtual");
}

std::string s3_bucket_url(const std::string& bucket, const std::string& endpoint,
                          const std::string& region, const std::string& addressing_style) {
  std::string base =
      endpoint.empty() ? absl::StrCat("https://s3.", region, ".", aws_domain(region)) : endpoint;
  const UrlParts parts = split_url(base).value_or(UrlParts());
  const bool is_address = absl::StrContains(parts.host, ':') ||
                          parts.host.find_first_not_of("0123456789.") == std::string::npos;
  const bool prefers_subdomain =
      endpoint.empty() ? addressing_style != "path" : addressing_style == "virtual";
  if (prefers_subdomain && !is_address && can_be_subdomain(bucket, parts.scheme == "http"))
    return base.insert(parts.scheme.size() + 3, bucket + ".") + "/";
  return absl::StrCat(base, "/", bucket, "/");
}

Result<Page> parse_s3_page(std::string_view xml) {
  constexpr std::string_view kRoot = "/ListBucketResult";
  Page page;
  Object object;
  std::string modified, token, truncated;
  bool has_root = false, is_encoded = false, is_complete = true, has_error = false;
  P2P_TRY(read_xml(xml, [&](const std::string& path, std::string text) {
    if (!path.starts_with(kRoot)) return;
    const std::string_view name = std::string_view(path).substr(kRoot.size());
    if (name != "/Contents/Key") absl::StripAsciiWhitespace(&text);
    has_error |= name == "/Error";
    if (name.empty()) {
      has_root = true;
    } else if (name == "/IsTruncated") {
      truncated = absl::AsciiStrToLower(text);
    } else if (name == "/NextContinuationToken") {
      token = std::move(text);
    } else if (name == "/EncodingType") {
      is_encoded = text == "url";
    } else if (name == "/Contents/Key") {
      object.path = std::move(text);
    } else if (name == "/Contents/ETag") {
      object.state.etag = normalize_etag(text);
    } else if (name == "/Contents/LastModified") {
      modified = std::move(text);
    } else if (name == "/Contents/StorageClass") {
      object.is_archived = text == "GLACIER" || text == "DEEP_ARCHIVE";
    } else if (name == "/Contents/Size") {
      if (std::uint64_t bytes = 0; absl::SimpleAtoi(text, &bytes)) object.state.bytes = bytes;
    } else if (name == "/Contents") {
      is_complete = is_complete && object.state.bytes && !object.path.empty();
      if (absl::Time time; absl::ParseTime(absl::RFC3339_full, modified, &time, nullptr)) {
        object.modified = std::max<std::int64_t>(absl::ToUnixSeconds(time), 0);
        if (object.state.etag.empty()) object.state.last_modified = http_date(object.modified);
      }
      object.state.lacks_digest = true;
      if (is_complete) page.objects.push_back(std::exchange(object, {}));
      modified.clear();
    }
  }));
  if (!has_root) return malformed_error("the response is not a bucket listing");
  if (has_error) return malformed_error("the server reports an error within the listing");
  if (!is_complete) return malformed_error("an object in the listing lacks its key or size");
  // Some servers ignore encoding-type, so keys are decoded only if the response says so.
  if (is_encoded)
    for (Object& each : page.objects) {
      std::replace(each.path.begin(), each.path.end(), '+', ' ');
      each.path = percent_decoded(each.path).value_or(each.path);
    }
  if (truncated.empty() ? token.empty() : truncated == "false" || truncated == "0") return page;
  // A server that knows only the first version of ListObjects gives no token.
  page.next = !token.empty()         ? "&continuation-token=" + encode_component(token)
              : page.objects.empty() ? ""
                                     : "&marker=" + encode_component(page.objects.back().path);
  return page;
}

}  // namespace p2p::origin
