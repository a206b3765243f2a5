// The patterns of --exclude and --exclude-from.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "content/name_pattern.h"

namespace p2p {

// These limits cover all patterns together, which must fit in one request to an agent.
inline constexpr std::size_t kMaxExcludes = 10'000;
inline constexpr std::size_t kMaxExcludeBytes = 256 * 1024;
// Including comments.
inline constexpr std::size_t kMaxIgnoreFileBytes = 1024 * 1024;

// The patterns of a file in the syntax of gitignore(5), without those that no path can match.
// kLimit, or kMalformed if it is no text.
Result<std::vector<std::string>> parse_ignore_file(std::string_view bytes);

// kUsage for a pattern that no path can match, kLimit.
Result<NamePatterns> parse_excludes(const std::vector<std::string>& patterns);

// A word for a POSIX shell, free of control characters: the pattern that matches `path`, and no
// other path that can be seeded. Only the last name in `path` may be invalid.
std::string exclude_argument(std::string_view path);

}  // namespace p2p
