// Splits and encodes URLs without libcurl, which a host may lack.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"

namespace p2p::origin {

struct UrlParts {
  std::string scheme;  // "http" or "https"
  std::string login;   // still encoded
  std::string host;    // in lower case; an IPv6 address without its brackets
  std::string port;    // empty for the scheme's default
  std::string path;    // empty, or begins with '/'
  std::string query;   // without the '?'

  // The value of the Host header.
  std::string authority() const;
};

// Strict: it rejects URLs in which another parser might find another host.
std::optional<UrlParts> split_url(std::string_view url);

// The base URL of a service in one spelling, without a final '/'. `setting` names it in the error.
Result<std::string> normalize_endpoint(std::string_view url, const std::string& setting);

// Percent-encodes all but the unreserved characters of RFC 3986.
std::string encode_component(std::string_view text);

// The part after the last '/' that does not end the path.
std::string last_segment(std::string_view path);

}  // namespace p2p::origin
