// UTF-8 in texts that may hold any bytes, as names and messages do.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace p2p {

struct Utf8Character {
  std::int32_t point;  // negative for an invalid byte, which comes alone
  std::string_view bytes;
};

// Removes the first character from a text that is not empty. Overlong forms and surrogates are
// invalid.
Utf8Character take_character(std::string_view& text);

void append_utf8(std::uint32_t point, std::string& text);

// Replaces each invalid byte with U+FFFD.
std::string valid_utf8(std::string_view text);

}  // namespace p2p
