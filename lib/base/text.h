// Helpers for std::string_view. The abseil of Debian 12 has a string_view of its own.
#pragma once

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "absl/strings/ascii.h"

namespace p2p {

inline std::string_view trimmed(std::string_view text, std::string_view blanks = " \t\r\n") {
  const std::size_t first = text.find_first_not_of(blanks);
  if (first == text.npos) return {};
  return text.substr(first, text.find_last_not_of(blanks) + 1 - first);
}

inline std::string lower_case(std::string_view text) {
  return absl::AsciiStrToLower(absl::string_view(text.data(), text.size()));
}

// Returns the text before the first separator, or all of it. Removes both from `text`.
inline std::string_view take_until(std::string_view& text, char separator) {
  const std::string_view part = text.substr(0, text.find(separator));
  text.remove_prefix(std::min(part.size() + 1, text.size()));
  return part;
}

// Likewise for any of the delimiters, but the delimiter stays in `text`.
inline std::string take_before(std::string_view& text, const char* delimiters) {
  std::string front(text.substr(0, text.find_first_of(delimiters)));
  text.remove_prefix(front.size());
  return front;
}

// Unlike absl::SimpleAtoi, this accepts no blanks and no '+'. Nothing if the number does not fit.
template <typename Number = std::uint64_t>
std::optional<Number> parse_number(std::string_view text) {
  Number number = 0;
  const char* const end = text.data() + text.size();
  const auto [stop, error] = std::from_chars(text.data(), end, number);
  return error == std::errc() && stop == end ? std::optional(number) : std::nullopt;
}

}  // namespace p2p
