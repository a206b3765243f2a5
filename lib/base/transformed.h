// Builds a vector from the items of another container.
#pragma once

#include <functional>
#include <type_traits>
#include <vector>

namespace p2p {

// The results of `function`, which may be a pointer to a member, for all items in their order.
auto transformed(const auto& items, auto function) {
  std::vector<std::decay_t<decltype(std::invoke(function, *items.begin()))>> results;
  results.reserve(items.size());
  for (const auto& item : items) results.push_back(std::invoke(function, item));
  return results;
}

}  // namespace p2p
