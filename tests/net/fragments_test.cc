#include "net/connection/fragments.h"

#include <algorithm>
#include <catch2/catch.hpp>

#include "base/random.h"

using namespace p2p;
using namespace p2p::net;

namespace {

Bytes encoded(std::uint64_t number, ByteView bytes) {
  Bytes fragment(kFragmentHeadBytes);
  put_fragment_head(fragment.data(), number, bytes.size());
  fragment.insert(fragment.end(), bytes.begin(), bytes.end());
  return fragment;
}

// Gives the reader up to `most` bytes of what it has space for. Returns how many.
Result<std::size_t> give(FragmentReader& reader, ByteView bytes, std::size_t most,
                         FragmentOrder& order) {
  const MutableBytes place = reader.place();
  const std::size_t count = std::min({place.size(), bytes.size(), most});
  std::copy_n(bytes.begin(), count, place.begin());
  P2P_ASSIGN(std::optional<Fragment> fragment, reader.on_read(count));
  if (fragment) P2P_TRY(order.add(*std::move(fragment)));
  return count;
}

}  // namespace

TEST_CASE("fragments over several connections come out in the order in which they were sent") {
  Random random(7);
  for (int run = 0; run < 200; ++run) {
    const std::size_t parallel_connections = 1 + random.below(8);
    std::vector<Bytes> wires(parallel_connections);
    std::vector<FragmentReader> readers(parallel_connections);
    Bytes sent, received;
    const std::size_t fragments = 1 + random.below(40);
    for (std::size_t number = 0; number < fragments; ++number) {
      Bytes bytes(1 + random.below(300));
      for (std::uint8_t& byte : bytes) byte = static_cast<std::uint8_t>(random.next());
      sent.insert(sent.end(), bytes.begin(), bytes.end());
      Bytes& wire = wires[random.below(parallel_connections)];
      const Bytes fragment = encoded(number, bytes);
      wire.insert(wire.end(), fragment.begin(), fragment.end());
    }
    FragmentOrder order;
    std::vector<std::size_t> given(parallel_connections);
    while (received.size() < sent.size()) {
      const std::size_t parallel = random.below(parallel_connections);
      const ByteView left = ByteView(wires[parallel]).subspan(given[parallel]);
      if (left.empty()) continue;
      const auto count = give(readers[parallel], left, 1 + random.below(200), order);
      REQUIRE(count.has_value());
      given[parallel] += *count;
      while (const auto fragment = order.take())
        received.insert(received.end(), fragment->begin(), fragment->end());
    }
    CHECK(received == sent);
    CHECK(order.empty());
    CHECK(order.bytes() == 0);
    for (const FragmentReader& reader : readers) CHECK_FALSE(reader.begun());
  }
}

TEST_CASE("a fragment that is empty or too long is refused before there is memory for it") {
  for (const std::uint32_t length : {0u, std::uint32_t{kMaxFragmentBytes} + 1, 0xffffffffu}) {
    Bytes head(kFragmentHeadBytes);
    put_u32(head.data() + 8, length);
    FragmentReader reader;
    FragmentOrder order;
    CHECK_FALSE(give(reader, head, head.size(), order).has_value());
  }
}

TEST_CASE("a fragment that came before is refused") {
  FragmentOrder order;
  CHECK(order.add({0, {1}}).has_value());
  CHECK(order.add({2, {1}}).has_value());
  CHECK_FALSE(order.add({2, {1}}).has_value());
  CHECK(order.take().has_value());
  CHECK_FALSE(order.add({0, {1}}).has_value());
  CHECK_FALSE(order.take().has_value());
  CHECK(order.next_number() == 1);
}
