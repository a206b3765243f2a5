#include "content/exclude_check.h"

#include <fnmatch.h>

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"

namespace p2p {
namespace {

Result<std::vector<std::string>> rsync_readings(const std::string& pattern,
                                                const std::string& name) {
  const bool has_wildcard = pattern.find_first_of("*?[") != std::string::npos;
  P2P_ASSIGN(const auto spellings,
             without_inner_double_stars(
                 has_wildcard ? pattern : absl::StrReplaceAll(pattern, {{"\\", "\\\\"}})));
  std::vector<std::string> readings;
  for (const std::string& each : spellings) {
    const bool is_anchored = each.starts_with('/');
    const std::string body = each.substr(is_anchored ? 1 : 0);
    const std::size_t slash = std::min(body.find('/'), body.size());
    const bool has_rest = slash + 1 < body.size();
    if (each != pattern || (has_rest && !is_anchored))
      readings.push_back(is_anchored ? each : "**/" + body);
    if (name.empty()) continue;
    // The first name of the pattern may stand for the source itself.
    const std::string named = body.starts_with("**/") && has_rest ? body.substr(3) : body;
    const std::size_t end = std::min(named.find('/'), named.size());
    if (end + 1 < named.size() && fnmatch(named.substr(0, end).c_str(), name.c_str(), 0) == 0)
      readings.push_back(named.substr(end));
  }
  std::erase_if(readings, [](const std::string& each) { return !NamePattern::parse(each); });
  return readings;
}

// Whether the commas may be meant as separators, as other flags have them. They are not in "*,v",
// "*.c,v" (the files of RCS), "*.py,cover" (of coverage.py), "[a,b]*" and "a\,b".
bool may_be_list(const std::string& pattern) {
  if (pattern.ends_with(",v") || pattern.ends_with(",cover")) return false;
  std::size_t start = 0;
  for (std::size_t at = 0; at <= pattern.size(); ++at) {
    if (at == pattern.size() || pattern[at] == ',') {
      const bool is_only_wildcards = at > start && pattern.find_first_not_of("*?/", start) >= at;
      if (is_only_wildcards || at == pattern.size()) return start > 0 && !is_only_wildcards;
      start = at + 1;
    } else if (pattern[at] == '\\') {
      ++at;
    } else if (pattern[at] == '[' && pattern.find(']', at) != pattern.npos) {
      at = pattern.find(']', at);
    }
  }
  return false;
}

// A shell would have expanded "*.{log,tmp}" without the quotes.
std::vector<std::string> listed_patterns(const std::string& pattern) {
  if (!may_be_list(pattern)) return {};
  const std::size_t open = pattern.find('{'), close = pattern.find('}', open);
  if (close == pattern.npos)
    return absl::StrSplit(pattern, absl::ByAnyChar(", "), absl::SkipEmpty());

  std::vector<std::string> listed;
  const std::string choices = pattern.substr(open + 1, close - open - 1);
  for (const absl::string_view each :
       absl::StrSplit(choices, absl::ByAnyChar(", "), absl::SkipEmpty()))
    listed.push_back(absl::StrCat(pattern.substr(0, open), each, pattern.substr(close + 1)));
  return listed;
}

std::optional<DoubtfulExclude> doubt_about_start(const std::string& pattern,
                                                 const ExcludeTop& top) {
  const std::size_t first = pattern.starts_with('/') ? 1 : 0, first_end = pattern.find('/', first);
  const std::string first_name = pattern.substr(first, first_end - first);
  for (std::size_t end = first_end; end < pattern.size() - 1; end = pattern.find('/', end + 1)) {
    const bool is_name = end == first_end && first_name == top.name;
    if (!is_name && !(top.has_path && top.has_path(pattern.substr(0, end)))) continue;

    using enum DoubtfulExclude::Kind;
    const std::string rest = pattern.substr(end);
    return DoubtfulExclude{
        rest,
        absl::StrCat("the exclude '", pattern, "' does not match it, since patterns start inside ",
                     "the folder; write '", rest, "'"),
        end == first_end && first_name != "~" ? kName : kPath, "/" + first_name + "/"};
  }
  return std::nullopt;
}

}  // namespace

Result<std::vector<std::string>> without_inner_double_stars(const std::string& pattern) {
  std::vector<std::string> all = {""};
  for (std::size_t at = 0; at < pattern.size();) {
    const std::size_t end =
        std::max(std::min(pattern.find_first_not_of('*', at), pattern.size()), at + 1);
    const bool is_whole =
        (at == 0 || pattern[at - 1] == '/') && (end == pattern.size() || pattern[end] == '/');
    const std::size_t count = all.size();
    for (std::size_t i = 0; i < count; ++i) {
      if (end - at > 1 && !is_whole) all.push_back(all[i] + "*/**/*");
      all[i] += end - at > 1 && is_whole ? "**" : pattern.substr(at, 1);
    }
    if (all.size() > std::size_t{1} << kMaxInnerDoubleStars)
      return limit_error("--exclude '", pattern, "' has more than ", kMaxInnerDoubleStars,
                         " '**' within names");
    at = end;
  }
  return all;
}

Result<std::vector<DoubtfulExclude>> doubts_about(const std::vector<std::string>& patterns,
                                                  const ExcludeTop& top) {
  using enum DoubtfulExclude::Kind;
  const auto is_negated = [](const std::string& each) { return each.starts_with('!'); };
  const bool may_be_rsync = std::ranges::none_of(patterns, is_negated);

  std::vector<DoubtfulExclude> doubts;
  for (const std::string& pattern : patterns) {
    if (pattern.empty() || is_negated(pattern)) continue;
    const std::string quoted = "the exclude '" + pattern + "'";
    if (auto doubt = doubt_about_start(pattern, top)) doubts.push_back(*std::move(doubt));

    for (std::string& each : listed_patterns(pattern))
      doubts.push_back({std::move(each),
                        quoted + " is one pattern, and does not match it; repeat the flag for each "
                                 "pattern, or write \\, for a comma in a name",
                        kMistake, pattern});

    if (!may_be_rsync) continue;
    P2P_ASSIGN(const std::vector<std::string> readings, rsync_readings(pattern, top.name));
    for (const std::string& each : readings)
      doubts.push_back(
          {each,
           absl::StrCat(quoted, " matches it only as rsync reads it; for that, write '", each, "'"),
           kRsync});
  }

  // Nobody means the whole source, but the .gitignore of a folder named data may have "data/*".
  std::erase_if(doubts, [](const auto& each) { return each.meant == "/*" || each.meant == "/**"; });
  return doubts;
}

ExcludeCheck::ExcludeCheck(const std::vector<DoubtfulExclude>& doubts) {
  for (const DoubtfulExclude& each : doubts) {
    auto meant = NamePattern::parse(each.meant);
    if (!meant) continue;
    doubts_.push_back({each, *std::move(meant), std::nullopt});
    if (auto unless = NamePattern::parse(each.unless)) doubts_.back().unless = *std::move(unless);
  }
}

void ExcludeCheck::add_harmless(std::string_view path, bool is_folder) {
  for (Doubt& doubt : doubts_)
    doubt.is_excused |= doubt.unless && doubt.unless->matches(path, is_folder);
}

bool ExcludeCheck::add(std::string_view path, bool is_folder, bool is_copied) {
  using enum DoubtfulExclude::Kind;
  add_harmless(path, is_folder);

  bool has_match = false;
  for (Doubt& doubt : doubts_) {
    if (!doubt.meant.matches(path, is_folder)) continue;
    has_match = true;
    const bool is_evident = doubt.about.kind != kRsync && (doubt.about.kind != kName || is_copied);
    if (doubt.match.empty() || (is_evident && !doubt.is_evident)) doubt.match = path;
    doubt.is_evident |= is_evident;
  }
  return has_match;
}

Result<std::string> ExcludeCheck::verdict(const std::string& top) const {
  std::string warning;
  for (const Doubt& doubt : doubts_) {
    if (doubt.match.empty()) continue;
    const std::string text = absl::StrCat(top, doubt.match, ": ", doubt.about.refusal);
    if (doubt.is_evident && !doubt.is_excused) return usage_error(text);
    if (warning.empty()) warning = text;
  }
  return warning;
}

std::vector<std::string> ExcludeCheck::meant_paths() const {
  std::vector<std::string> paths;
  for (const Doubt& doubt : doubts_)
    if (doubt.about.kind == DoubtfulExclude::Kind::kPath && !doubt.is_excused)
      paths.push_back(doubt.about.meant);
  return paths;
}

Status check_excludes(const std::vector<std::string>& patterns, const ExcludeTop& top,
                      const Manifest& content) {
  P2P_ASSIGN(auto doubts, doubts_about(patterns, top));
  std::erase_if(doubts,
                [](const auto& each) { return each.kind == DoubtfulExclude::Kind::kRsync; });
  if (doubts.empty() || content.root == Manifest::Root::kFile) return {};

  ExcludeCheck check(doubts);
  P2P_ASSIGN(NamePatterns excludes, NamePatterns::parse(patterns));
  const auto add = [&](std::string_view path, bool is_folder) {
    if (path.empty() || excludes.match(path, is_folder)) return check.add_harmless(path, is_folder);
    check.add(path, is_folder, true);
  };
  for (const std::string_view folder : parent_folders(content, true)) add(folder, true);
  for (const Entry& entry : content.entries)
    add(entry.path, entry.kind == Entry::Kind::kEmptyFolder);
  P2P_TRY(check.verdict(content.name + "/"));
  return {};
}

}  // namespace p2p
