// Times of day for people, in the local time zone.
#pragma once

#include <cstdint>
#include <string>

#include "absl/time/time.h"

namespace p2p {

// "2025-01-31 14:05:09". Versions that share a name may be only seconds apart.
inline std::string local_time_text(std::int64_t unix_time) {
  return absl::FormatTime("%Y-%m-%d %H:%M:%S", absl::FromUnixSeconds(unix_time),
                          absl::LocalTimeZone());
}

}  // namespace p2p
