// PathSearch: finds out whether the neighbours' other addresses lie in a faster network. Sans-IO.
//
// A long download tries each such network with an extra connection to one neighbour, and compares
// that with the neighbour's first connection. If it is twice as fast, every neighbour that delivers
// gets one. Otherwise it is retired, and the network is tried again ever less often. The first
// connections stay, so no chunk is lost.
#pragma once

#include <map>
#include <vector>

#include "peer/connection_table.h"
#include "peer/extra_connections.h"
#include "peer/swarm.h"

namespace p2p::peer {

inline constexpr std::size_t kMaxSearchedNetworks = 8;

class PathSearch {
 public:
  explicit PathSearch(const ConnectionTable& connections) : connections_(connections) {}

  // A chunk has arrived on `sender`, which is `first` or one of its extra connections.
  ExtraConnections::Changes on_chunk(const PeerConnection& first, ConnectionId sender,
                                     const Swarm& swarm, Time now);
  void on_dialled(ConnectionId first, const Endpoint& endpoint, ConnectionId extra);
  void on_closed(ConnectionId connection, Time now);

  // The neighbour must listen.
  Endpoint best_address(const PeerConnection& neighbour) const;

 private:
  struct Network {
    bool is_faster = false;
    unsigned trials = 0;
    Time next_trial = Time::min();  // kNever during one
  };
  struct Path {
    ConnectionId first;
    Endpoint endpoint;
    Network* network;
    ConnectionId extra = 0;  // 0: closed
    bool is_on_trial = false;
    Time since{};  // its dial, and later its end
    std::uint64_t chunks = 0, all_chunks_before = 0;
  };

  bool is_long(const Swarm& swarm, Time now) const;
  // Returns whether the path is to be retired.
  bool judge(Path& path, const Swarm& swarm, Time now);
  static void end_trial(Path& path, bool is_faster, Time now);
  // Returns whether to dial.
  bool open(const PeerConnection& first, const Endpoint& endpoint, Time now);

  const ConnectionTable& connections_;
  std::map<Bytes, Network> networks_;  // by prefix
  std::vector<Path> paths_;
  std::uint64_t chunks_ = 0;
  Time first_chunk_at_ = kNever;
};

}  // namespace p2p::peer
