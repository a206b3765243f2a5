// The URLs that name a source.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace p2p::origin {

enum class Scheme { kWeb, kS3, kHub };

// http:// and https://, s3://, and hf://. Nothing for any other text.
std::optional<Scheme> scheme_of(std::string_view text);
inline bool is_url(std::string_view text) { return scheme_of(text).has_value(); }

// A web URL without its login, and without the parameters by which S3, Google Cloud Storage, Azure
// and CloudFront presign it. Other parameters stay, since they may select the content.
std::string without_credentials(std::string_view url);

}  // namespace p2p::origin
