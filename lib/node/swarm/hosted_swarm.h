// HostedSwarm: one content of a node: its life among its peers, and where it is announced.
// A content of a closed cluster has a swarm id for each cluster key. It is announced under all of
// them, and the peers of all meet in one session.
#pragma once

#include <cstdint>
#include <list>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/time.h"
#include "content/bitfield.h"
#include "node/announce_client.h"
#include "node/gossip_service.h"
#include "node/link_owners.h"
#include "node/owner_service.h"
#include "node/swarm/swarm_session.h"
#include "node/table_owners.h"
#include "tracker/messages.h"

namespace p2p::node {

// What a peer tells an owner that asks how far it is, and how fast.
class SwarmReport {
 public:
  // `received` and `sent` are payload bytes so far. Rates are those since a report at least
  // kMinReportGap ago; where that was too long ago to say anything of now, they are 0.
  tracker::Report make(const Bitfield& have, std::uint64_t total_bytes, std::uint64_t received,
                       std::uint64_t sent, Time now);

 private:
  Time at_ = Time::min();  // of the last rates
  std::uint64_t received_ = 0, sent_ = 0;
  std::uint64_t down_rate_ = 0, up_rate_ = 0;
};

// For each column the share of its chunks that are there.
Bytes columns_of(const Bitfield& have);

// The bytes of chunks received and sent since the start, including those received in vain.
struct PayloadBytes {
  std::uint64_t received = 0, sent = 0;

  PayloadBytes& operator+=(const PayloadBytes& other) {
    received += other.received;
    sent += other.sent;
    return *this;
  }
};

class HostedSwarm {
 public:
  // `owners` and `scheduler` must outlive it.
  HostedSwarm(net::Loop& loop, net::Transport& transport, OwnerConnections& owners,
              SessionScheduler& scheduler, SessionConfig config, SessionHandlers handlers,
              Random random);

  // Names it within the node, and stays when the keys change.
  const SwarmId& id() const { return session_.config().swarm; }
  SwarmSession& session() { return session_; }
  const SwarmSession& session() const { return session_; }
  PayloadBytes payload() const;
  // The session, unless another handler is set before announce(). That must outlive this.
  PeerHandler& peer_handler() { return *peer_handler_; }
  void set_peer_handler(PeerHandler& handler) { peer_handler_ = &handler; }

  // Announces it at the owners and, if `gossip` is not null, at the members that the hash table
  // names. `gossip` must outlive this. Once.
  void announce(const LinkOwners& owners, GossipService* gossip);
  // Requests this many peers now. Owners give none to a complete host, so it is announced as
  // incomplete until the count is 0 again.
  void seek_peers(std::size_t count);
  // See AnnounceClient::has_response().
  bool has_responses() const;
  // The transport's cluster keys have changed.
  void on_keys_changed();
  // The members have changed.
  void rank_members();
  const std::list<AnnounceClient>& announcers() const { return announcers_; }

  // Brings the announcers and the node's own table, if it has one, up to date: progress, and how
  // many peers are wanted.
  void refresh(OwnerService* own_table);
  // See FetcherList::expire().
  void expire_fetchers(const OwnerService* own_table);
  // See tracker::Announcer::has_pending_result().
  bool has_pending_result() const;
  // It only serves a complete content, so refresh() rarely has news.
  bool is_settled() const {
    return peer_handler_ == &session_ && session_.core().running() &&
           session_.core().swarm().complete();
  }
  // Once it is announced: for a blob, where nobody else is known there is no use in waiting for
  // somebody to read it.
  void tell_whether_alone();
  // This host has other addresses: refresh() tells its own table.
  void on_moved() {
    own_entry_.reset();
    own_endpoints_.clear();
  }
  void stop();
  // Owners are told good-bye; peers are served on.
  void stop_announcing();

 private:
  // The announces under one of the session's secrets. The clients are in announcers_.
  struct Listing {
    Secret psk;
    std::vector<AnnounceClient*> clients;
    std::vector<AnnounceClient*> trackers;  // of `clients`
    std::optional<TableOwners> members;
    AnnounceClient* seeders = nullptr;  // of `clients`
  };

  void add_listing(const Secret& psk);
  void update_seeders(Listing& listing);
  AnnounceClient& add_client(Listing& listing, const std::vector<OwnerAddress>& ranked,
                             std::size_t spread);
  Secret owner_psk(const Listing& listing) const;
  void tell_own_table(OwnerService& table, const peer::Standing& standing);
  tracker::Report report(bool with_name);

  net::Loop& loop_;
  net::Transport& transport_;
  OwnerConnections& owners_;
  Random random_;
  SwarmSession session_;
  PeerHandler* peer_handler_ = &session_;
  std::size_t sought_peers_ = 0;
  std::optional<LinkOwners> announced_at_;  // from announce() to stop_announcing()
  GossipService* gossip_ = nullptr;
  std::list<AnnounceClient> announcers_;
  std::list<Listing> listings_;
  SwarmReport report_;
  // Complete, and percent, as our own table knows it.
  std::optional<std::pair<bool, int>> own_entry_;
  std::vector<Endpoint> own_endpoints_;  // cached, since listing the interfaces is slow
};

}  // namespace p2p::node
