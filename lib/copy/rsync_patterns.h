// The excludes of `p2p cp` have the syntax of .gitignore, but people type those of rsync(1), whose
// "PATTERN MATCHING RULES" differ: "a/b" matches at any depth, "**" also within a name, and paths
// begin with the source's name unless that was typed with a final slash.
#pragma once

#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "content/manifest.h"

namespace p2p::copy {

// Each "**" within a name doubles the number of patterns that stand for it.
inline constexpr std::size_t kMaxInnerDoubleStars = 4;

// The last component, even of a symlink such as "current". Empty for "." and "..".
std::string typed_name(const std::filesystem::path& source);

// An exclude that does not do what it was probably meant to. It is refused if `meant` matches a
// file in the source, or in a target from which files are deleted.
struct DoubtfulExclude {
  std::string meant, refusal;
};

// Translates the spellings that only rsync has: "- PATTERN" and "DIR/***".
std::vector<std::string> accept_rsync_spellings(std::vector<std::string> patterns);
// Finds rsync's "+ PATTERN".
std::vector<DoubtfulExclude> rsync_includes(const std::vector<std::string>& patterns);

// Patterns that match all that rsync would exclude besides, but never the whole source. `name` is
// the source's, or empty if it was typed with a final slash. None for a list with a "!", which can
// only be meant as .gitignore.
Result<std::vector<std::string>> rsync_readings(const std::vector<std::string>& patterns,
                                                const std::string& name);

// With several sources, paths begin with a source's name, as in rsync. Returns the patterns as they
// apply within the folder `name`. If it was typed with a final slash, paths also begin inside it.
Result<std::vector<std::string>> patterns_within(const std::vector<std::string>& patterns,
                                                 const std::string& name, bool has_slash);

// For several sources: the patterns that begin at a root, a home or the destination, and not with a
// source's name.
std::vector<std::string> stray_patterns(const std::vector<std::string>& patterns,
                                        const std::vector<std::string>& sources,
                                        const std::string& destination);
// Returns the likely meaning of such a pattern within one source, if it has one.
std::optional<DoubtfulExclude> stray_meaning(const std::string& pattern, const std::string& source,
                                             bool deletes);

// Null if the pattern matches nothing, or is invalid.
const Entry* first_match(const std::string& pattern, const Manifest& content);
// Returns a warning if the content has a file that rsync would have excluded; kUsage if its pattern
// can mean nothing else.
Result<std::string> check_rsync_readings(const std::vector<std::string>& patterns,
                                         const std::string& name, const Manifest& content);

}  // namespace p2p::copy
