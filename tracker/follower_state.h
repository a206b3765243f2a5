// The state that a follower of a name reports for a release. The numbers are sent on the wire.
#pragma once

#include <cstdint>

#include "base/time.h"

namespace p2p {

// A report is a lease: it expires with its connection, or if it is not renewed for this long.
inline constexpr Duration kHostSilence = std::chrono::seconds(45);

enum class FollowerState : std::uint8_t { kFetching = 0, kCurrent = 1, kFailed = 2, kWaiting = 3 };

// Used in messages and JSON. Null for a state that only a later version knows.
inline const char* text_of(FollowerState state) {
  switch (state) {
    case FollowerState::kFetching:
      return "fetching";
    case FollowerState::kCurrent:
      return "current";
    case FollowerState::kFailed:
      return "failed";
    case FollowerState::kWaiting:
      return "waiting";
  }
  return nullptr;
}

}  // namespace p2p
