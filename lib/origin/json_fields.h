// Reads JSON from outside without exceptions.
#pragma once

#include <nlohmann/json.hpp>
#include <string>

#include "base/json_depth.h"

namespace p2p::origin {

// Neither an object nor an array if the text is invalid.
inline nlohmann::json parse_untrusted_json(std::string_view text) {
  if (is_nested_too_deeply(text)) return nullptr;
  return nlohmann::json::parse(text, nullptr, false);
}

// Null if `json` is not an object, or lacks the key.
inline const nlohmann::json& json_member(const nlohmann::json& json, const char* key) {
  static const nlohmann::json kMissing;
  const auto found = json.find(key);
  return found == json.end() ? kMissing : *found;
}

// Empty if the member is not a string.
inline std::string json_text(const nlohmann::json& json, const char* key) {
  const nlohmann::json& member = json_member(json, key);
  return member.is_string() ? member.get<std::string>() : std::string();
}

}  // namespace p2p::origin
