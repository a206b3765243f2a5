#include "base/plain_text.h"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "base/utf8.h"

namespace p2p {
namespace {

constexpr std::string_view kUtf8Mark = "\xef\xbb\xbf";
constexpr std::uint32_t kMark = 0xfeff;

bool is_between(std::uint32_t value, std::uint32_t first, std::uint32_t last) {
  return value >= first && value <= last;
}

// `low`: where in each pair of bytes the lower one is.
Result<std::string> from_utf16(std::string_view bytes, std::size_t low) {
  const auto unit = [&](std::size_t at) {
    const auto byte = [&](std::size_t i) { return static_cast<std::uint8_t>(bytes[i]); };
    return std::uint32_t{byte(at + low)} | std::uint32_t{byte(at + 1 - low)} << 8;
  };
  std::string text;
  for (std::size_t at = 0; at + 1 < bytes.size(); at += 2) {
    std::uint32_t point = unit(at);
    if (is_between(point, 0xd800, 0xdbff) && at + 3 < bytes.size() &&
        is_between(unit(at + 2), 0xdc00, 0xdfff)) {
      point = 0x10000 + ((point - 0xd800) << 10) + (unit(at + 2) - 0xdc00);
      at += 2;
    }
    if (point == 0 || is_between(point, 0xd800, 0xdfff))
      return malformed_error("invalid UTF-16; save it as UTF-8");
    if (at != 0 || point != kMark) append_utf8(point, text);
  }
  // Half a unit is left where a reader was not given all of it: an end of line at most.
  return text;
}

// The lines of a text in UTF-8 end with "\n", or "\r\n".
std::string with_line_ends(std::string text) {
  // Without one "\n" it is of a kind of old that ends its lines with "\r".
  if (text.find('\n') == text.npos) std::replace(text.begin(), text.end(), '\r', '\n');
  return text;
}

Result<std::string> in_utf8(std::string_view bytes) {
  if (bytes.starts_with(kUtf8Mark)) bytes.remove_prefix(kUtf8Mark.size());
  if (bytes.starts_with("\xff\xfe")) return from_utf16(bytes, 0);
  if (bytes.starts_with("\xfe\xff")) return from_utf16(bytes, 1);
  const std::size_t zero = bytes.find('\0');
  // Without a mark, the first letter of ASCII tells.
  if (zero <= 1 && bytes.size() > 1 && bytes[1 - zero] != '\0') return from_utf16(bytes, 1 - zero);
  return std::string(bytes);
}

}  // namespace

char straight_quote(std::string_view text) {
  // U+2018 to U+201B are single ones, U+201C to U+201F double ones.
  if (!text.starts_with("\xe2\x80") || text.size() < kCurlyQuoteBytes) return 0;
  const auto last = static_cast<std::uint8_t>(text[2]);
  if (!is_between(last, 0x98, 0x9f)) return 0;
  return last < 0x9c ? '\'' : '"';
}

std::string with_straight_quotes(std::string_view text) {
  std::string straight;
  while (!text.empty()) {
    const char quote = straight_quote(text);
    straight += quote ? quote : text[0];
    text.remove_prefix(quote ? kCurlyQuoteBytes : 1);
  }
  return straight;
}

Result<std::string> plain_text(std::string_view bytes) {
  P2P_ASSIGN(std::string text, in_utf8(bytes));
  return with_line_ends(std::move(text));
}

}  // namespace p2p
