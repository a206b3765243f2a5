// ConnectionTable: the connections of a session, from their dial to their end.
#pragma once

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/endpoint.h"
#include "peer/swarm_types.h"

namespace p2p::peer {

// Where a peer is: in this host's zone, in another zone, or behind this host's NAT.
enum class Scope : std::uint8_t { kNear, kFar, kLocal };

// A connection that has lasted this long may be replaced, and proves that its address works.
inline constexpr Duration kSettled = std::chrono::seconds(10);

// The result of a handshake.
struct Remote {
  PeerId peer;
  IpAddress address;
  SwarmId swarm;  // the content's id under the secret of this connection
};

struct PeerConnection {
  // kOpen lasts until the peer's Join is accepted. kExtra: see ExtraConnections.
  enum class Stage : std::uint8_t { kDialling, kOpen, kNeighbour, kExtra };

  bool has_joined() const { return stage >= Stage::kNeighbour; }
  bool is_settled(Time now) const { return now - since >= kSettled; }

  ConnectionId id = 0;
  Stage stage = Stage::kOpen;
  Scope scope = Scope::kNear;
  bool is_outbound = false;
  bool is_fast = false;              // see Peers::are_fast
  bool has_sent = false;             // chunk data, as a source
  std::uint64_t received_bytes = 0;  // of chunks, including those on its extra connections
  Remote remote = {};
  std::optional<Endpoint> dialled = {};  // not set for an extra connection
  std::optional<Endpoint> listens = {};
  std::vector<Endpoint> other_addresses = {};  // by its Join
  std::string zone = {};
  Time since = {};          // its dial, and later its Join
  Duration dial_time = {};  // up to its Join
  Time send_peers_at = Time::min(), heed_peers_at = Time::min();
  // Its Chunks, until this host has the manifest and can understand them.
  std::optional<Chunks> early_chunks = {};
};

class ConnectionTable {
 public:
  // The reference is valid until remove().
  PeerConnection& add(PeerConnection connection) {
    ids_.push_back(connection.id);
    return *all_.emplace_back(std::make_unique<PeerConnection>(std::move(connection)));
  }
  void admit(PeerConnection& connection) {
    connection.stage = PeerConnection::Stage::kNeighbour;
    neighbours_.push_back(&connection);
  }
  std::unique_ptr<PeerConnection> remove(ConnectionId id) {
    const auto place = std::ranges::find(ids_, id) - ids_.begin();
    std::unique_ptr<PeerConnection> removed = std::move(*(all_.begin() + place));
    all_.erase(all_.begin() + place);
    ids_.erase(ids_.begin() + place);
    std::erase(neighbours_, removed.get());
    return removed;
  }

  // These two return null if there is none.
  PeerConnection* find(ConnectionId id) const {
    const auto found = std::ranges::find(ids_, id);
    return found == ids_.end() ? nullptr : (all_.begin() + (found - ids_.begin()))->get();
  }
  const PeerConnection* neighbour(const PeerId& peer) const {
    for (const PeerConnection* each : neighbours_)
      if (each->remote.peer == peer) return each;
    return nullptr;
  }

  // In the order of add().
  const std::vector<ConnectionId>& ids() const { return ids_; }
  // In the order of admit().
  const std::vector<PeerConnection*>& neighbours() const { return neighbours_; }
  std::size_t neighbours_in(Scope scope) const {
    return static_cast<std::size_t>(std::ranges::count(neighbours_, scope, &PeerConnection::scope));
  }
  std::size_t dialled_neighbours() const {
    return static_cast<std::size_t>(
        std::ranges::count(neighbours_, true, &PeerConnection::is_outbound));
  }

 private:
  std::vector<ConnectionId> ids_;  // parallel to all_, so that a search reads few cache lines
  std::vector<std::unique_ptr<PeerConnection>> all_;
  std::vector<PeerConnection*> neighbours_;
};

}  // namespace p2p::peer
