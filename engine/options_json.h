// The options of a request as keys of a JSON object, on the agent's socket and in its records.
#pragma once

#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "content/excludes.h"
#include "net/bandwidth.h"

namespace p2p::engine {

// Adds no key for a default, so that older agents understand the object. Patterns are C-escaped,
// since they need not be UTF-8.
inline void put_tree_options(nlohmann::json& json, const TreeOptions& tree) {
  for (const std::string& pattern : tree.excludes)
    json["exclude"].push_back(absl::CEscape(pattern));
  if (tree.dereference) json["dereference"] = true;
  if (tree.archive) json["archive"] = true;
}

// Throws nlohmann::json::exception.
inline TreeOptions tree_options_of(const nlohmann::json& json) {
  TreeOptions tree{{}, json.value("dereference", false), json.value("archive", false)};
  for (const std::string& escaped : json.value("exclude", std::vector<std::string>()))
    if (!absl::CUnescape(escaped, &tree.excludes.emplace_back()))
      throw nlohmann::json::other_error::create(501, "invalid escape in a pattern", nullptr);
  return tree;
}

template <typename Address>
nlohmann::json texts_of(const std::vector<Address>& addresses) {
  nlohmann::json list = nlohmann::json::array();
  for (const Address& address : addresses) list.push_back(address.to_string());
  return list;
}

// The key "limits" of a request or a record. limits_of() raises rates to kLeastBytesPerSecond, and
// may throw JSON exceptions.
inline void put_limits(nlohmann::json& json, const net::BandwidthLimits& limits) {
  if (limits == net::BandwidthLimits()) return;
  json["limits"] = {{"up", limits.up},
                    {"down", limits.down},
                    {"peer_up", limits.peer_up},
                    {"peer_down", limits.peer_down},
                    {"origin_connections", limits.origin_connections}};
}

inline net::BandwidthLimits limits_of(const nlohmann::json& json) {
  const nlohmann::json limits = json.value("limits", nlohmann::json::object());
  const auto get = [&](const char* key, std::uint64_t least = net::kLeastBytesPerSecond) {
    const auto value = limits.value(key, std::uint64_t{0});
    return value == 0 ? value : std::max(value, least);
  };
  return {get("up"), get("down"), get("peer_up"), get("peer_down"), get("origin_connections", 1)};
}

}  // namespace p2p::engine
