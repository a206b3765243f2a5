#include "http/message.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "base/percent_decoding.h"
#include "base/text.h"
#include "os/host_name.h"

namespace p2p::http {
namespace {

// Of the digits; more than fits is as good as the most that does. Nothing where other signs are
// among them, or there are none.
std::optional<std::uint64_t> read_number(std::string_view digits) {
  if (digits.empty() || !std::ranges::all_of(digits, absl::ascii_isdigit)) return std::nullopt;
  return parse_number(digits).value_or(UINT64_MAX);
}

std::string_view without_blanks(std::string_view text) { return trimmed(text, " \t"); }

std::string_view without_port(std::string_view host) {
  if (host.starts_with('[')) {
    const std::size_t end = host.find(']');
    return end == std::string_view::npos ? std::string_view() : host.substr(1, end - 1);
  }
  return host.substr(0, host.find(':'));
}

// Is the tag among these, or any ("*")? A weak one, W/"...", counts where `weakly` is said.
bool names_tag(std::string_view list, std::string_view tag, bool weakly) {
  if (without_blanks(list) == "*") return true;
  while (!list.empty()) {
    const bool weak = list.starts_with("W/\"");
    if (weak) list.remove_prefix(2);
    std::size_t end = 1;  // between tags, or no tag at all
    if (list.front() == '"') {
      end = list.find('"', 1);
      if (end == std::string_view::npos) return false;
      if (list.substr(0, ++end) == tag && (weakly || !weak)) return true;
    }
    list.remove_prefix(end);
  }
  return false;
}

// One spelling for each name: in lower case, without the dot that may end it.
std::string one_spelling(std::string_view name) {
  if (name.ends_with('.')) name.remove_suffix(1);
  return absl::AsciiStrToLower(std::string(name));
}

// The host that a Host header names.
std::string named_host(std::string_view header) {
  return one_spelling(without_port(without_blanks(header)));
}

}  // namespace

std::string_view HttpRequest::header(std::string_view name) const {
  for (const auto& [key, value] : headers)
    if (key == name) return value;
  return {};
}

bool HttpRequest::has(std::string_view name) const {
  return std::ranges::any_of(headers, [&](const auto& header) { return header.first == name; });
}

std::optional<std::string> decode_url(std::string_view text) {
  auto decoded = percent_decoded(text);
  if (decoded && decoded->find('\0') != std::string::npos) return std::nullopt;
  return decoded;
}

bool is_own_host(std::string_view host, const std::vector<std::string>& names) {
  if (host.empty()) return true;
  const std::string name = named_host(host);
  if (IpAddress::parse(name) || name == "localhost" || name.ends_with(".localhost")) return true;
  const std::string own = one_spelling(host_name());
  if (!own.empty() && (name == own || name.starts_with(own + "."))) return true;
  return std::any_of(names.begin(), names.end(), [&](const std::string& allowed) {
    return allowed == "*" || one_spelling(allowed) == name;
  });
}

bool is_from_this_host(const HttpRequest& request) {
  if (!request.remote.address.is_loopback() || request.http_1_0) return false;
  for (const auto& [name, value] : request.headers)
    if (name == "via" || name == "forwarded" || name == "x-real-ip" ||
        name.starts_with("x-forwarded-"))
      return false;
  // As browsers tell where the page is from that asks.
  const std::string_view site = request.header("sec-fetch-site");
  if (site == "cross-site" || site == "same-site") return false;
  const std::string name = named_host(request.header("host"));
  const auto address = IpAddress::parse(name);
  return name.empty() || name == "localhost" || (address && address->is_loopback());
}

HttpCondition check_conditions(const HttpRequest& request, std::string_view etag) {
  // A list may be spread over several headers of the name.
  const auto named = [&](std::string_view header, bool weakly) {
    return std::any_of(request.headers.begin(), request.headers.end(), [&](const auto& each) {
      return each.first == header && names_tag(each.second, etag, weakly);
    });
  };
  if (request.has("if-match") && !named("if-match", false)) return HttpCondition::kFailed;
  return named("if-none-match", true) ? HttpCondition::kNotModified : HttpCondition::kHolds;
}

std::string_view range_of(const HttpRequest& request, std::string_view etag) {
  if (request.head) return {};
  if (request.has("if-range") &&
      (etag.empty() || without_blanks(request.header("if-range")) != etag))
    return {};
  return request.header("range");
}

HttpRange parse_range(std::string_view header, std::uint64_t size) {
  constexpr std::string_view kUnit = "bytes=";
  header = without_blanks(header);
  if (lower_case(header.substr(0, kUnit.size())) != kUnit) return {};
  header.remove_prefix(kUnit.size());
  const std::size_t dash = header.find('-');
  if (dash == std::string_view::npos) return {};
  const std::string_view from = without_blanks(header.substr(0, dash));
  const std::string_view to = without_blanks(header.substr(dash + 1));
  const auto first = read_number(from), last = read_number(to);
  const HttpRange none{HttpRange::Kind::kUnsatisfiable};
  if (from.empty()) {  // the last so many
    if (!last) return {};
    if (*last == 0 || size == 0) return none;
    const std::uint64_t length = std::min(*last, size);
    return {HttpRange::Kind::kPart, size - length, length};
  }
  if (!first || (!last && !to.empty()) || (last && *last < *first)) return {};
  if (*first >= size) return none;
  const std::uint64_t end = last && *last < size ? *last : size - 1;
  return {HttpRange::Kind::kPart, *first, end - *first + 1};
}

std::string content_range(const HttpRange& range, std::uint64_t size) {
  if (range.kind == HttpRange::Kind::kUnsatisfiable) return absl::StrCat("bytes */", size);
  return absl::StrCat("bytes ", range.first, "-", range.first + range.length - 1, "/", size);
}

}  // namespace p2p::http
