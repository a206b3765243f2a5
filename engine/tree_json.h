// TreeOptions as keys of a JSON object: an agent's seed request, and its record of a seeded path.
#pragma once

#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "content/tree_options.h"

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

}  // namespace p2p::engine
