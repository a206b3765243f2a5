#include "origin/url_parts.h"

#include <algorithm>
#include <charconv>
#include <cstdint>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "origin/listing.h"
#include "origin/url.h"

namespace p2p::origin {
namespace {

// Removes the first `count` characters from `text` and returns them.
std::string take_front(std::string_view& text, std::size_t count) {
  const std::string front(text.substr(0, count));
  text.remove_prefix(front.size());
  return front;
}

bool split_host_and_port(std::string_view text, UrlParts& parts) {
  const bool is_ipv6 = text.starts_with('[');
  if (is_ipv6) text.remove_prefix(1);
  parts.host = absl::AsciiStrToLower(take_front(text, text.find(is_ipv6 ? ']' : ':')));
  if (is_ipv6 && (take_front(text, 1) != "]" || parts.host.find(':') == std::string::npos))
    return false;
  const char* const allowed =
      is_ipv6 ? "0123456789abcdef:." : "0123456789abcdefghijklmnopqrstuvwxyz.-_";
  if (parts.host.empty() || parts.host.find_first_not_of(allowed) != std::string::npos)
    return false;
  if (text.empty() || text == ":") return true;
  std::uint16_t port = 0;
  const char* const end = text.data() + text.size();
  const auto [stop, error] = std::from_chars(text.data() + 1, end, port);
  if (text.front() != ':' || error != std::errc{} || stop != end) return false;
  if (port != (parts.scheme == "https" ? 443 : 80)) parts.port = std::to_string(port);
  return true;
}

}  // namespace

std::string UrlParts::authority() const {
  const std::string name = host.find(':') == std::string::npos ? host : "[" + host + "]";
  return port.empty() ? name : name + ":" + port;
}

std::optional<UrlParts> split_url(std::string_view url) {
  UrlParts parts;
  if (scheme_of(url) != Scheme::kWeb) return std::nullopt;
  parts.scheme = absl::AsciiStrToLower(std::string(url.substr(0, url.find(':'))));
  url = url.substr(0, url.find('#')).substr(parts.scheme.size() + 3);
  const std::string authority = take_front(url, url.find_first_of("/?"));
  const std::size_t at = authority.find('@');
  if (at != std::string::npos) parts.login = authority.substr(0, at);
  if (parts.login.find('\\') != std::string::npos ||
      !split_host_and_port(std::string_view(authority).substr(at + 1), parts))
    return std::nullopt;
  parts.path = take_front(url, url.find('?'));
  if (!url.empty()) parts.query = url.substr(1);
  return parts;
}

Result<std::string> normalize_endpoint(std::string_view url, const std::string& setting) {
  auto parts = split_url(url);
  if (!parts || !parts->login.empty() || !parts->query.empty() ||
      !std::all_of(parts->path.begin(), parts->path.end(), absl::ascii_isgraph))
    return Error{ErrorCode::kUsage,
                 setting +
                     " must have the form https://HOST[:PORT][/PATH] or http://HOST[:PORT][/PATH], "
                     "without a login or a query"};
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

}  // namespace p2p::origin
