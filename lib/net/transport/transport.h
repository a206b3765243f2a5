// Transport: the control thread's side of all connections. Listens, dials, hands connections to
// lanes and their events to a handler. Knows nothing of swarms.
#pragma once

#include <uv.h>

#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "base/endpoint.h"
#include "crypto/handshake.h"
#include "net/connection/connection_limits.h"
#include "net/lifetime.h"
#include "net/loop.h"
#include "net/transport/cluster_keys.h"
#include "net/transport/events.h"
#include "net/transport/lane.h"

namespace p2p::net {

// Of connections that carry short messages only: one that paces them is of no use, and costs more
// than all the rest that the system does for them. Linux always has this one.
inline constexpr std::string_view kShortMessageCongestionControl = "reno";

struct TransportConfig {
  KeyPair keys = KeyPair::random();
  std::vector<Secret> accepted_psks;  // whoever has one of them may connect
  // 0: no thread, connections are served on the transport's own loop (net/transport/lane.h).
  unsigned lanes = 1;
  // Those who connect send and are sent short messages only.
  bool short_messages = false;
  // Past their handshake; the listener turns away what comes above. Fewer where the system gives us
  // fewer descriptors (net/transport/descriptor_plan.h).
  std::size_t max_connections = 1000;
  // Open inbound connections of one address (IpAddress::network(); an IPv6 network has
  // kHostsOfNetwork times as many), in their handshake or past it, and never more than half of
  // max_connections. 0: no limit. One above it is closed as one above the rate is.
  std::size_t connections_per_address = 0;
  // Inbound connections of an address. One above the rate is closed when it is accepted: it costs
  // no handshake, no memory and no place, and is no event.
  RateLimit handshakes = handshake_limit(kHandshakesPerSecond);
  // Loopback addresses too: without it neither rate nor number is limited there, since whole
  // clusters are tried out on it.
  bool limits_loopback = false;
  ConnectionTimeouts timeouts;
  BandwidthLimits limits = {};
  // Tests: every connection that sends chunks counts as held back by losses
  // (net/connection/parallel_connections.h).
  bool paths_hold_back = false;
  // For the log, where an address is turned away: the flag that lets in more. Empty: there is none.
  std::string_view limits_flag = {};
  std::uint64_t max_key_bytes = kMaxKeyBytes;
  // Hands out an accepted psk for an invite that is derived from it. That causes no Opened.
  bool trades_invites = false;
};

// Connections that came in and were not let in, since the beginning.
struct TurnedAway {
  std::uint64_t by_rate = 0;    // of an address
  std::uint64_t by_number = 0;  // that an address has open
  std::uint64_t full = 0;       // no place, or no descriptor
  std::uint64_t by_key = 0;     // with a secret that nobody here knows
};

// What the log says of an address that is turned away, which `does` what is too much.
std::string turned_away_text(const IpAddress& address, std::string_view does,
                             std::string_view limits_flag);

class Transport {
 public:
  Transport(Loop& loop, TransportConfig config, std::function<void(const Event&)> handler);
  ~Transport();

  // Port 0 takes any free one. Errors: kIo with the address.
  Status listen(const Endpoint& where);
  // Where it listens, with the real port.
  const Endpoint& local() const { return local_; }
  // Past their handshake.
  std::size_t open_connections() const { return opened_.size(); }
  std::size_t max_connections() const { return config_.max_connections; }
  unsigned threads() const { return static_cast<unsigned>(lanes_.size()); }
  const TurnedAway& turned_away() const { return turned_away_; }
  const PeerId& self() const { return config_.keys.public_key; }

  // An inbound connection has joined a swarm, so it does not count against its address's rate. A
  // peer needs one for each content, and may fetch thousands.
  void refund_handshake(const IpAddress& address) { handshakes_.refund(address); }

  // Whether the log may have another line about this address being turned away.
  bool may_log_refusal(const IpAddress& address) {
    return excess_lines_.allow(address, Loop::now());
  }

  // Whoever has one of these may connect from now on; who is connected, or in his handshake, stays.
  void set_accepted_psks(const PskList& psks) {
    for (auto& lane : lanes_) lane->accept(psks);
  }
  // Closes every connection that uses a key of an earlier call which is not among `keys`, with its
  // parallel connections. No message of it reaches the handler any more. A handshake in progress is
  // closed when it completes.
  void set_cluster_keys(std::vector<Secret> keys);
  const ClusterKeys& cluster_keys() const { return cluster_keys_; }

  // Closes the connections from addresses that this host has lost.
  void check_addresses() {
    for (auto& lane : lanes_) lane->check_addresses();
  }

  // From now on, in both directions, for all connections: those that wait under other limits too.
  void set_limits(const BandwidthLimits& limits);
  // For traffic outside the transport that shares its limits.
  const std::shared_ptr<Bandwidth>& bandwidth() const { return bandwidth_; }

  // Always answered by Opened or Closed; kLimit where there is no descriptor left for it.
  // If `psk` is a cluster key that the other side refuses, the other cluster keys are tried.
  ConnectionId dial(const Endpoint& remote, const Secret& psk);
  // Tries the secrets in order, until the other side accepts one. Opened tells which.
  ConnectionId dial_with_any(const Endpoint& remote, std::vector<Secret> psks);
  void attach(ConnectionId id, std::shared_ptr<const ContentIo> io);
  // The connection counts against `bandwidth`, a child of bandwidth(). Call it again after a change
  // of its limits.
  void limit(ConnectionId id, std::shared_ptr<Bandwidth> bandwidth) {
    lane_of(id).limit(id, std::move(bandwidth));
  }
  void send(ConnectionId id, WireMessage message);
  // Of what is attached; an answer for every request, an empty one past its end. The part is
  // made on the lane, so that a flood of requests is held against the connection's send queue.
  void send_manifest_part(ConnectionId id, std::uint32_t offset);
  // The same of an outline.
  void send_outline_part(ConnectionId id, std::uint32_t offset,
                         std::shared_ptr<const Bytes> encoded);
  void drop_chunk(ConnectionId id, ChunkIndex chunk);
  // With `older`, the chunk is encoded against the prefix that the other side has offered.
  void send_chunk(ConnectionId id, ChunkIndex chunk,
                  std::shared_ptr<const OlderFiles> older = nullptr);
  void stop_sending(ConnectionId id, ChunkIndex chunk);
  // After what was sent before; answered by Closed.
  void close(ConnectionId id);

 private:
  struct Established {
    Secret psk;
    std::size_t unreported = 0;  // weight that was dealt with and is not reported to its lane
    bool is_revoked = false;
  };
  struct Redial {
    Endpoint remote;
    std::vector<Secret> psks;  // not tried yet; never empty
  };

  void dial_next(ConnectionId id, Redial redial);
  // False: the dial goes on with another secret.
  bool note_closed(ConnectionId id, Error& why);
  void close_if_revoked(ConnectionId id, Established& connection);
  void on_incoming(int status);
  // False: the address opens more than its rate, or has as many open as it may.
  bool admit(const IpAddress& address);
  bool is_limited(const IpAddress& address) const {
    return config_.limits_loopback || !address.is_loopback();
  }
  std::size_t connection_limit(const IpAddress& address) const;
  // Of an inbound connection, when it is taken and when it is closed.
  void count_open(ConnectionId id, const IpAddress& address);
  void count_closed(ConnectionId id);
  void deliver();
  // False: the handler is not to see it.
  bool note(Event& event);
  void note_consumed(const Event& event);
  Lane& lane_of(ConnectionId id) { return *lanes_[id % lanes_.size()]; }

  Loop& loop_;
  TransportConfig config_;
  std::function<void(const Event&)> handler_;
  // Lets posted deliveries know that the transport is gone. Outlives the lanes, which copy it.
  Lifetime lifetime_;
  EventQueue events_;
  std::shared_ptr<Bandwidth> bandwidth_ = std::make_shared<Bandwidth>();
  std::vector<std::unique_ptr<Lane>> lanes_;
  uv_tcp_t* listener_ = nullptr;  // freed by its close callback
  Endpoint local_;
  ConnectionId next_id_ = 1;
  // Half-open ones too. Those who dial us leave some for our own dials.
  std::size_t max_sockets_ = 0, max_sockets_with_dials_ = 0;
  std::size_t sockets_ = 0;
  RateLimiter handshakes_, excess_lines_;
  TurnedAway turned_away_;
  ClusterKeys cluster_keys_;
  absl::flat_hash_map<ConnectionId, Established> opened_;
  absl::flat_hash_map<ConnectionId, Redial> redials_;
  // Inbound connections of addresses that have a limit; empty where there is none.
  absl::flat_hash_map<ConnectionId, IpAddress> networks_;
  absl::flat_hash_map<IpAddress, std::size_t> open_of_network_;
};

}  // namespace p2p::net
