#include "engine/unmatched_patterns.h"

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "absl/strings/str_cat.h"
#include "content/name_pattern.h"
#include "net/log.h"

namespace p2p::engine {
namespace {

// Further unmatched patterns are only counted.
constexpr std::size_t kMaxListedPatterns = 10;

bool matches_any_entry(const NamePattern& pattern, const Manifest& manifest) {
  if (manifest.root == Manifest::Root::kFile) return pattern.matches(manifest.name, false);
  std::string_view previous;
  for (const p2p::Entry& entry : manifest.entries) {
    const std::string_view path = entry.path;
    if (pattern.matches(path, entry.kind == p2p::Entry::Kind::kEmptyFolder)) return true;
    // Folders that also contain the previous entry have been tried.
    for (std::size_t slash = path.rfind('/');
         slash != path.npos && !previous.starts_with(path.substr(0, slash + 1));
         slash = path.substr(0, slash).rfind('/'))
      if (pattern.matches(path.substr(0, slash), true)) return true;
    previous = path;
  }
  return false;
}

void warn_of_unmatched(const Manifest& manifest, const char* flag,
                       const std::vector<std::string>& texts) {
  std::string listed;
  std::size_t count = 0;
  for (const std::string& text : texts) {
    const auto pattern = NamePattern::parse(text);
    if (pattern && !matches_any_entry(*pattern, manifest) && ++count <= kMaxListedPatterns)
      absl::StrAppend(&listed, count > 1 ? ", '" : "'", text, "'");
  }
  if (count == 0) return;
  if (count > kMaxListedPatterns)
    absl::StrAppend(&listed, " and ", count - kMaxListedPatterns, " more");
  net::log_warn(absl::StrCat("nothing in ", manifest.name, " matches ", flag, " ", listed,
                             "; `p2p inspect LINK --files` lists its files"));
}

}  // namespace

void warn_of_unmatched_patterns(const Manifest& manifest, const PartPatterns& patterns) {
  warn_of_unmatched(manifest, "--only", patterns.only);
  warn_of_unmatched(manifest, "--except", patterns.except);
}

}  // namespace p2p::engine
