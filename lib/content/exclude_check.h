// ExcludeCheck: finds the excludes that miss the files which they were meant for. No I/O.
//
// Excludes have the syntax of .gitignore, and are relative to the top of a tree. But users also
// begin them with that top's path, list several with commas, or follow the "PATTERN MATCHING RULES"
// of rsync(1): "a/b" matches at any depth, "**" also within a name, and paths begin with the
// source's name. A source refuses an evident mistake, and a receiver deletes nothing that another
// reading protects.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "content/manifest.h"
#include "content/name_pattern.h"

namespace p2p {

// Each "**" within a name doubles the number of patterns that stand for it.
inline constexpr std::size_t kMaxInnerDoubleStars = 4;

// Another reading of an exclude.
struct DoubtfulExclude {
  enum class Kind {
    kMistake,  // it is evident from any file that the reading matches
    kPath,     // likewise; the exclude begins with the path of the tree
    kName,     // it begins with the tree's name, which is evident only from a file of the content
    kRsync,    // the user may have meant either reading
  };
  std::string meant;    // a pattern
  std::string refusal;  // follows the path of a file that `meant` matches
  Kind kind = Kind::kMistake;
  std::string unless = {};  // it is not evident in a tree where this pattern matches
};

struct ExcludeTop {
  std::string name;  // with which rsync's paths would begin; may be empty
  // Whether the start of a pattern is a path of the tree itself.
  std::function<bool(const std::string& start)> has_path = nullptr;
};

// kLimit.
Result<std::vector<DoubtfulExclude>> doubts_about(const std::vector<std::string>& patterns,
                                                  const ExcludeTop& top);

// The patterns that stand for one of rsync, in which "**" crosses folders even within a name.
Result<std::vector<std::string>> without_inner_double_stars(const std::string& pattern);

// Give it each path of a tree, folders included, and then ask for the verdict.
class ExcludeCheck {
 public:
  explicit ExcludeCheck(const std::vector<DoubtfulExclude>& doubts);

  bool empty() const { return doubts_.empty(); }
  // For a path that is not at stake, such as an excluded one.
  void add_harmless(std::string_view path, bool is_folder);
  // For a path that would be copied, or else deleted. Returns whether another reading matches it.
  bool add(std::string_view path, bool is_folder, bool is_copied);

  // kUsage for an evident mistake. Else a warning about the first match, or an empty string.
  // `top` precedes the paths in messages.
  Result<std::string> verdict(const std::string& top) const;
  // The readings of the excludes that can only mean a path of the tree itself.
  std::vector<std::string> meant_paths() const;

 private:
  struct Doubt {
    DoubtfulExclude about;
    NamePattern meant;
    std::optional<NamePattern> unless;
    std::string match = {};  // a path, preferably one that makes the mistake evident
    bool is_evident = false, is_excused = false;
  };

  std::vector<Doubt> doubts_;
};

// kUsage for an evident mistake, by the paths of a content alone.
Status check_excludes(const std::vector<std::string>& patterns, const ExcludeTop& top,
                      const Manifest& content);

}  // namespace p2p
