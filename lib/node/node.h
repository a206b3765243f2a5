// Node: one process's parts, composed. A transport, and on it any of: answering announces, swarms
// that are announced; beside it a membership of the cluster, whose members own the hash table. It
// hands each event to the part it is for.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>

#include "absl/container/flat_hash_map.h"
#include "net/loop.h"
#include "net/sockets/address_watch.h"
#include "net/transport/descriptor_plan.h"
#include "net/transport/transport.h"
#include "node/connect_backs.h"
#include "node/gossip_service.h"
#include "node/name_handover.h"
#include "node/owner_service.h"
#include "node/swarm/hosted_swarm.h"
#include "node/tracker_monitor.h"

namespace p2p::node {

// Past their handshake: of a tracker or a member that holds no content, and of a member that does.
inline constexpr std::size_t kMaxTrackerConnections = 50'000;
inline constexpr std::size_t kMaxMemberConnections = 10'000;
// Of one address, of those who answer announces for a whole cluster: room for a site of some
// thousands of hosts behind address translation, and a tenth of a tracker's.
inline constexpr std::size_t kMaxConnectionsOfAddress = 5000;
// Of one node: each may have a secret that every handshake is tried with (crypto/psk_list.h).
inline constexpr std::size_t kMaxHostedSwarms = 20'000;
// Beside them: of blobs, which share few secrets.
inline constexpr std::size_t kMaxHostedBlobs = 39'000;
// See Node::tick().
inline constexpr std::size_t kSettledSwarmsPerTick = 64;
// After stop(), for a daemon that others have connections with: how long good-byes may take.
inline constexpr Duration kGoodbye = std::chrono::milliseconds(300) + gossip::kLeaving;

// How a process that seeds or fetches meets others.
struct PeerConfig {
  // As a member of a cluster, whose hash table is used too.
  std::optional<GossipConfig> gossip;
  KeyPair identity = KeyPair::random();  // of the member, and of the peer
  unsigned lanes = 1;
  net::BandwidthLimits limits;
  net::ConnectionTimeouts timeouts;
};
net::TransportConfig transport_config(const PeerConfig& config);

class Node {
 public:
  // The accepted_psks of the config are its first cluster keys.
  Node(net::Loop& loop, net::TransportConfig config);

  // At most once, before or after connections come in.
  void answer_announces(tracker::OwnerConfig config, std::optional<redis::StoreAddress> store = {});
  // A swarm from now on, before or after connections come in; of a swarm that is not there. Who
  // connects must have its psk, which is accepted beside those of the transport's config. At most
  // kMaxHostedSwarms, and kMaxHostedBlobs.
  HostedSwarm& host(SessionConfig config, SessionHandlers handlers);
  peer::LocalDialBudget& local_dials() { return scheduler_.host().local_dials; }
  // Its peers and owners are told good-bye, and it is gone. Not from within its handlers.
  void drop(const SwarmId& swarm);
  // Of all swarms, those that were dropped too.
  PayloadBytes payload() const;

  // After answer_announces() and the transport's listen(): as a member this node owns swarms that
  // others announce. `service_port`: as others dial it. At most once. Where its datagrams
  // come in.
  Result<Endpoint> join_cluster(GossipConfig config, std::uint16_t service_port);
  // Announces the swarm at the owners of its link, and, after join_cluster(), at the members that
  // the hash table names, as they come and go. Once for each swarm.
  void announce(HostedSwarm& swarm, const LinkOwners& owners);
  // Not empty. Every swarm that was hosted with a cluster key is served and announced under these
  // from now on, and connections under a removed key are closed.
  void set_cluster_keys(const Keyring& keys);
  GossipService* gossip() { return gossip_ ? &*gossip_ : nullptr; }
  const GossipService* gossip() const { return gossip_ ? &*gossip_ : nullptr; }

  // For a process that runs unattended. The monitor is null before this, and after stop().
  void monitor_trackers(std::vector<HostPort> configured, const Keyring& keys) {
    tracker_monitor_.emplace(loop_, owners_, std::move(configured), keys);
  }
  TrackerMonitor* tracker_monitor() { return tracker_monitor_ ? &*tracker_monitor_ : nullptr; }

  // Accepts handshakes with this secret, and closes them at once, until the result is released. The
  // node must outlive the result.
  std::shared_ptr<void> expect_connect_back(const Secret& psk);

  // Brings those who are announced to up to date with the swarms.
  // Settled swarms take turns, so that a tick's cost does not grow with their number.
  void tick();
  // A seeder has yet to hear that a fetch has finished, and would not after stop().
  bool has_pending_results() const;
  // Says good-bye to everybody. The loop must run until quiet() for it to be heard for sure; until
  // has_said_all() where nobody depends on it.
  void stop();
  bool quiet() const { return opened_.empty() && (!gossip_ || gossip_->left()); }
  bool has_said_all() const;

  net::Loop& loop() { return loop_; }
  net::Transport& transport() { return transport_; }
  OwnerConnections& owner_connections() { return owners_; }
  OwnerService* owner_service() { return owner_service_ ? &*owner_service_ : nullptr; }

 private:
  struct OpenConnection {
    net::Opened opened;
    std::optional<net::Family> family;  // what the connection is for
    bool flushed = false;               // all that was to be said is on its way
    HostedSwarm* swarm = nullptr;       // whose dial to a peer it is, or that its Join named
    bool to_owner = false;              // that we announce to
    bool settled = false;               // it has said Join, or something to an owner
    bool announces = false;             // to us: our owner knows it
    bool asked_connect_back = false;
    bool closing = false;
  };

  // A swarm under one of its secrets.
  struct Served {
    HostedSwarm* swarm;
    Secret psk;
  };

  void refresh_announcers();
  void add_served(HostedSwarm& swarm);
  bool may_announce(const Secret& psk, const tracker::Message& message) const;
  void on_event(const net::Event& event);
  void on_opened(net::ConnectionId id, const net::Opened& opened);
  void on_received(net::ConnectionId id, const net::WireMessage& message);
  void refuse_as_too_old(net::ConnectionId id, OpenConnection& connection, net::Family family);
  void on_announce(const net::Opened& from, const tracker::Announce& announce);
  bool find_swarm(net::ConnectionId id, OpenConnection& connection, const peer::Message& first);
  void hand_on(net::ConnectionId id, OpenConnection& connection, const net::WireMessage& message);
  void close(net::ConnectionId id, OpenConnection& connection, const std::string& why);
  void on_closed(net::ConnectionId id, const Error& why);
  void close_silent();
  void watch_addresses();
  void on_moved(const std::vector<IpAddress>& addresses, bool any_gone);
  void accept_psks();
  void on_served_changed(const Secret& psk);
  HostedSwarm* dialler_of(net::ConnectionId id);

  net::Loop& loop_;
  Random random_;
  Duration first_message_timeout_;
  net::Transport transport_;
  std::optional<OwnerService> owner_service_;
  ConnectBacks connect_backs_{transport_};
  std::vector<Secret> probe_psks_;  // see expect_connect_back()
  std::optional<GossipService> gossip_;
  OwnerConnections owners_;
  std::optional<NameHandover> handover_;  // of a member, until stop()
  SessionScheduler scheduler_{transport_.self()};
  std::map<SwarmId, HostedSwarm> swarms_;  // which stay where they are
  std::map<SwarmId, Served> served_;       // by the ids that peers use now
  std::map<SwarmId, HostedSwarm*> unsettled_;
  SwarmId last_in_turn_;
  PayloadBytes payload_of_dropped_;
  absl::flat_hash_map<net::ConnectionId, OpenConnection> opened_;
  std::deque<std::pair<Time, net::ConnectionId>> unheard_;  // in the order of their deadlines
  net::Timer silent_timer_;
  // Coalesces changes of the accepted secrets, which take time in proportion to their number.
  net::Timer psk_timer_{loop_, [this] { accept_psks(); }};
  std::optional<TrackerMonitor> tracker_monitor_;
  std::optional<net::AddressWatch> address_watch_;  // where others are told how to reach this host
};

// The endpoint to listen on when nobody says: any free port, both families where the host has IPv6.
Endpoint default_listen_endpoint();

// Where others can reach a listener: itself, or the host's addresses when it listens on all.
std::vector<Endpoint> reachable_endpoints(const Endpoint& local);

}  // namespace p2p::node
