// What a configuration file says: TOML, and what the reader before it took for TOML.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace p2p::cli {

inline constexpr std::size_t kMaxConfigBytes = 1024 * 1024;

struct Setting {
  std::vector<std::string> path;    // "agent", "max-size": its sections, then its name
  std::vector<std::string> values;  // of a list; one of anything else
  std::size_t line = 0;             // the first is 1
  bool goes_on = false;  // the setting before it has the same name: together they are a list

  bool operator==(const Setting&) const = default;
};

struct ConfigText {
  std::vector<Setting> settings;  // as they stand in the file, also where a name is there twice
  // Where it is no TOML. Such a line means what it meant to the released reader.
  std::vector<std::size_t> odd_lines;
};

// kMalformed, with the line, where a line can be read in no way.
Result<ConfigText> parse_config(std::string_view text);

}  // namespace p2p::cli
