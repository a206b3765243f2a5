// Arbitrary bytes as a compressed payload, with and without a prefix: refused, or decoded within
// their bounds. The same bytes as data: they come out as they went in.
#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "base/check.h"
#include "net/connection/compression.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  namespace net = p2p::net;
  const p2p::ByteView input(data, std::min<std::size_t>(size, net::kPartBytes));
  p2p::Bytes prefix(4096), out(net::kPartBytes);
  for (std::size_t i = 0; i < prefix.size(); ++i) prefix[i] = static_cast<std::uint8_t>(i * i >> 3);

  if (const auto bytes = net::decompress(input, out)) P2P_CHECK(*bytes <= out.size());
  if (const auto body = net::decompress_message(input, 4096)) P2P_CHECK(body->size() <= 4096);
  if (auto frame = net::PrefixedFrame::parse(input)) {
    P2P_CHECK(frame->plain_bytes <= net::kPartBytes && input.size() < frame->plain_bytes);
    frame->ranges = {{0, frame->plain_bytes}};
    (void)frame->decode(prefix, out);
  }

  const auto length = static_cast<std::uint32_t>(input.size());
  p2p::Bytes block(input.begin(), input.end());
  const auto parts = net::compress(block, net::Effort::kFast, {{prefix, 7, 0, length}});
  if (parts.empty() || !parts[0].has_prefix) return 0;
  auto frame = net::PrefixedFrame::parse(p2p::ByteView(block).first(parts[0].compressed_bytes));
  P2P_CHECK(frame.has_value());
  frame->ranges = {{0, length}};
  P2P_CHECK(frame->decode(prefix, out) && std::equal(input.begin(), input.end(), out.begin()));
  return 0;
}
