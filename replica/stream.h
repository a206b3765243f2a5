// Stream: one end of a replica session, without I/O. It carries messages in the frames of a
// connection to a tracker or member, each behind its length as a big-endian u16.
//
// Announces share that connection and its send queue, so only a few frames are in flight. Messages
// are pulled from their sender when there is room, and a slow reader queues nothing.
#pragma once

#include <functional>
#include <optional>
#include <vector>

#include "replica/messages.h"
#include "tracker/messages.h"

namespace p2p::replica {

inline constexpr unsigned kFramesInFlight = 8;

class Stream {
 public:
  explicit Stream(const SwarmId& id) : id_(id) {}

  const SwarmId& id() const { return id_; }
  // After an error the stream must be closed.
  Result<std::vector<Message>> read(const tracker::ReplicaFrame& frame);
  // Call it after read() and when `next` has more, until it returns nothing.
  std::optional<tracker::ReplicaFrame> poll_frame(
      const std::function<std::optional<Message>()>& next);
  bool awaits_ack() const { return in_flight_ > 0; }

 private:
  SwarmId id_;
  Bytes in_, out_;
  unsigned in_flight_ = 0, to_ack_ = 0;
};

}  // namespace p2p::replica
