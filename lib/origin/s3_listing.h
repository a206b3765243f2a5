// The URLs and listings of S3.
// list_bucket() is declared in origin/listing.h.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "origin/listing.h"

namespace p2p::origin {

struct S3Url {
  std::string bucket;
  std::string key;  // literal, as the AWS tools take it: '%', '?' and '#' mean themselves

  bool is_prefix() const { return key.empty() || key.ends_with('/'); }
  std::string text() const { return "s3://" + bucket + "/" + key; }
};

Result<S3Url> parse_s3_url(const std::string& url);

// Checks the caller's region and addressing style.
Status check_s3_settings(const Caller& caller);

// The URL of the bucket's root, with a final '/'. `endpoint` is normalized, or empty for AWS.
std::string s3_bucket_url(const std::string& bucket, const std::string& endpoint,
                          const std::string& region, const std::string& addressing_style);

// The response to ListObjectsV2.
struct S3Page {
  std::vector<Object> objects;  // `path` is the whole key
  bool is_truncated = false;
  std::string next_token;
};

Result<S3Page> parse_s3_page(std::string_view xml);

// Strong and in quotes, which some servers omit. Empty if it cannot be used in a condition.
std::string normalize_s3_etag(std::string_view etag);

}  // namespace p2p::origin
