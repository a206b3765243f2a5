// OwnerConnections: a node's connections to owners. There is one for each address and secret: all
// contents that are announced there share it, each with a place on it.
//
// Order of calls for a place: join(); from each on_open to the next on_lost or give_up() it may
// send() and hears on_message; leave() ends it. A connection that breaks, or cannot be made, is
// made again for as long as somebody has a place there: the place hears on_lost, and on_open when
// the owner is back.
//
// Places are opened in turn, the oldest first: an owner is told of the next content when it has
// answered for one before. A content that it refuses uses up much of its timeout with the whole
// connection (kAnnounceGap in tracker/owner.h), so we count as it does: many refusals slow down
// what is still to be announced, and end nothing. So neither its rates nor the queues of either
// side are ever passed, however many contents a node has.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "base/backoff.h"
#include "base/random.h"
#include "net/lifetime.h"
#include "net/loop.h"
#include "net/service_health.h"
#include "net/transport/transport.h"
#include "tracker/announcer.h"
#include "tracker/messages.h"

namespace p2p::node {

// Where an owner is, and with which secret it is met.
struct OwnerAddress {
  HostPort where;
  Secret psk;
  bool is_tracker = false;
};

// If a tracker refused the handshake, names the tracker and says how to fix the cluster key. Other
// errors are returned unchanged.
Error explain_refusal(const OwnerAddress& owner, Error why);

// Looked up to see whether a tracker works, and never announced.
inline constexpr SwarmId kProbeSwarm{{1}};

// Of a process that only speaks with owners.
net::TransportConfig short_messages();

// Contents that an owner is told of before it has answered for the first of them. Its answers, each
// with as many peers as a Handout may hold, fit into what may wait for us at its side
// (ConnectionBudget::send_queue_bytes).
inline constexpr std::size_t kOpeningPlaces = 32;
// And so many where it has accepted none yet: it may refuse them all.
inline constexpr std::size_t kFirstPlaces = 8;

using PlaceId = std::uint64_t;

// Never called from within a call of join(), send(), leave() or give_up().
struct PlaceHandlers {
  std::function<void()> on_open;  // announce now
  std::function<void(const tracker::Message&)> on_message;
  std::function<void(const Error& why)> on_lost;
};

class OwnerConnections {
 public:
  // At most `max_connections` at a time, so that peers find space beside them. Where that is not
  // enough the owners of the most contents are connected; the places at others hear on_lost.
  OwnerConnections(net::Loop& loop, net::Transport& transport, Random random,
                   std::size_t max_connections);

  // May an owner at this address name a peer at that one? Loopback and link-local addresses are
  // places on this host, or beside it: an owner elsewhere must not send us there.
  static bool may_name(const IpAddress& owner, const IpAddress& peer);

  PlaceId join(const OwnerAddress& owner, const SwarmId& swarm, PlaceHandlers handlers);
  bool is_open(PlaceId place) const;
  // The place wants its owner now. One that has given up hears on_open in its turn; where the owner
  // has failed and is waited for, the place hears on_lost.
  void remind(PlaceId place);
  // Nothing where the place is not open.
  void send(PlaceId place, tracker::Message message);
  // What was sent goes out first.
  void leave(PlaceId place);
  // The owner has not answered for this content in time: the place is open no more, until remind().
  // Where the owner has answered for no other either, the connection is dead, and all places on it
  // are lost.
  void give_up(PlaceId place);
  // This host has other addresses: who could not be reached is tried again at once; where an old
  // one is gone, so are the connections that began there, though the system does not say so.
  void on_moved(bool any_gone);

  // The state of each tracker in use. A tracker is up if it accepted the last request on any of its
  // connections. The loss of a working connection is no outage until the next attempt has failed
  // too.
  net::ServiceChecks tracker_checks() const;

  // The connections that are open or wanted.
  std::size_t size() const { return owners_.size(); }
  // Is this one of ours? Then its events go here.
  bool owns(net::ConnectionId id) const { return by_connection_.contains(id); }
  void on_opened(net::ConnectionId id, const net::Opened& opened);
  void on_message(net::ConnectionId id, const tracker::Message& message);
  void on_closed(net::ConnectionId id, const Error& why);

 private:
  using OwnerId = std::uint64_t;
  struct Place {
    OwnerId owner = 0;
    SwarmId swarm;
    PlaceHandlers handlers;
    bool open = false;
    bool answered = false;  // since it was opened, or had another turn
    bool accepted = false;  // by the last answer
    // Was refused, and waits for its turn to be announced again.
    std::optional<tracker::Message> again = {};
  };
  struct Owner {
    OwnerAddress address;
    IpAddress at;      // that of the connection
    std::string name;  // of the address, one spelling for each
    absl::flat_hash_map<SwarmId, PlaceId> places;
    net::ConnectionId connection = 0;  // 0: none, it is to be dialled at retry_at
    bool open = false;
    std::optional<Endpoint> local;     // Announce::local for this owner
    std::optional<Endpoint> fallback;  // is dialled at once if `connection` does not open
    std::size_t attempts = 0;          // turns through the addresses of a name
    std::deque<PlaceId> waiting;       // for their turn, while it is open
    std::size_t opening = 0;           // places that are open and have no answer yet
    std::size_t accepted = 0;          // places
    Time announced_until{};            // as the owner counts what we have sent
    Time next_turn_at = kNever;        // where that is why places wait
    Time heard_at = Time::min();       // the last message
    Time tried_at = Time::min();       // the last dial
    Time retry_at = kNever;            // the next
    Backoff retry{tracker::kFirstRetry, tracker::kLastRetry};
    std::optional<Error> failure;     // the last dial's, or connection's; none while it is healthy
    std::optional<std::string> said;  // the reason for its refusal, if it gave one

    bool has_responded = false;  // on this connection
    std::optional<Status> health;
  };

  OwnerId owner_for(const OwnerAddress& address, const SwarmId& swarm);
  void dial_due();
  void dial(OwnerId id);
  void on_resolved(OwnerId id, std::size_t attempt, Result<std::vector<Endpoint>> found);
  bool make_space_for(const Owner& owner);
  void fail(OwnerId id, Error why);
  void tell_lost(std::vector<PlaceId> places, Error why);
  void open_next(OwnerId id);
  void shut(Place& place);
  bool may_open(Owner& owner);
  static void count(Owner& owner);
  void later(std::function<void()> task);
  void arm();

  net::Loop& loop_;
  net::Transport& transport_;
  Random random_;
  std::size_t max_connections_;
  std::map<OwnerId, Owner> owners_;
  std::map<PlaceId, Place> places_;
  std::map<net::ConnectionId, OwnerId> by_connection_;
  std::uint64_t next_id_ = 1;
  net::Timer timer_{loop_, [this] { dial_due(); }};
  net::Lifetime lifetime_;
};

}  // namespace p2p::node
