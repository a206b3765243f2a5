// JSON whose strings may hold any bytes, as paths do. For the agent's socket and its records.
//
// A byte that is not part of valid UTF-8 is written as the private-use character U+10FE00 plus its
// value, and so is each byte of a character that is in that range itself. So valid text stays as it
// is, and an earlier version sees a wrong character where it saw U+FFFD before.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <string_view>

namespace p2p {

// On one line, unless `indent` is given.
std::string dump_exact(const nlohmann::json& json, int indent = -1);
// Throws nlohmann::json::exception.
nlohmann::json parse_exact(std::string_view text);

}  // namespace p2p
