#include "content/unmatched_patterns.h"

#include <algorithm>
#include <cstddef>

#include "absl/strings/str_cat.h"

namespace p2p {
namespace {

// Further unmatched patterns are only counted.
constexpr std::size_t kMaxListedPatterns = 10;

}  // namespace

UnmatchedPatterns::UnmatchedPatterns(const PartPatterns& patterns) {
  for (auto [texts, parsed] : {std::pair(&patterns.only, &only_), {&patterns.except, &except_}})
    for (const std::string& text : *texts)
      if (auto pattern = NamePattern::parse(text)) parsed->emplace_back(text, *std::move(pattern));
}

void UnmatchedPatterns::add(std::string_view path, bool is_folder) {
  const auto matches = [&](const Patterns::value_type& each) {
    if (each.second.matches(path, is_folder)) return true;
    // Folders that also contain the previous path have been tried.
    for (std::size_t slash = path.rfind('/');
         slash != path.npos && !previous_.starts_with(path.substr(0, slash + 1));
         slash = path.substr(0, slash).rfind('/'))
      if (each.second.matches(path.substr(0, slash), true)) return true;
    return false;
  };
  std::erase_if(only_, matches);
  std::erase_if(except_, matches);
  previous_ = path;
}

std::vector<std::string> UnmatchedPatterns::warnings(const std::string& name,
                                                     const char* except_flag) const {
  std::vector<std::string> texts;
  for (auto [flag, left] : {std::pair("--only", &only_), {except_flag, &except_}}) {
    if (left->empty()) continue;
    std::string text = absl::StrCat("nothing in ", name, " matches ", flag);
    for (std::size_t i = 0; i < std::min(left->size(), kMaxListedPatterns); ++i)
      absl::StrAppend(&text, i > 0 ? ", '" : " '", (*left)[i].first, "'");
    if (left->size() > kMaxListedPatterns)
      absl::StrAppend(&text, " and ", left->size() - kMaxListedPatterns, " more");
    texts.push_back(std::move(text));
  }
  return texts;
}

void UnmatchedPatterns::add(const Manifest& manifest) {
  for (const Entry& entry : manifest.entries)
    add(manifest.root == Manifest::Root::kFile ? manifest.name : entry.path,
        entry.kind == Entry::Kind::kEmptyFolder);
}

PartPatterns UnmatchedPatterns::left() const {
  PartPatterns patterns;
  for (const auto& [text, pattern] : only_) patterns.only.push_back(text);
  for (const auto& [text, pattern] : except_) patterns.except.push_back(text);
  return patterns;
}

}  // namespace p2p
