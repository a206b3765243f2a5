#include "origin/s3_listing.h"

#include <algorithm>
#include <set>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/time/time.h"
#include "base/percent_decoding.h"
#include "origin/aws_config.h"
#include "origin/document.h"
#include "origin/s3_bucket.h"
#include "origin/s3_checksums.h"
#include "origin/url.h"
#include "origin/xml.h"

namespace p2p::origin {
namespace {

constexpr std::size_t kMaxBucketBytes = 255;

// A name with a dot does not match the wildcard in the server's certificate.
bool can_be_subdomain(const std::string& bucket, bool allows_dots) {
  return bucket.size() >= 3 && bucket.size() <= 63 && bucket.front() != '-' &&
         bucket.back() != '-' && std::all_of(bucket.begin(), bucket.end(), [&](unsigned char each) {
           return absl::ascii_islower(each) || absl::ascii_isdigit(each) || each == '-' ||
                  (allows_dots && each == '.');
         });
}

std::string http_date_of(const std::string& rfc3339) {
  absl::Time time;
  if (!absl::ParseTime(absl::RFC3339_full, rfc3339, &time, nullptr)) return {};
  return absl::FormatTime("%a, %d %b %Y %H:%M:%S GMT", time, absl::UTCTimeZone());
}

class S3Lister {
 public:
  S3Lister(Client& client, S3Bucket& bucket, const S3Url& url, const ListOptions& options)
      : client_(client), bucket_(bucket), url_(url), options_(options) {}

  Result<std::vector<Object>> list_object() {
    const auto probed = probe_key(url_.key);
    if (!probed && probed.error().code == ErrorCode::kUsage) {
      const auto page = get_page(url_.key + "/", "&max-keys=1");
      if (page && !page->objects.empty())
        return Error{ErrorCode::kUsage,
                     absl::StrCat(url_.text(), " is a prefix, not an object; write ", url_.text(),
                                  "/ to fetch the objects under it")};
    }
    if (!probed) return probed.error();
    const Answer& answer = probed->answer;
    if (!answer.file_bytes)
      return Error{ErrorCode::kMalformed, "the server does not state the size of " + url_.text()};
    return std::vector<Object>{
        {.state = {.bytes = answer.file_bytes,
                   .etag = normalize_s3_etag(answer.header("etag")),
                   .last_modified = std::string(answer.header("last-modified")),
                   .lacks_digest = true},
         .modified = seconds_of_date(std::string(answer.header("last-modified")))}};
  }

  Result<std::vector<Object>> list_prefix() {
    std::vector<Object> objects;
    std::set<std::string> positions;
    bool exists = false;
    for (std::string position;;) {
      P2P_ASSIGN(S3Page page, get_page(url_.key, position));
      position = position_after(page);
      exists = exists || !page.objects.empty();
      for (Object& object : page.objects) P2P_TRY(add(std::move(object), objects));
      if (!page.is_truncated) break;
      if (position.empty() || !positions.insert(position).second)
        return malformed("the listing does not advance to its next page");
    }
    if (!exists)
      return Error{ErrorCode::kUsage, "there are no objects under " + url_.text(),
                   Cause::kNotFound};
    // The right to list does not include the right to read.
    const auto file = std::find_if(objects.begin(), objects.end(),
                                   [](const Object& each) { return !each.path.ends_with('/'); });
    if (options_.checks_access && file != objects.end()) P2P_TRY(probe_key(url_.key + file->path));
    return objects;
  }

 private:
  using Getter =
      std::function<Result<Document>(Client&, const Request&, Duration, const std::stop_token&)>;

  Result<Document> get(const Getter& getter, const Request& request) {
    P2P_ASSIGN(Document document, getter(client_, request, options_.timeout, options_.stop));
    if (document.answer.status / 100 == 3 || document.answer.status == 400) {
      // Not every redirect names the region, but the response to HeadBucket does.
      Request head = bucket_.request("");
      head.head = true;
      (void)client_.perform(head, {}, options_.stop);
      P2P_ASSIGN(document, getter(client_, request, options_.timeout, options_.stop));
    }
    if (document.answer.status == 200 || document.answer.status == 206) return document;
    return bucket_.error_for(request, document.answer, document.body);
  }

  Result<Document> probe_key(const std::string& key) {
    return get(get_first_byte, bucket_.request(key));
  }

  Result<S3Page> get_page(const std::string& prefix, const std::string& more) {
    const std::string query =
        absl::StrCat("list-type=2&encoding-type=url&prefix=", encode_component(prefix), more);
    const auto getter = [](auto&&... arguments) { return get_document(arguments...); };
    P2P_ASSIGN(const Document document, get(getter, bucket_.request("", query)));
    auto page = parse_s3_page(document.body);
    if (!page) return malformed(page.error().message + "; check AWS_ENDPOINT_URL");
    return page;
  }

  static std::string position_after(const S3Page& page) {
    if (!page.next_token.empty()) return "&continuation-token=" + encode_component(page.next_token);
    // A server that knows only the first version of ListObjects gives no token.
    return page.objects.empty() ? "" : "&marker=" + encode_component(page.objects.back().path);
  }

  Status add(Object object, std::vector<Object>& objects) const {
    if (!object.path.starts_with(url_.key))
      return malformed("the listing has a key outside the prefix");
    object.path.erase(0, url_.key.size());
    if (object.path.empty()) return {};  // the marker of the folder itself
    P2P_ASSIGN(const bool is_kept, options_.keeps ? options_.keeps(object) : true);
    if (is_kept) objects.push_back(std::move(object));
    return {};
  }

  Error malformed(const std::string& problem) const {
    return {ErrorCode::kMalformed, absl::StrCat("cannot list ", url_.text(), ": ", problem)};
  }

  Client& client_;
  S3Bucket& bucket_;
  const S3Url& url_;
  const ListOptions& options_;
};

}  // namespace

Result<S3Url> parse_s3_url(const std::string& url) {
  const Error invalid{ErrorCode::kUsage,
                      "invalid S3 URL; write s3://BUCKET/KEY or s3://BUCKET/PREFIX/, with only "
                      "letters, digits, '.', '-' and '_' in BUCKET"};
  if (scheme_of(url) != Scheme::kBucket) return invalid;
  const std::string rest = url.substr(std::string_view("s3://").size());
  const std::size_t slash = rest.find('/');
  S3Url parsed{rest.substr(0, slash), slash == std::string::npos ? "" : rest.substr(slash + 1)};
  const auto is_allowed = [](unsigned char each) {
    return absl::ascii_isalnum(each) || each == '.' || each == '-' || each == '_';
  };
  if (parsed.bucket.empty() || parsed.bucket.size() > kMaxBucketBytes ||
      parsed.bucket.front() == '.' ||
      !std::all_of(parsed.bucket.begin(), parsed.bucket.end(), is_allowed))
    return invalid;
  return parsed;
}

Status check_s3_settings(const Caller& caller) {
  if (!caller.region.empty() && !is_aws_region(caller.region))
    return Error{ErrorCode::kUsage,
                 "invalid AWS region; set AWS_REGION to a name such as us-east-1"};
  for (const char* style : {"", "auto", "path", "virtual"})
    if (caller.addressing_style == style) return {};
  return Error{ErrorCode::kUsage,
               "addressing_style in the AWS profile must be auto, path or virtual"};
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

std::string normalize_s3_etag(std::string_view etag) {
  if (etag.starts_with("W/")) return {};
  if (etag.size() >= 2 && etag.starts_with('"') && etag.ends_with('"'))
    etag = etag.substr(1, etag.size() - 2);
  const auto is_allowed = [](unsigned char each) {
    return absl::ascii_isgraph(each) && each != '"';
  };
  if (etag.empty() || !std::all_of(etag.begin(), etag.end(), is_allowed)) return {};
  return '"' + std::string(etag) + '"';
}

Result<S3Page> parse_s3_page(std::string_view xml) {
  constexpr std::string_view kRoot = "/ListBucketResult";
  S3Page page;
  Object object;
  std::string modified;
  bool has_root = false, is_encoded = false, is_complete = true;
  P2P_TRY(read_xml(xml, [&](const std::string& path, std::string text) {
    if (!path.starts_with(kRoot)) return;
    const std::string_view name = std::string_view(path).substr(kRoot.size());
    if (name != "/Contents/Key") absl::StripAsciiWhitespace(&text);
    if (name.empty()) {
      has_root = true;
    } else if (name == "/IsTruncated") {
      page.is_truncated = absl::EqualsIgnoreCase(text, "true");
    } else if (name == "/NextContinuationToken") {
      page.next_token = std::move(text);
    } else if (name == "/EncodingType") {
      is_encoded = text == "url";
    } else if (name == "/Contents/Key") {
      object.path = std::move(text);
    } else if (name == "/Contents/ETag") {
      object.state.etag = normalize_s3_etag(text);
    } else if (name == "/Contents/LastModified") {
      modified = std::move(text);
    } else if (name == "/Contents/StorageClass") {
      object.is_archived = text == "GLACIER" || text == "DEEP_ARCHIVE";
    } else if (name == "/Contents/Size") {
      if (std::uint64_t bytes = 0; absl::SimpleAtoi(text, &bytes)) object.state.bytes = bytes;
    } else if (name == "/Contents") {
      is_complete = is_complete && object.state.bytes && !object.path.empty();
      if (object.state.etag.empty()) object.state.last_modified = http_date_of(modified);
      if (absl::Time time; absl::ParseTime(absl::RFC3339_full, modified, &time, nullptr))
        object.modified = std::max<std::int64_t>(absl::ToUnixSeconds(time), 0);
      object.state.lacks_digest = true;
      if (is_complete) page.objects.push_back(std::exchange(object, {}));
      modified.clear();
    }
  }));
  if (!has_root) return Error{ErrorCode::kMalformed, "the response is not a bucket listing"};
  if (!is_complete)
    return Error{ErrorCode::kMalformed, "an object in the listing lacks its key or size"};
  // Some servers ignore encoding-type, so keys are decoded only if the response says so.
  if (is_encoded)
    for (Object& each : page.objects) {
      std::replace(each.path.begin(), each.path.end(), '+', ' ');
      each.path = percent_decoded(each.path).value_or(each.path);
    }
  return page;
}

Result<Listing> list_bucket(Client& client, const std::string& url, const Caller& caller,
                            const ListOptions& options) {
  P2P_ASSIGN(const S3Url parsed, parse_s3_url(url));
  P2P_ASSIGN(const auto bucket, S3Bucket::create(parsed.bucket, caller));
  Listing listing{.request = bucket->request(parsed.key),
                  .location = bucket->location(parsed.key),
                  .name = last_segment(parsed.text()),
                  .is_folder = parsed.is_prefix(),
                  .needs_credentials = caller.aws != nullptr || !caller.headers.empty(),
                  .has_access_by_object = parsed.is_prefix()};
  listing.checksums = std::make_shared<S3Checksums>();
  static constexpr char kChecksumMode[] = "x-amz-checksum-mode";
  if (std::ranges::none_of(caller.headers, [](const auto& each) {
        return absl::EqualsIgnoreCase(each.first, kChecksumMode);
      }))
    listing.request.headers.emplace_back(kChecksumMode, "ENABLED");
  S3Lister lister(client, *bucket, parsed, options);
  P2P_ASSIGN(listing.objects, parsed.is_prefix() ? lister.list_prefix() : lister.list_object());
  return listing;
}

}  // namespace p2p::origin
