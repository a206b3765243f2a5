// The URL of a request, and of its redirects. libcurl 7.61 has no functions for URLs.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace p2p::origin {

struct RequestUrl {
  // Without login and fragment. Its host has no character that libcurl could take for a delimiter.
  std::string text;
  std::string host;            // "scheme://name:port" in lower case: who gets credentials
  std::string user, password;  // decoded

  bool is_https() const { return host.starts_with("https:"); }
};

// Nothing unless it is an http:// or https:// URL. As curl does, it encodes spaces and bytes that
// are not ASCII, and leaves all other characters of the path and query as they are.
std::optional<RequestUrl> parse_request_url(std::string_view text, bool keeps_dot_segments = false);

// The target of a Location header, by RFC 3986, section 5.2. It has none of the base's login.
std::optional<RequestUrl> resolve_location(const RequestUrl& base, std::string_view location);

}  // namespace p2p::origin
