#include "copy/several_sources.h"

#include <fnmatch.h>

#include <algorithm>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"

namespace p2p::copy {

std::string typed_name(const std::filesystem::path& source) {
  const std::filesystem::path name =
      (source.has_filename() ? source : source.parent_path()).filename();
  return name == "." || name == ".." ? "" : name;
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

}  // namespace p2p::copy
