// Text files as editors of all systems save them.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "base/result.h"

namespace p2p {

// The same text in UTF-8 without a byte-order mark, where it is marked as UTF-16 or is plainly
// that. Bytes that are no UTF-8 stay as they are: they may be a note in an older encoding, or the
// name of a file. kMalformed where it is no text.
Result<std::string> plain_text(std::string_view bytes);

// Word processors turn " into a curly quote. Where `text` begins with one, the straight quote that
// stands for it; else 0.
char straight_quote(std::string_view text);
inline constexpr std::size_t kCurlyQuoteBytes = 3;

// With each curly quote made straight.
std::string with_straight_quotes(std::string_view text);

}  // namespace p2p
