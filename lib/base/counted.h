#pragma once

#include <string>

namespace p2p {

// "1 peer", "3 peers". `many` is for other plurals: "1 entry", "2 entries".
inline std::string counted(std::size_t count, const std::string& one,
                           const std::string& many = {}) {
  return std::to_string(count) + " " + (count == 1 ? one : many.empty() ? one + "s" : many);
}

}  // namespace p2p
