#include "content/exclude_list.h"

#include <algorithm>
#include <optional>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "base/plain_text.h"
#include "base/text.h"
#include "content/name_pattern.h"

namespace p2p {
namespace {

// Takes a line, and returns its pattern, which is empty for a blank line or a comment. A space that
// a backslash escapes stays.
std::string_view take_pattern_line(std::string_view& rest) {
  std::string_view line = take_until(rest, '\n');
  if (line.ends_with('\r')) line.remove_suffix(1);
  if (line.starts_with('#')) return {};

  std::size_t end = 0;
  for (std::size_t i = 0; i < line.size(); ++i) {
    if (line[i] == ' ') continue;
    if (line[i] == '\\') ++i;
    end = i + 1;
  }
  return line.substr(0, end);
}

// The position after the bracket expression that begins at `at`, or npos if it does not end.
std::size_t end_of_brackets(std::string_view text, std::size_t at) {
  at += text.substr(at + 1).find_first_of("!^") == 0 ? 2 : 1;
  for (const std::size_t first = at; at < text.size(); ++at) {
    if (text[at] == ']' && at > first) return at + 1;
    if (text[at] == '\\')
      ++at;
    else if (text.substr(at).starts_with("[:") && text.find(":]", at + 2) != text.npos)
      at = text.find(":]", at + 2) + 1;
  }
  return text.npos;
}

// The same pattern for git, in a spelling that rsync or a list would not read differently. Nothing
// if git would match nothing.
std::optional<std::string> unambiguous(std::string_view text) {
  std::string pattern;
  for (std::size_t at = 0, end = 0; at < text.size(); at = end) {
    const char c = text[at];
    end = c == '[' ? end_of_brackets(text, at) : at + (c == '\\' ? 2 : 1);
    if (c == '*') end = std::min(text.find_first_not_of('*', at), text.size());
    if (end > text.size()) return std::nullopt;

    const bool is_component =
        (at == 0 || text[at - 1] == '/') && (end == text.size() || text[end] == '/');
    std::string token(text.substr(at, end - at));
    if (c == '*') token = token.size() > 1 && is_component ? "**" : "*";
    // No set matches a slash.
    if (c == '[') token = absl::StrReplaceAll(token, {{"\\/", ""}, {"/", ""}});
    if (token == "[]") return std::nullopt;
    pattern += token == "[^]" || token == "[!]" ? "?"
               : token == "\\/"                 ? "/"
               : token == ","                   ? "\\,"
                                                : token;
  }
  return pattern;
}

}  // namespace

Result<std::string> parse_exclude(std::string_view text) {
  std::string pattern(text);
  if (pattern.starts_with("+ "))
    return usage_error("'", pattern, "' is an include of rsync; write '!", pattern.substr(2),
                       "' after the pattern that it overrides");
  if (pattern.starts_with("- ")) pattern.erase(0, 2);

  const std::size_t start = pattern.starts_with('!') ? 1 : 0;
  if (pattern.size() > start + 2 && pattern.compare(start, 2, "./") == 0) pattern.erase(start, 1);
  if (pattern.size() > 4 && pattern.ends_with("/***")) {
    pattern.resize(pattern.size() - 3);
    if (pattern.starts_with("**") && pattern.find_first_not_of('*') + 1 == pattern.size())
      pattern = "*";
  }

  P2P_TRY(NamePattern::parse(pattern));
  return pattern;
}

Result<std::vector<std::string>> parse_exclude_file(std::string_view bytes) {
  if (bytes.size() > kMaxIgnoreFileBytes)
    return limit_error("it is larger than ", kMaxIgnoreFileBytes, " bytes");
  P2P_ASSIGN(const std::string text, plain_text(bytes));

  std::vector<std::string> patterns;
  std::string_view rest = text;
  for (std::size_t number = 1; !rest.empty(); ++number) {
    const std::string_view line = take_pattern_line(rest);
    if (line.empty()) continue;
    auto pattern = parse_exclude(line);
    if (!pattern) return pattern.error().prefixed(absl::StrCat("line ", number, ": "));
    patterns.push_back(*std::move(pattern));
  }
  return patterns;
}

std::vector<std::string> parse_gitignore(std::string_view bytes, std::string_view folder) {
  constexpr std::string_view kByteOrderMark = "\xEF\xBB\xBF";
  if (bytes.starts_with(kByteOrderMark)) bytes.remove_prefix(kByteOrderMark.size());
  const std::string start = folder.empty() ? "/" : "/" + literal_pattern(folder) + "/";

  std::vector<std::string> patterns;
  while (!bytes.empty()) {
    std::string_view line = take_pattern_line(bytes);
    line = line.substr(0, line.find('\0'));
    if (!NamePattern::parse(line)) continue;

    const bool is_negated = line.starts_with('!');
    line.remove_prefix(is_negated ? 1 : 0);
    const bool is_anchored = line.find('/') < line.size() - 1;
    const auto body = unambiguous(line.substr(line.starts_with('/') ? 1 : 0));
    if (!body) continue;

    const std::string above = is_anchored ? start : folder.empty() ? "" : start + "**/";
    std::string pattern = absl::StrCat(is_negated ? "!" : "", above, *body);
    if (NamePattern::parse(pattern)) patterns.push_back(std::move(pattern));
  }
  return patterns;
}

}  // namespace p2p
