#include "origin/headers.h"

#include <time.h>

#include <algorithm>
#include <string>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "base/text.h"
#include "origin/server_traits.h"

namespace p2p::origin {
namespace {

constexpr std::int64_t kLongestRetryAfter = 366 * 24 * 3600;  // seconds: what is longer is cut

// A value that is passed on must not be able to begin a header of its own.
std::string without_controls(std::string_view text) {
  std::string value(text);
  std::replace_if(
      value.begin(), value.end(),
      [](char c) { return c != '\t' && absl::ascii_iscntrl(static_cast<unsigned char>(c)); }, ' ');
  return value;
}

// "HTTP/1.1 200 OK"
std::optional<int> parse_status_line(std::string_view line) {
  if (!line.starts_with("HTTP/")) return std::nullopt;
  const std::size_t blank = line.find(' ');
  if (blank == line.npos) return std::nullopt;
  const std::string_view code = line.substr(blank + 1, 3);
  const auto number = parse_number(code);
  if (code.size() != 3 || !number || *number < 100) return std::nullopt;
  return static_cast<int>(*number);
}

// Seconds since 1970.
std::optional<std::int64_t> parse_date(std::string_view value) {
  std::tm parts{};
  const std::string text(value);
  const char* end = strptime(text.c_str(), "%a, %d %b %Y %H:%M:%S GMT", &parts);
  if (end == nullptr || *end != '\0') return std::nullopt;
  return timegm(&parts);
}

}  // namespace

bool is_token_char(char c) {
  return absl::ascii_isalnum(static_cast<unsigned char>(c)) ||
         std::string_view("!#$%&'*+-.^_`|~").find(c) != std::string_view::npos;
}

std::optional<ContentRange> parse_content_range(std::string_view value) {
  constexpr std::string_view kUnit = "bytes";
  value = trimmed(value);
  if (lower_case(value.substr(0, kUnit.size())) != kUnit) return std::nullopt;
  value = trimmed(value.substr(kUnit.size()));
  const std::size_t slash = value.find('/');
  if (slash == value.npos) return std::nullopt;
  const std::string_view part = value.substr(0, slash), whole = value.substr(slash + 1);

  ContentRange range;
  if (whole != "*") {
    range.file_bytes = parse_number(whole);
    if (!range.file_bytes) return std::nullopt;
  }
  if (part == "*") return range.file_bytes ? std::optional(range) : std::nullopt;
  const std::size_t dash = part.find('-');
  if (dash == part.npos) return std::nullopt;
  const auto last = parse_number(part.substr(dash + 1));
  range.first = parse_number(part.substr(0, dash));
  if (!range.first || !last || *range.first > *last || *last == UINT64_MAX) return std::nullopt;
  range.end = *last + 1;
  if (range.file_bytes && *range.end > *range.file_bytes) return std::nullopt;
  return range;
}

std::optional<Duration> parse_retry_after(std::string_view value, std::int64_t now) {
  value = trimmed(value);
  if (!value.empty() && std::ranges::all_of(value, absl::ascii_isdigit))
    return std::chrono::seconds(
        std::min<std::uint64_t>(parse_number(value).value_or(UINT64_MAX), kLongestRetryAfter));
  const auto date = parse_date(value);
  if (!date) return std::nullopt;
  return std::chrono::seconds(std::clamp<std::int64_t>(*date - now, 0, kLongestRetryAfter));
}

std::optional<Duration> parse_rate_limit(std::string_view value) {
  std::optional<Duration> longest;
  for (const absl::string_view policy : absl::StrSplit(std::string(value), ',')) {
    std::uint32_t remaining = 0, seconds = 0;
    for (absl::string_view part : absl::StrSplit(policy, ';')) {
      part = absl::StripAsciiWhitespace(part);
      if (absl::ConsumePrefix(&part, "r=") && !absl::SimpleAtoi(part, &remaining)) remaining = 0;
      if (absl::ConsumePrefix(&part, "t=") && !absl::SimpleAtoi(part, &seconds)) seconds = 0;
    }
    if (remaining == 0 && seconds > 0)
      longest = std::max<std::optional<Duration>>(longest, std::chrono::seconds(seconds));
  }
  return longest;
}

std::string_view strong_etag(const Answer& answer) {
  const std::string_view etag = answer.header("etag");
  return etag.size() > 2 && etag.front() == '"' ? etag : std::string_view();
}

bool has_strong_date(const Answer& answer) {
  const auto modified = parse_date(answer.header("last-modified"));
  const auto now = parse_date(answer.header("date"));
  return modified && now && *now - *modified >= kStrongDateSeconds;
}

bool has_header_named(const Headers& headers, const char* name) {
  return std::ranges::any_of(
      headers, [&](const auto& each) { return absl::EqualsIgnoreCase(each.first, name); });
}

void replace_header(Headers& headers, const std::string& name, std::string value) {
  std::erase_if(headers,
                [&](const auto& each) { return absl::EqualsIgnoreCase(each.first, name); });
  headers.emplace_back(name, std::move(value));
}

Status HeaderReader::add(std::string_view line) {
  bytes_ += line.size();
  if (bytes_ > kMaxHeaderBytes)
    return limit_error("the response has more than ", kMaxHeaderBytes, " bytes of headers");
  if (is_whole_) return {};
  while (!line.empty() && (line.back() == '\n' || line.back() == '\r')) line.remove_suffix(1);
  if (line.empty()) return finish();
  if (const auto status = parse_status_line(line)) {
    answer_ = Answer{.status = *status};
    return {};
  }
  if (line.front() == ' ' || line.front() == '\t') {  // goes on with the header before it
    if (!answer_.headers.empty())
      absl::StrAppend(&answer_.headers.back().second, " ", without_controls(trimmed(line)));
    return {};
  }
  const std::string_view name = line.substr(0, line.find(':'));
  if (name.size() < line.size() && !name.empty() && std::ranges::all_of(name, is_token_char))
    answer_.headers.emplace_back(lower_case(name),
                                 without_controls(trimmed(line.substr(name.size() + 1))));
  return {};
}

Status HeaderReader::finish() {
  if (answer_.status < 200) return {};
  is_whole_ = true;
  std::optional<std::uint64_t> body;
  if (answer_.header("transfer-encoding").empty()) {
    for (const auto& [name, value] : answer_.headers) {
      if (name != "content-length") continue;
      const auto bytes = parse_number(value);
      if (!bytes || (body && body != bytes))
        return malformed_error("the response has an invalid or conflicting Content-Length");
      body = bytes;
    }
  }
  // MinIO sends 499 for its open requests when it stops. From other servers it is no outage.
  if (answer_.status == 499 && traits_of(answer_).sends_499_at_shutdown) answer_.status = 503;
  // Azurite's response to a range of an empty blob.
  if (answer_.status == 206 && answer_.header("content-range") == "bytes 0--1/0")
    answer_.status = 416;
  const auto range = parse_content_range(answer_.header("content-range"));
  const bool has_bounds = range && range->first && range->end;
  const bool is_body_the_range = has_bounds && (!body || *body == *range->end - *range->first);
  if (expects_part_ && answer_.status == 200 && is_body_the_range) answer_.status = 206;
  if (answer_.status == 206) {
    if (!range || !range->first)
      return malformed_error("the partial response has no valid Content-Range");
    if (body && *body != *range->end - *range->first)
      return malformed_error("Content-Length and Content-Range contradict each other");
    answer_.first_byte = *range->first;
    answer_.file_bytes = range->file_bytes;
  } else if (answer_.status == 416) {
    if (range) answer_.file_bytes = range->file_bytes;
  } else {
    answer_.file_bytes = body;
  }
  return {};
}

}  // namespace p2p::origin
