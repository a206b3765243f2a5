// The value of --min-free.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "engine/cache/limits.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const auto reserve = p2p::engine::DiskReserve::parse(std::string(data, data + size));
  if (!reserve) return 0;
  P2P_CHECK(reserve->percent >= 0 && reserve->percent < 100);
  P2P_CHECK(reserve->bytes_on(1000) <= reserve->bytes_on(std::uint64_t{1} << 62));
  return 0;
}
