// OriginLeases: lets neighbours help the peer that reads a large blob from its origin, since object
// stores limit the rate of each client. Sans-IO.
//
// The reader goes on from the front, and leases ranges from the back, each an eighth of what is
// left. When it reaches them it revokes all leases, and reads the chunks that are still nowhere. So
// the origin sends one copy, and a slow or dead helper needs no timeout.
//
// Order of calls: after each input, poll_message() until it is empty.
#pragma once

#include <deque>
#include <functional>
#include <optional>
#include <set>

#include "peer/swarm_types.h"

namespace p2p::peer {

inline constexpr std::uint64_t kMinLeasedBlobBytes = std::uint64_t{1024} * 1024 * 1024;
inline constexpr std::size_t kMaxOriginHelpers = 3;

class OriginLeases {
 public:
  // As Swarm::next_nowhere(), but the number of chunks if there is none.
  using NextUnread = std::function<ChunkIndex(ChunkIndex from)>;

  OriginLeases(Layout layout, NextUnread next_unread);

  // It is this peer's turn; see OriginTurn.
  void set_reading(bool is_reading);
  // This peer can read ranges from the origin.
  void set_helping(bool is_helping);
  // The neighbour has said that it is a source.
  void on_source(ConnectionId connection);
  void on_request(ConnectionId connection);
  void on_lease(ConnectionId connection, const Lease& lease);
  void on_disconnected(ConnectionId connection);
  // Call it several times a second.
  void update();

  // The chunks that this peer is to read.
  Lease share() const { return is_reading_ ? Lease{0, leased_from_} : own_; }
  std::optional<SendMessage> poll_message();

 private:
  void revoke();

  const Layout layout_;
  const NextUnread next_unread_;
  bool is_reading_ = false, is_helping_ = false;
  ChunkIndex leased_from_;
  std::set<ConnectionId> helpers_;
  Lease own_;
  ConnectionId lessor_ = 0;
  std::deque<SendMessage> messages_;
};

}  // namespace p2p::peer
