// An ignore file is refused only for its size or encoding, and any name has a harmless pattern.
#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "base/check.h"
#include "content/name_pattern.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  const std::string word = p2p::exclude_argument(text.substr(text.rfind('/') + 1));
  P2P_CHECK(std::none_of(word.begin(), word.end(), [](unsigned char c) { return c < ' '; }));
  const auto patterns = p2p::parse_ignore_file(text);
  if (!patterns) return 0;
  auto excludes = p2p::parse_excludes(*patterns);
  P2P_CHECK(excludes || excludes.error().code == p2p::ErrorCode::kLimit);
  if (!excludes) return 0;
  for (const char* folder : {"a", "build", "a/b/node_modules"})
    if (excludes->match_itself(folder, true))
      P2P_CHECK(excludes->match(std::string(folder) + "/file.o", false));
  return 0;
}
