#include "origin/request_url.h"

#include <algorithm>
#include <cstdint>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "base/percent_decoding.h"
#include "base/text.h"

namespace p2p::origin {
namespace {

// A '%' without two hexadecimal digits stands for itself.
std::string decode_leniently(std::string_view text) {
  std::string decoded;
  while (!text.empty()) {
    const auto byte = text.front() == '%' ? percent_decoded(text.substr(0, 3)) : std::nullopt;
    decoded += byte ? byte->front() : text.front();
    text.remove_prefix(byte ? 3 : 1);
  }
  return decoded;
}

std::string encode_unprintable(std::string_view text, const char* space) {
  std::string encoded;
  for (const unsigned char each : text) {
    if (absl::ascii_isgraph(each))
      encoded += static_cast<char>(each);
    else
      encoded += each == ' ' ? space : absl::StrFormat("%%%02x", each);
  }
  return encoded;
}

std::string without_dot_segments(const std::string& path) {
  const std::vector<std::string> segments = absl::StrSplit(path.substr(1), '/');
  std::vector<std::string> kept;
  for (const std::string& segment : segments) {
    if (segment == ".." && !kept.empty()) kept.pop_back();
    if (segment != "." && segment != "..")
      kept.push_back(segment);
    else if (&segment == &segments.back())
      kept.emplace_back();
  }
  return "/" + absl::StrJoin(kept, "/");
}

// International names, and an IPv6 address with a zone, are left to libcurl.
bool is_request_host(std::string_view host) {
  const bool is_ipv6 = host.starts_with('[') && host.ends_with(']');
  if (is_ipv6) host = host.substr(1, host.size() - 2);
  const std::string_view marks = is_ipv6 ? ".-_:%" : ".-_~";
  return !host.empty() && std::ranges::all_of(host, [&](char each) {
    return !absl::ascii_isascii(each) || absl::ascii_isalnum(each) ||
           marks.find(each) != marks.npos;
  });
}

std::optional<RequestUrl> parse_server(const std::string& scheme, std::string_view authority) {
  RequestUrl url;
  if (authority.find('@') != authority.npos) {
    std::string_view login = take_until(authority, '@');
    url.user = decode_leniently(take_until(login, ':'));
    url.password = decode_leniently(login);
  }

  const std::size_t name_end = authority.starts_with('[') ? authority.find(']') : 0;
  const std::string name(authority.substr(0, authority.find(':', name_end)));
  const std::string_view digits = authority.substr(std::min(name.size() + 1, authority.size()));
  const auto port = parse_number<std::uint16_t>(!digits.empty()     ? digits
                                                : scheme == "https" ? "443"
                                                                    : "80");
  if (!port || !is_request_host(name)) return std::nullopt;

  url.host = absl::AsciiStrToLower(absl::StrCat(scheme, "://", name, ":", *port));
  url.text = absl::StrCat(scheme, "://", name, digits.empty() ? "" : absl::StrCat(":", *port));
  return url;
}

bool has_scheme(std::string_view text) {
  const std::string name = take_before(text, ":");
  const auto is_allowed = [](char each) {
    return absl::ascii_isalnum(each) || each == '+' || each == '-' || each == '.';
  };
  return !text.empty() && absl::ascii_isalpha(name[0]) && std::ranges::all_of(name, is_allowed);
}

}  // namespace

std::optional<RequestUrl> parse_request_url(std::string_view text, bool keeps_dot_segments) {
  if (std::ranges::any_of(text, absl::ascii_iscntrl)) return std::nullopt;
  const std::string scheme = absl::AsciiStrToLower(std::string(take_until(text, ':')));
  if (scheme != "http" && scheme != "https") return std::nullopt;

  // Some servers redirect with a slash too few or too many, which curl accepts.
  const std::size_t slashes = text.find_first_not_of('/');
  if (slashes < 1 || slashes > 3) return std::nullopt;
  text.remove_prefix(slashes);
  auto url = parse_server(scheme, take_before(text, "/?#"));
  if (!url) return std::nullopt;

  const std::string path = text.starts_with('/') ? take_before(text, "?#") : "/";
  url->text += encode_unprintable(keeps_dot_segments ? path : without_dot_segments(path), "%20");
  if (const std::string query = take_before(text, "#"); query != "?")
    url->text += encode_unprintable(query, "+");
  return url;
}

std::optional<RequestUrl> resolve_location(const RequestUrl& base, std::string_view location) {
  if (has_scheme(location)) return parse_request_url(location);

  const std::size_t slashes = base.text.find("//"), query = base.text.find('?');
  std::size_t kept = base.text.rfind('/', query) + 1;
  if (location.starts_with("//"))
    kept = slashes;
  else if (location.starts_with('/'))
    kept = base.text.find('/', slashes + 2);
  else if (location.starts_with('?'))
    kept = query;
  else if (location.empty() || location.starts_with('#'))
    kept = base.text.size();
  return parse_request_url(base.text.substr(0, kept).append(location));
}

}  // namespace p2p::origin
