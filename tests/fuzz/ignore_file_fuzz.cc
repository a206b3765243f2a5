// Exclude files and .gitignore files give only valid patterns, and any name has a harmless pattern.
#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "base/check.h"
#include "content/exclude_check.h"
#include "content/exclude_list.h"

namespace {

void check_patterns(const std::vector<std::string>& patterns) {
  auto excludes = p2p::parse_excludes(patterns);
  P2P_CHECK(excludes || excludes.error().code == p2p::ErrorCode::kLimit);
  if (!excludes) return;

  auto doubts = p2p::doubts_about(patterns, {"a"});
  P2P_CHECK(doubts || doubts.error().code == p2p::ErrorCode::kLimit);
  p2p::ExcludeCheck check(std::move(doubts).value_or({}));
  bool is_doubted = false;
  for (const char* folder : {"a", "build", "a/b/node_modules"}) {
    if (excludes->match_itself(folder, true))
      P2P_CHECK(excludes->match(std::string(folder) + "/file.o", false));
    is_doubted |= check.add(folder, true, true);
  }
  const auto verdict = check.verdict("");
  P2P_CHECK(is_doubted == (!verdict || !verdict->empty()));
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  const std::string word = p2p::exclude_argument(text.substr(text.rfind('/') + 1));
  P2P_CHECK(std::none_of(word.begin(), word.end(), [](unsigned char c) { return c < ' '; }));

  if (const auto patterns = p2p::parse_exclude_file(text)) check_patterns(*patterns);
  check_patterns(p2p::parse_gitignore(text, ""));

  const std::vector<std::string> nested = p2p::parse_gitignore(text, "a/[b]");
  check_patterns(nested);
  auto excludes = p2p::NamePatterns::parse(nested);
  P2P_CHECK(!excludes->match("a/[b]", true) && !excludes->match("a/b/file.o", false));
  return 0;
}
