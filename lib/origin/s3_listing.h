// The URLs and listings of S3.
#pragma once

#include <string>
#include <string_view>

#include "origin/bucket.h"

namespace p2p::origin {

// Checks the caller's region and addressing style.
Status check_s3_settings(const Caller& caller);

// The URL of the bucket's root, with a final '/'. `endpoint` is normalized, or empty for AWS.
std::string s3_bucket_url(const std::string& bucket, const std::string& endpoint,
                          const std::string& region, const std::string& addressing_style);

// The response to ListObjectsV2.
Result<Page> parse_s3_page(std::string_view xml);

}  // namespace p2p::origin
