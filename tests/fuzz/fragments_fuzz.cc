// Arbitrary bytes as what a parallel connection brings: refused, or fragments that come out as they
// went in, once.
#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "base/check.h"
#include "net/connection/fragments.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  p2p::net::FragmentReader reader;
  p2p::net::FragmentOrder order;
  std::size_t taken = 0;
  for (std::size_t at = 0; at < size;) {
    // A head is kept small: what it announces is memory.
    if (!reader.number() && size - at >= p2p::net::kFragmentHeadBytes &&
        p2p::get_u32(data + at + 8) > size)
      return 0;
    const p2p::MutableBytes place = reader.place();
    const std::size_t count = std::min(place.size(), size - at);
    std::copy_n(data + at, count, place.begin());
    at += count;
    auto fragment = reader.on_read(count);
    if (!fragment) return 0;
    if (*fragment && !order.add(*std::move(*fragment))) return 0;
    while (const auto bytes = order.take()) taken += bytes->size();
    P2P_CHECK(taken + order.bytes() <= at);
  }
  return 0;
}
