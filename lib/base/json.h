// JSON to and from text. nlohmann's parser and printer are slow to compile, so call them through
// these functions.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <string_view>

namespace p2p {

// Whether the nesting exceeds kMaxNesting. Check this before parsing: copying and printing a parsed
// value recurse, so a short text can overflow the stack.
bool is_nested_too_deeply(std::string_view text);

// For JSON from outside. Neither an object nor an array if the text is invalid.
nlohmann::json parse_untrusted_json(std::string_view text);
// Does not limit the nesting. Throws nlohmann::json::exception.
nlohmann::json parse_trusted_json(std::string_view text);

// Null if `json` is not an object, or lacks the key.
const nlohmann::json& json_member(const nlohmann::json& json, std::string_view key);
// Empty if the member is not a string.
std::string json_text(const nlohmann::json& json, std::string_view key);

// On one line. Names may hold any bytes, so invalid UTF-8 is replaced.
std::string json_line(const nlohmann::json& json);
// One string, for JSON that is concatenated. It is valid_utf8(), and DEL is escaped too.
std::string json_quoted(std::string_view text);

// JSON whose strings may hold any bytes, as paths do. For the agent's socket and its records.
//
// A byte that is not part of valid UTF-8 is written as the private-use character U+10FE00 plus its
// value, and so is each byte of a character that is in that range itself. So valid text stays as it
// is, and an earlier version sees a wrong character where it saw U+FFFD before.
//
// On one line, unless `indent` is given.
std::string dump_exact(const nlohmann::json& json, int indent = -1);
// Throws nlohmann::json::exception.
nlohmann::json parse_exact(std::string_view text);

}  // namespace p2p
