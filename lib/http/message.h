// What a request of HTTP says, and how the parts of it are read that handlers share. No sockets.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/endpoint.h"

namespace p2p::http {

using HttpHeaders = std::vector<std::pair<std::string, std::string>>;

struct HttpRequest {
  bool head = false;  // HEAD: answered as GET is; the server leaves the body out
  bool http_1_0 = false;
  std::string path;     // decoded; begins with '/', has no NUL, and may hold ".."
  std::string query;    // what follows '?', as it came
  HttpHeaders headers;  // names in lower case
  Endpoint remote;
  std::string raw_path = {};  // as it came
  std::string method = {};    // unless GET or HEAD; only where HttpLimits::body_bytes allows it
  std::string body = {};

  // Of the first header with this name (in lower case); empty where there is none.
  std::string_view header(std::string_view name) const;
  bool has(std::string_view name) const;
};

// Percent-decodes a URL. Nothing if an escape is invalid, or a NUL comes out.
std::optional<std::string> decode_url(std::string_view text);

// Is the name that a browser asked for one of ours? A page of another site can be made to mean this
// host (DNS rebinding), and would read what only those who reach it may; but then the Host header
// has that site's name. Addresses, localhost, this host's name, with any domain behind it, and
// those of `names` ("*": all) are ours; so is none, since every browser sends one.
bool is_own_host(std::string_view host, const std::vector<std::string>& names);

// Does a program on this host ask, for itself, as far as can be seen? It comes from a loopback
// address, by a name of that, and no header tells of a proxy or of a page of another site. HTTP/1.0
// counts as a proxy: nginx asks so, and adds no header, unless it is told to.
bool is_from_this_host(const HttpRequest& request);

// What the conditions of a GET or HEAD (RFC 9110, 13) make of an answer that is a 200 without them.
// `etag`: of what is asked for, strong, with its quotes; empty where it has none. Nothing of ours
// has a date, so conditions with one do not count.
enum class HttpCondition {
  kHolds,
  kNotModified,  // 304, with the headers that a 200 has for caches
  kFailed,       // 412
};
HttpCondition check_conditions(const HttpRequest& request, std::string_view etag);
// The Range header where it counts: in a GET, and where If-Range, if it is there, names what the
// client has a part of by this very tag.
std::string_view range_of(const HttpRequest& request, std::string_view etag);

// What a Range header asks for of a body of this size. One range is answered by 206 or 416; without
// one, with several, or with one that is not understood, the whole body is what is answered.
struct HttpRange {
  enum class Kind { kWhole, kPart, kUnsatisfiable } kind = Kind::kWhole;
  std::uint64_t first = 0;
  std::uint64_t length = 0;  // at least 1 of a part
  bool operator==(const HttpRange&) const = default;
};
HttpRange parse_range(std::string_view header, std::uint64_t size);
// The Content-Range header's value for it; not for the whole.
std::string content_range(const HttpRange& range, std::uint64_t size);

}  // namespace p2p::http
