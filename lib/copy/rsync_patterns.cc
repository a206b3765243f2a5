#include "copy/rsync_patterns.h"

#include <fnmatch.h>

#include <algorithm>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "content/name_pattern.h"

namespace p2p::copy {
namespace {

// In .gitignore, "**" crosses folders only as a whole component.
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

Result<std::vector<std::string>> readings_of(const std::string& pattern, const std::string& name) {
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

bool is_gitignore(const std::vector<std::string>& patterns) {
  return std::ranges::any_of(patterns,
                             [](const std::string& each) { return each.starts_with('!'); });
}

}  // namespace

std::string typed_name(const std::filesystem::path& source) {
  const std::filesystem::path name =
      (source.has_filename() ? source : source.parent_path()).filename();
  return name == "." || name == ".." ? "" : name;
}

std::vector<std::string> accept_rsync_spellings(std::vector<std::string> patterns) {
  for (std::string& pattern : patterns) {
    if (pattern.starts_with("- ")) pattern.erase(0, 2);
    if (pattern.size() <= 4 || !pattern.ends_with("/***")) continue;
    pattern.resize(pattern.size() - 3);
    if (pattern.starts_with("**") && pattern.find_first_not_of('*') + 1 == pattern.size())
      pattern = "*";
  }
  return patterns;
}

std::vector<DoubtfulExclude> rsync_includes(const std::vector<std::string>& patterns) {
  std::vector<DoubtfulExclude> doubts;
  for (const std::string& pattern : patterns) {
    if (!pattern.starts_with("+ ")) continue;
    const std::string included = pattern.substr(2);
    // The last name covers every reading of the folders before it.
    doubts.push_back({typed_name(included),
                      absl::StrCat("the exclude '", pattern, "' is an include of rsync; write '!",
                                   included, "' after the pattern that it overrides")});
  }
  return doubts;
}

// The user may have meant either syntax, so cp deletes nothing that either reading protects.
Result<std::vector<std::string>> rsync_readings(const std::vector<std::string>& patterns,
                                                const std::string& name) {
  std::vector<std::string> all;
  if (is_gitignore(patterns)) return all;
  for (const std::string& pattern : patterns) {
    P2P_ASSIGN(const auto readings, readings_of(pattern, name));
    all.insert(all.end(), readings.begin(), readings.end());
  }
  return all;
}

Result<std::vector<std::string>> patterns_within(const std::vector<std::string>& patterns,
                                                 const std::string& name, bool has_slash) {
  std::vector<std::string> within;
  for (const std::string& pattern : patterns) {
    const std::string sign = pattern.starts_with('!') ? "!" : "";
    P2P_ASSIGN(auto spellings, without_inner_double_stars(pattern.substr(sign.size())));
    if (pattern.find_first_of("*?[") == std::string::npos && absl::StrContains(pattern, '\\'))
      spellings.push_back(absl::StrReplaceAll(spellings.front(), {{"\\", "\\\\"}}));
    for (std::string& body : spellings) {
      bool is_anchored = body.starts_with('/');
      body.erase(0, is_anchored ? 1 : 0);
      for (; body.starts_with("**/") && body.size() > 3; body.erase(0, 3)) is_anchored = false;
      const std::size_t slash = std::min(body.find('/'), body.size());
      const bool has_rest = slash + 1 < body.size();
      if (!is_anchored || has_slash)
        within.push_back(absl::StrCat(sign, is_anchored ? "/" : has_rest ? "**/" : "", body));
      if (has_rest && fnmatch(body.substr(0, slash).c_str(), name.c_str(), 0) == 0)
        within.push_back(sign + body.substr(slash));
    }
  }
  return within;
}

std::vector<std::string> stray_patterns(const std::vector<std::string>& patterns,
                                        const std::vector<std::string>& sources,
                                        const std::string& destination) {
  std::vector<std::string> strays;
  for (const std::string& pattern : patterns) {
    const bool is_anchored = pattern.starts_with('/');
    const bool is_in_destination = !destination.empty() && pattern.starts_with(destination);
    if (!is_anchored && !is_in_destination && !pattern.starts_with("~/")) continue;

    std::string first = pattern.substr(is_anchored, pattern.find('/', 1) - is_anchored);
    if (const std::size_t stars = first.find("**"); stars != first.npos) first.resize(stars + 1);
    const auto is_named = [&](const std::string& source) {
      return fnmatch(first.c_str(), typed_name(source).c_str(), 0) == 0;
    };
    if (std::ranges::none_of(sources, is_named)) strays.push_back(pattern);
  }
  return strays;
}

std::optional<DoubtfulExclude> stray_meaning(const std::string& pattern, const std::string& source,
                                             bool deletes) {
  const std::string start = "/" + typed_name(source);
  const auto meaning = [&](const std::string& rest) {
    return DoubtfulExclude{
        rest.size() > 1 ? rest : "*",
        absl::StrCat("the exclude '", pattern, "' does not begin with a source's name; write '",
                     start, rest, "'")};
  };

  if (const std::size_t at = (pattern + "/").find(start + "/"); at != std::string::npos) {
    if (deletes || !pattern.starts_with("~/")) return meaning(pattern.substr(at + start.size()));
  } else if (deletes && pattern.starts_with('/') && !source.ends_with('/')) {
    return meaning(pattern);
  }
  return std::nullopt;
}

const Entry* first_match(const std::string& pattern, const Manifest& content) {
  if (auto matcher = NamePatterns::parse({pattern}))
    for (const Entry& each : content.entries)
      if (matcher->match(each.path, each.kind == Entry::Kind::kEmptyFolder)) return &each;
  return nullptr;
}

Result<std::string> check_rsync_readings(const std::vector<std::string>& patterns,
                                         const std::string& name, const Manifest& content) {
  std::string warning;
  if (content.root != Manifest::Root::kFolder || is_gitignore(patterns)) return warning;
  const bool has_namesake = std::ranges::any_of(
      content.entries, [&](const Entry& each) { return each.path.starts_with(name + "/"); });
  for (const std::string& pattern : patterns) {
    P2P_ASSIGN(const auto readings, readings_of(pattern, name));
    for (const std::string& reading : readings) {
      const Entry* const entry = first_match(reading, content);
      if (entry == nullptr) continue;
      const std::string text =
          absl::StrCat("--exclude '", pattern, "' does not exclude ", entry->path,
                       " as it would in rsync; for that, write '", reading, "'");
      if (!name.empty() && !has_namesake &&
          pattern.substr(pattern.starts_with('/') ? 1 : 0).starts_with(name + "/"))
        return usage_error(text);
      if (warning.empty()) warning = text;
    }
  }
  return warning;
}

}  // namespace p2p::copy
