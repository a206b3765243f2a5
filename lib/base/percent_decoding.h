// Percent-decoding, as in RFC 3986.
#pragma once

#include <charconv>
#include <optional>
#include <string>
#include <string_view>

namespace p2p {

// %41 is A. Nothing if a '%' is not followed by two hexadecimal digits.
inline std::optional<std::string> percent_decoded(std::string_view text) {
  std::string decoded;
  for (std::size_t i = 0; i < text.size(); ++i) {
    char c = text[i];
    if (c == '%') {
      unsigned value = 0;
      const char* digits = text.data() + i + 1;
      if (text.size() - i < 3 || std::from_chars(digits, digits + 2, value, 16).ptr != digits + 2)
        return std::nullopt;
      c = static_cast<char>(value);
      i += 2;
    }
    decoded.push_back(c);
  }
  return decoded;
}

}  // namespace p2p
