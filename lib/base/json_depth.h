// Limits the nesting of JSON from outside.
#pragma once

#include <string_view>

namespace p2p {

// Whether the nesting exceeds kMaxNesting. Check this before parsing: copying and printing a parsed
// value recurse, so a short text can overflow the stack.
bool is_nested_too_deeply(std::string_view text);

}  // namespace p2p
