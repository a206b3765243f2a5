// The URLs that name a source. They are split and encoded without libcurl, which a host may lack.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"

namespace p2p::origin {

enum class Scheme { kWeb, kBucket, kHub };

// http:// and https://, the URLs of parse_bucket_url(), and hf://. Nothing for any other text.
std::optional<Scheme> scheme_of(std::string_view text);
inline bool is_url(std::string_view text) { return scheme_of(text).has_value(); }

// The differences between the schemes, for code outside this folder. The defaults are those of the
// web, and also of text that is no URL.
struct SchemeTraits {
  // The origin lists files with their sizes and versions, and serves ranges. Its URLs have no
  // secrets.
  bool lists_files = false;
  // A listed object may be replaced or deleted at any time, and need not have a checksum.
  bool is_object_store = false;
  // The URL names a repository, and a revision after '@'.
  bool has_revisions = false;
};
const SchemeTraits& scheme_traits(std::string_view text);

enum class Store { kS3, kGoogle, kAzure };

struct BucketUrl {
  Store store = Store::kS3;
  std::string bucket;
  std::string key = {};   // literal, as the stores' tools take it: '%', '?' and '#' mean themselves
  std::string host = {};  // Azure's "ACCOUNT.blob.core.windows.net", if the URL names it
  std::string sas = {};

  bool is_prefix() const { return key.empty() || key.ends_with('/'); }
  // In one spelling, and without the SAS.
  std::string text() const { return text_for(key); }
  std::string text_for(const std::string& other_key) const;
};

// s3://, gs:// and az://BUCKET/KEY. For Azure also az://HOST/CONTAINER/KEY, abfs[s]:// and
// wasb[s]://CONTAINER@HOST/KEY, and the https:// URL of a folder; each may end in "?SAS".
Result<BucketUrl> parse_bucket_url(std::string_view url);

// Turns a URL of Azure into its BucketUrl::text(), and leaves other text as it is. The SAS belongs
// to the Caller from then on, so the URL of a bucket is never secret in the engine.
std::string without_sas(const std::string& url);

// Whether the query has a signature of S3, Google Cloud Storage, Azure or CloudFront. Such servers
// reject a request that also has an Authorization header.
bool is_presigned(std::string_view url);

// A web URL without its login, and without the parameters by which S3, Google Cloud Storage, Azure
// and CloudFront presign it. Other parameters stay, since they may select the content.
std::string without_credentials(std::string_view url);

struct UrlParts {
  std::string scheme;  // "http" or "https"
  std::string login;   // still encoded
  std::string host;    // in lower case; an IPv6 address without its brackets
  std::string port;    // empty for the scheme's default
  std::string path;    // empty, or begins with '/'
  std::string query;   // without the '?'

  // The value of the Host header.
  std::string authority() const;
  // Whether the host is localhost or a loopback address. No name is looked up.
  bool is_loopback() const;
};

// Strict: it rejects URLs in which another parser might find another host.
std::optional<UrlParts> split_url(std::string_view url);

// The base URL of a service in one spelling, without a final '/'. `setting` names it in the error.
Result<std::string> normalize_endpoint(std::string_view url, const std::string& setting);

// Percent-encodes all but the unreserved characters of RFC 3986.
std::string encode_component(std::string_view text);

// The part after the last '/' that does not end the path.
std::string last_segment(std::string_view path);

// Without "user:password@", and without what follows '?' or '#': presigned URLs have secrets there.
// For messages and logs; also of text that is no URL.
std::string shown_url(std::string_view url);

}  // namespace p2p::origin
