// The frames between `p2p cp` and `p2p cp-host`, on the stdin and stdout of a remote shell:
// a type, a stream as u64 and a length as u32, both big-endian, and the payload.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"

namespace p2p::copy {

// A change that the other side must understand needs a new version. That of p2p 0.9.0 is 6.
inline constexpr unsigned kProtocolVersion = 6;
// Above the patterns of one command.
inline constexpr std::size_t kMaxFramePayloadBytes = std::size_t{8} << 20;

struct Frame {
  enum class Type : std::uint8_t {
    kMessage,  // JSON; see copy/messages.h
    kPing,
    // A TCP connection from a host to the source; see copy/tunnel.h.
    kOpen,
    kData,
    kAck,  // a u32: so many bytes have been written to the socket
    kClose,
  };
  Type type = Type::kPing;
  std::uint64_t stream = 0;
  std::string payload = {};

  std::string encode() const;
  bool operator==(const Frame&) const = default;
};

class FrameReader {
 public:
  void add(std::string_view bytes) { unread_.append(bytes); }
  // Nothing until a whole frame has arrived. Errors: kMalformed.
  Result<std::optional<Frame>> next();

 private:
  std::string unread_;
  std::size_t start_ = 0;
};

}  // namespace p2p::copy
