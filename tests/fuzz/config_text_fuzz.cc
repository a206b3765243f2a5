// Whatever a configuration says, it is read or refused, and each setting has a name and a line.
#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "base/bytes.h"
#include "base/check.h"
#include "tools/p2p/parser/config_text.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text = p2p::text_of(p2p::ByteView(data, size));
  const auto config = p2p::cli::parse_config(text);
  if (!config) return 0;
  const auto ends =
      std::count_if(text.begin(), text.end(), [](char c) { return c == '\n' || c == '\r'; });
  const auto lines = static_cast<std::size_t>(ends) + 1;
  for (const p2p::cli::Setting& setting : config->settings)
    P2P_CHECK(!setting.path.empty() && setting.line >= 1 && setting.line <= lines);
  return 0;
}
