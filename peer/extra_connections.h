// ExtraConnections: a swarm's further connections to peers that are its neighbours already.
// Sans-IO.
//
// Each is a whole connection, with its own keys and worker thread, and the Swarm treats it as one
// more neighbour. Only the side that dialled it requests chunks on it. It takes no neighbour's
// place.
//
// Order of calls: on_neighbour() for each first connection. update() as for ConnectionProbe; it
// returns the changes to make, and on_dialled() follows for each dial. on_closed() ends any of
// them.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "base/endpoint.h"
#include "peer/connection_probe.h"
#include "peer/swarm_types.h"

namespace p2p::peer {

// A peer that has refused or closed an extra connection is not dialled again for this long.
inline constexpr Duration kExtraRedialPause = std::chrono::seconds(10);

class ExtraConnections {
 public:
  struct Changes {
    std::vector<std::pair<ConnectionId, Endpoint>> dials;  // with the peer's first connection
    std::vector<ConnectionId> retired;                     // see Swarm::retire()
  };

  // `listens` is empty if the peer cannot take extra connections.
  void on_neighbour(ConnectionId first, const PeerId& peer, std::optional<Endpoint> listens);
  // The neighbour has sent chunk data.
  void on_data(ConnectionId connection);
  // The limit and the threads of `seen` are those for all peers together.
  Changes update(ConnectionProbe::Observation seen, Time now);
  void on_dialled(ConnectionId first, ConnectionId extra);
  // For both directions. False: close the connection.
  bool on_joined(ConnectionId extra, const PeerId& peer);
  // Returns the connections that end with it.
  std::vector<ConnectionId> on_closed(ConnectionId connection, Time now);

  bool contains(ConnectionId extra) const { return extras_.contains(extra); }
  ConnectionId first_of(ConnectionId connection) const;

 private:
  enum class State { kDialling, kOpen, kRetired, kAccepted };
  struct Peer {
    PeerId id;
    std::optional<Endpoint> listens;
    Time not_before = kNever;  // until it has sent data
  };
  struct Extra {
    ConnectionId first;
    State state;
  };

  ConnectionProbe probe_;
  std::map<ConnectionId, Peer> peers_;
  std::map<ConnectionId, Extra> extras_;
};

}  // namespace p2p::peer
