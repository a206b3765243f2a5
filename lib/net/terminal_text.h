// Text that may hold names of files and words of others, made fit for a terminal or a log: what
// would steer a terminal or break a line is shown, not obeyed. All that people read goes through
// here: log lines (net/log.h), messages, progress and tables (tools/p2p/standard_streams.h).
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

namespace p2p::net {

enum class Lines {
  kOne,   // the text is one line: a line break in it is shown as well
  kMany,  // line breaks and tabs are the text's own
};

// A control character, or a mark that changes the direction of writing, becomes "\u001b", as JSON
// spells it, so that text in JSON keeps its meaning; a byte that is no UTF-8 becomes "\xff".
std::string terminal_text(std::string_view text, Lines lines = Lines::kOne);

// How much space a text takes on a terminal, where a Chinese character is as wide as two letters
// and an accent that stands for itself has no width.
std::size_t text_width(std::string_view text);

// The text itself where it fits, else its beginning and its end with "…" between them: the end of a
// name often tells it from others.
std::string shortened(std::string_view text, std::size_t columns);
// The beginning that fits.
std::string cut_to_width(std::string_view text, std::size_t columns);

}  // namespace p2p::net
