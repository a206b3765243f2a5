// What a message frame carries: one byte that names the family, then the family's msgpack.
#pragma once

#include <optional>
#include <variant>

#include "base/bytes.h"
#include "base/result.h"
#include "peer/messages.h"
#include "tracker/messages.h"

namespace p2p::net {

enum class Family : std::uint8_t { kAnnounce = 1, kSwarm = 2, kParallelConnections = 3 };
// In place of a family: the rest is a zstd frame of a whole body.
inline constexpr std::uint8_t kCompressedMessage = 4;

// Control messages for the strands of a connection (net/connection/parallel_connections.h).
// A message's number is its place in ParallelMessage, from 1.

// "Dial so many more", from the side that was dialled itself.
struct MoreConnections {
  static constexpr std::uint8_t kMost = 16;
  std::uint8_t count = 1;
  bool operator==(const MoreConnections&) const = default;
};
// The last that its sender says on the first TCP connection: the rest comes in parcels.
struct InFragments {
  bool operator==(const InFragments&) const = default;
};
// While `is_set`, the sender reads more slowly than the network delivers; see ReceiverLoad.
struct Overloaded {
  bool is_set = false;
  bool operator==(const Overloaded&) const = default;
};
using ParallelMessage = std::variant<MoreConnections, InFragments, Overloaded>;

using WireMessage = std::variant<tracker::Message, peer::Message, ParallelMessage>;

Family family_of(const WireMessage& message);
// `head` is what the bytes are to stand behind.
Bytes encode_wire(const WireMessage& message, Bytes head = {});
// An error too where only a later version knows the message.
Result<WireMessage> decode_wire(ByteView body);

// What one connection brings. A message whose number only a later version knows is passed over, as
// if it had not come; of those that come one after another, with no other message between them,
// only so many.
class MessageReader {
 public:
  static constexpr std::uint32_t kMaxPassedOver = 1000;

  // Nothing: it is passed over.
  Result<std::optional<WireMessage>> read(ByteView body);

 private:
  std::uint32_t passed_over_ = 0;
};

}  // namespace p2p::net
