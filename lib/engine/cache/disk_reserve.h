// DiskReserve: the space that a cache tries to keep free on its disk (--min-free).
#pragma once

#include <cstdint>
#include <string>

#include "base/result.h"

namespace p2p::engine {

// By default a kubelet evicts pods when less than 15 % of the image file system is free.
inline constexpr const char* kDefaultMinFree = "20%";

struct DiskReserve {
  std::uint64_t bytes = 0;
  double percent = 0;
  bool is_default = false;             // not set by the user
  std::uint64_t ceiling = UINT64_MAX;  // see Evictor::start()

  // "20%", "50GiB" or "0". Errors: kUsage.
  static Result<DiskReserve> parse(const std::string& text);
  // At most `disk_bytes`.
  std::uint64_t bytes_on(std::uint64_t disk_bytes) const;
};

}  // namespace p2p::engine
