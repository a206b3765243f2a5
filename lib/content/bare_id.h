// An id that a user has copied from a table, and passed where a link is needed.
#pragma once

#include <string_view>

namespace p2p {

// A shorter run of hexadecimal digits may well be a name.
inline bool looks_like_id(std::string_view text) {
  constexpr std::size_t kFewestDigits = 8, kMostDigits = 64;
  return text.size() >= kFewestDigits && text.size() <= kMostDigits &&
         text.find_first_not_of("0123456789abcdef") == text.npos;
}

inline constexpr const char* kHowToGetLink =
    "To get the link, run `p2p link NAME` on a host that has the content; `p2p replicas` shows "
    "names and hosts. For an id from `p2p releases`, fetch the name's link with --release N";

}  // namespace p2p
