// ExtraConnections: a swarm's further connections to peers that are its neighbours already.
// Sans-IO.
//
// Each is a whole connection, with its own keys and worker thread, and the Swarm treats it as one
// more neighbour. Only the side that dialled it requests chunks on it. It takes no neighbour's
// place. ConnectionProbe sets their number, and PathSearch adds those to other addresses.
//
// Order of calls: on_neighbour() for each first connection. update() as for ConnectionProbe; it
// returns the changes to make, and on_dialled() follows for each dial. on_closed() ends any of
// them.
#pragma once

#include <map>
#include <vector>

#include "peer/connection_probe.h"
#include "peer/swarm_types.h"

namespace p2p::peer {

// A peer that has refused or closed an extra connection is not dialled again for this long.
inline constexpr Duration kExtraRedialPause = std::chrono::seconds(10);

// Only a peer that has sent data this recently is dialled.
inline constexpr Duration kExtraActivity = std::chrono::seconds(1);

class ExtraConnections {
 public:
  struct Changes {
    struct Dial {
      ConnectionId first;
      std::optional<Endpoint> path = {};  // set by PathSearch
    };
    std::vector<Dial> dials;
    std::vector<ConnectionId> retired;  // see Swarm::retire()
  };

  // A peer that does not listen cannot take extra connections.
  void on_neighbour(ConnectionId first, const PeerId& peer, bool listens);
  // The neighbour has sent chunk data.
  void on_data(ConnectionId connection, Time now);
  // The limit and the threads of `seen` are those for all peers together.
  Changes update(ConnectionProbe::Observation seen, Time now);
  void on_dialled(ConnectionId first, ConnectionId extra, bool is_path);
  // For both directions. False: close the connection.
  bool on_joined(ConnectionId extra, const PeerId& peer);
  // Returns the connections that end with it.
  std::vector<ConnectionId> on_closed(ConnectionId connection, Time now);

  bool contains(ConnectionId extra) const { return extras_.contains(extra); }
  ConnectionId first_of(ConnectionId connection) const;

 private:
  enum class State { kDialling, kOpen, kRetired, kPath, kAccepted };
  struct Peer {
    PeerId id;
    bool listens;
    Time not_before = Time::min(), last_data = Time::min();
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
