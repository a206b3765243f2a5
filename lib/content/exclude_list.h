// Turns the excludes that users write into the patterns of content/name_pattern.h. No I/O.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace p2p {

// Including comments.
inline constexpr std::size_t kMaxIgnoreFileBytes = std::size_t{1} << 20;

// One exclude of a flag, a file or the configuration. Besides the syntax of .gitignore, it may be
// "./PATH" as find prints it, or rsync's "- PATTERN" and "DIR/***". kUsage if it cannot be used.
Result<std::string> parse_exclude(std::string_view text);

// A file of --exclude-from. An error names the line. kLimit, or kMalformed if it is no text.
Result<std::vector<std::string>> parse_exclude_file(std::string_view bytes);

// The .gitignore of `folder`, which is empty for the top, as git reads it: a line that can match
// nothing is skipped. The patterns are relative to the top, and have no other reading.
std::vector<std::string> parse_gitignore(std::string_view bytes, std::string_view folder);

}  // namespace p2p
