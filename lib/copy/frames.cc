#include "copy/frames.h"

#include <utility>

#include "base/bytes.h"

namespace p2p::copy {
namespace {

constexpr std::size_t kStreamAt = 1, kLengthAt = 9, kHeadBytes = 13;

}  // namespace

std::string Frame::encode() const {
  std::uint8_t head[kHeadBytes] = {static_cast<std::uint8_t>(type)};
  put_u64(head + kStreamAt, stream);
  put_u32(head + kLengthAt, static_cast<std::uint32_t>(payload.size()));
  return std::string(text_of(head)) + payload;
}

Result<std::optional<Frame>> FrameReader::next() {
  if (const ByteView rest = bytes_of(unread_).subspan(start_); rest.size() >= kHeadBytes) {
    const std::size_t length = get_u32(rest.data() + kLengthAt);
    if (rest[0] > static_cast<std::uint8_t>(Frame::Type::kClose) || length > kMaxFramePayloadBytes)
      return malformed_error(
          "the remote shell has changed or added to p2p's output; it must pass stdin and "
          "stdout on as they are, without a terminal");
    if (rest.size() >= kHeadBytes + length) {
      start_ += kHeadBytes + length;
      return std::optional(Frame{Frame::Type{rest[0]}, get_u64(rest.data() + kStreamAt),
                                 std::string(text_of(rest.subspan(kHeadBytes, length)))});
    }
  }
  unread_.erase(0, std::exchange(start_, 0));
  return std::optional<Frame>();
}

}  // namespace p2p::copy
