// NamePattern: which paths a line of a .gitignore would match (gitignore(5)).
//
//   *.json         files and folders of such a name, at any depth
//   docs/*.txt     with a slash that is not its last character: from the root on
//   /notes         the same
//   tests/         folders only
//   a/**/b         any number of folders between
//
// What is in a folder that matches, matches too.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace p2p {

class NamePattern {
 public:
  // kUsage: it could match nothing.
  static Result<NamePattern> parse(std::string_view text);

  // Does it match this path itself? Not what is in it.
  bool matches(std::string_view path, bool is_folder) const;
  // "!..." takes back what patterns before it have matched.
  bool is_negated() const { return is_negated_; }
  // Every path that matches is below this folder. It ends in '/', or is empty for the top.
  std::string folder() const { return literal_start_.substr(0, literal_start_.rfind('/') + 1); }

 private:
  std::vector<std::string> components_;  // "**": any number of folders
  std::string literal_start_;            // of every path that matches
  bool folders_only_ = false;
  bool is_negated_ = false;
};

// What the last pattern that matches a path says of it. What is in a folder that is matched cannot
// be taken back, as in a .gitignore. Remembers the folder of the last path: quick for paths in
// their order.
class NamePatterns {
 public:
  static Result<NamePatterns> parse(const std::vector<std::string>& texts);
  bool empty() const { return by_folder_.empty(); }
  // It overrides the patterns that were added so before, but none from parse(). Do not call it
  // between calls of match(), which remembers results.
  void add_weak(NamePattern pattern);
  bool match(std::string_view path, bool is_folder);
  // Ignores the folders above the path, for a walk that does not enter matching folders.
  bool match_itself(std::string_view path, bool is_folder) const;

 private:
  bool match_folder(std::string_view folder);

  // The .gitignore files of a tree have thousands of patterns, but few apply to one folder. Each
  // folder has its patterns by their ranks, of which the highest decides.
  std::map<std::string, std::map<std::size_t, NamePattern, std::greater<>>, std::less<>> by_folder_;
  std::size_t weak_patterns_ = 0;
  std::string last_folder_;
  bool last_matched_ = false;
};

// These limits cover all excludes together, which must fit in one request to an agent.
inline constexpr std::size_t kMaxExcludes = 10'000;
inline constexpr std::size_t kMaxExcludeBytes = 256 * 1024;

// kUsage for a pattern that no path can match, kLimit.
Result<NamePatterns> parse_excludes(const std::vector<std::string>& patterns);

// The pattern that matches only this text.
std::string literal_pattern(std::string_view text);

// A word for a POSIX shell, free of control characters: the pattern that matches `path`, which need
// not be valid, and no other path. With a final '/', it matches only a folder.
std::string exclude_argument(std::string_view path, bool is_negated = false);

}  // namespace p2p
