// The ends of a replica session, without I/O.
#pragma once

#include <functional>
#include <optional>
#include <vector>

#include "replica/messages.h"
#include "tracker/messages.h"

namespace p2p::replica {

// The side of replica sessions that connects. It has one session with each planner, and
// does no I/O.
//
// The order of calls for a session is on_connected(), any on_message() and poll(), on_closed(). Any
// call may give any session something to send.
class Client {
 public:
  virtual ~Client() = default;

  virtual void on_connected(SessionId session, Time now) = 0;
  virtual void on_message(SessionId session, const Message& message, Time now) = 0;
  virtual void on_closed(SessionId session, Time now) = 0;
  virtual std::optional<Message> poll(SessionId session) = 0;

  virtual Time next_timeout() const = 0;
  virtual void on_timeout(Time now) = 0;
};

inline constexpr unsigned kFramesInFlight = 8;

// One end of a replica session, without I/O. It carries messages in the frames of a
// connection to a tracker or member, each behind its length as a big-endian u16.
//
// Announces share that connection and its send queue, so only a few frames are in flight. Messages
// are pulled from their sender when there is space, and a slow reader queues nothing.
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
