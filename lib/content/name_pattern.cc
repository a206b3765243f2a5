#include "content/name_pattern.h"

#include <fnmatch.h>

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_split.h"
#include "base/shell_word.h"
#include "content/path_rules.h"

namespace p2p {
namespace {

constexpr std::string_view kAnyFolders = "**";

constexpr const char* kSpecialCharacters = "*?[\\";

// Most patterns are a name or an extension, and a tree's .gitignore files may have thousands.
bool matches_name(const std::string& pattern, std::string_view name) {
  const std::size_t last_special = pattern.find_last_of(kSpecialCharacters);
  if (last_special == std::string::npos) return pattern == name;
  if (last_special == 0 && pattern[0] == '*')
    return name.ends_with(std::string_view(pattern).substr(1));
  return fnmatch(pattern.c_str(), std::string(name).c_str(), 0) == 0;
}

std::string literal_start_of(std::string_view pattern) {
  std::string start;
  for (std::size_t i = 0; i < pattern.find_first_of("*?[", i) && i < pattern.size(); ++i) {
    if (pattern[i] == '\\' && ++i == pattern.size()) break;
    start += pattern[i];
  }
  return start;
}

// Backtracks only to the last "**", so the time is at most the product of the two lengths.
bool matches_path(const std::vector<std::string>& pattern, std::string_view path) {
  const auto end_of_name = [&](std::size_t from) {
    return std::min(path.find('/', from), path.size());
  };
  std::size_t next = 0, retry_next = 0, retry_at = 0;
  for (std::size_t at = 0; at < path.size();) {
    if (next < pattern.size() && pattern[next] == kAnyFolders) {
      // At the end: everything inside, and so at least one name.
      if (++next == pattern.size()) return true;
      retry_next = next;
      retry_at = at;
    } else if (next < pattern.size() &&
               matches_name(pattern[next], path.substr(at, end_of_name(at) - at))) {
      ++next;
      at = end_of_name(at) + 1;
    } else if (retry_next > 0) {
      next = retry_next;
      at = retry_at = end_of_name(retry_at) + 1;
    } else {
      return false;
    }
  }
  return next == pattern.size();
}

bool is_unprintable(char c) { return c < ' ' || c > '~'; }

// The brackets keep the shell from dropping a final newline.
std::string printf_word(const std::string& pattern) {
  std::string format;
  for (const char c : pattern) {
    const auto byte = static_cast<unsigned char>(c);
    if (c == '\n')
      format += "[\\n]";
    else if (is_unprintable(c) || c == '\\' || c == '%' || c == '!')
      absl::StrAppendFormat(&format, "\\%03o", byte);
    else
      format += c;
  }
  return absl::StrCat("\"$(printf ", shell_quoted(format), ")\"");
}

}  // namespace

Result<NamePattern> NamePattern::parse(std::string_view text) {
  const auto refuse = [text](const char* why) {
    return usage_error("the pattern '", std::string(text), "' ", why);
  };
  NamePattern pattern;
  std::string_view rest = text;
  if (rest.starts_with('!')) {
    pattern.is_negated_ = true;
    rest.remove_prefix(1);
  }
  if (rest.ends_with('/')) {
    pattern.folders_only_ = true;
    rest.remove_suffix(1);
  }
  const bool from_root = rest.find('/') != std::string_view::npos;
  if (rest.starts_with('/')) rest.remove_prefix(1);
  if (rest.empty()) return refuse("is empty");
  if (rest.size() > kMaxPathBytes) return refuse("exceeds the maximum path length");
  if (!from_root) pattern.components_.emplace_back(kAnyFolders);
  if (from_root) pattern.literal_start_ = literal_start_of(rest);
  std::vector<std::string> components = absl::StrSplit(std::string(rest), '/');
  for (std::string& component : components) {
    if (component.empty() || component == "." || component == "..")
      return refuse("has an empty, '.' or '..' component, so it cannot match any path");
    // Two in a row are one, and would only take longer.
    if (component == kAnyFolders && !pattern.components_.empty() &&
        pattern.components_.back() == kAnyFolders)
      continue;
    pattern.components_.push_back(std::move(component));
  }
  if (pattern.components_.size() > kMaxPathDepth + 2)
    return refuse("exceeds the maximum path depth");
  return pattern;
}

bool NamePattern::matches(std::string_view path, bool is_folder) const {
  if ((folders_only_ && !is_folder) || !path.starts_with(literal_start_)) return false;
  // By far the most: one name, at any depth.
  if (components_.size() == 2 && components_.front() == kAnyFolders)
    return matches_name(components_[1], path.substr(path.rfind('/') + 1));
  return matches_path(components_, path);
}

Result<NamePatterns> NamePatterns::parse(const std::vector<std::string>& texts) {
  NamePatterns all;
  std::size_t rank = SIZE_MAX / 2;
  for (const std::string& text : texts) {
    P2P_ASSIGN(const NamePattern pattern, NamePattern::parse(text));
    all.by_folder_[pattern.folder()].emplace(++rank, pattern);
  }
  return all;
}

void NamePatterns::add_weak(NamePattern pattern) {
  auto& patterns = by_folder_[pattern.folder()];
  patterns.emplace(++weak_patterns_, std::move(pattern));
}

bool NamePatterns::match_itself(std::string_view path, bool is_folder) const {
  std::size_t best = 0, end = 0;
  bool is_matched = false;
  do {
    const auto patterns = by_folder_.find(path.substr(0, end));
    if (patterns == by_folder_.end()) continue;
    for (const auto& [rank, pattern] : patterns->second) {
      if (rank <= best) break;
      if (!pattern.matches(path, is_folder)) continue;
      best = rank;
      is_matched = !pattern.is_negated();
    }
  } while ((end = path.find('/', end) + 1) != 0);
  return is_matched;
}

bool NamePatterns::match_folder(std::string_view folder) {
  if (folder.empty()) return false;
  if (folder == last_folder_) return last_matched_;
  const bool matched = match(folder, true);
  last_folder_ = folder;
  return last_matched_ = matched;
}

bool NamePatterns::match(std::string_view path, bool is_folder) {
  const std::size_t slash = path.rfind('/');
  return (slash != std::string_view::npos && match_folder(path.substr(0, slash))) ||
         match_itself(path, is_folder);
}

Result<NamePatterns> parse_excludes(const std::vector<std::string>& patterns) {
  std::size_t bytes = 0;
  for (const std::string& pattern : patterns) bytes += pattern.size();
  if (patterns.size() > kMaxExcludes || bytes > kMaxExcludeBytes)
    return limit_error(patterns.size(), " exclude patterns of ", bytes,
                       " bytes exceed the limit of ", kMaxExcludes, " patterns or ",
                       kMaxExcludeBytes, " bytes; use wildcards");
  return NamePatterns::parse(patterns);
}

// A plain comma may be meant as a list; see content/exclude_check.h.
std::string literal_pattern(std::string_view text) {
  std::string pattern;
  for (const char c : text) {
    if (c == '\\' || c == '*' || c == '?' || c == '[' || c == ',') pattern += '\\';
    pattern += c;
  }
  return pattern;
}

std::string exclude_argument(std::string_view path, bool is_negated) {
  std::string pattern = is_negated ? "!" : "";
  bool is_printable = true;
  for (const std::string& name : std::vector<std::string>(absl::StrSplit(std::string(path), '/'))) {
    absl::StrAppend(&pattern, name == "." || name == ".." ? "/\\" : "/", literal_pattern(name));
    is_printable &= check_name(name) || std::ranges::none_of(name, is_unprintable);
  }
  return is_printable ? shell_quoted(pattern) : printf_word(pattern);
}

}  // namespace p2p
