// PeerHandler: gets the peers and the connections of a hosted swarm.
#pragma once

#include <vector>

#include "net/transport/transport.h"
#include "peer/messages.h"
#include "tracker/messages.h"

namespace p2p::node {

class PeerHandler {
 public:
  virtual ~PeerHandler() = default;

  // Peers that a tracker or member has listed.
  virtual void add_found(const std::vector<tracker::PeerRecord>& found) = 0;
  // Follows each response or failure of a tracker or member.
  virtual void on_announced() {}

  // Events of its own dials, and of connections whose Join names the swarm.
  virtual bool owns(net::ConnectionId id) const = 0;
  virtual void on_opened(net::ConnectionId id, const net::Opened& opened) = 0;
  virtual void on_message(net::ConnectionId id, const net::Opened& from,
                          const peer::Message& message) = 0;
  virtual void on_closed(net::ConnectionId id, const Error& why) = 0;

  // Ends all its connections.
  virtual void stop() = 0;
};

}  // namespace p2p::node
