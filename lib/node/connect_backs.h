// ConnectBacks: an owner's side of tracker::ConnectBack, by which a host learns whether others can
// connect to it.
//
// The owner dials only the address that the request came from, sends only a handshake, and does so
// once for each connection. So a request cannot be aimed at another host, and amplifies nothing.
#pragma once

#include <map>

#include "net/transport/transport.h"
#include "tracker/messages.h"

namespace p2p::node {

// Dials in progress. Further requests get a Refusal.
inline constexpr std::size_t kMaxConnectBacks = 64;

class ConnectBacks {
 public:
  explicit ConnectBacks(net::Transport& transport) : transport_(transport) {}

  void start(net::ConnectionId requester, const IpAddress& observed,
             const tracker::ConnectBack& request);
  // Reports the outcome of a dial to its requester. False if the connection is no such dial.
  bool end(net::ConnectionId dial, bool reached);

 private:
  struct Dial {
    net::ConnectionId requester;
    tracker::ConnectBackResult result;
  };

  net::Transport& transport_;
  std::map<net::ConnectionId, Dial> dials_;
};

}  // namespace p2p::node
