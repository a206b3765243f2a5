// Client: the side of replica sessions that connects. It has one session with each planner, and
// does no I/O.
//
// The order of calls for a session is on_connected(), any on_message() and poll(), on_closed(). Any
// call may give any session something to send.
#pragma once

#include <optional>

#include "replica/messages.h"

namespace p2p::replica {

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

}  // namespace p2p::replica
