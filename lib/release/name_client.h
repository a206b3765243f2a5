// NameClient: a NameSession with its own connections. It runs Announcers that have no content.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "net/transport/transport.h"
#include "node/announce_client.h"
#include "node/gossip_service.h"
#include "node/table_owners.h"
#include "release/name_session.h"

namespace p2p::release {

class NameClient : public NameSession {
 public:
  // `keys` is empty in an open cluster.
  NameClient(net::Loop& loop, Keyring keys, SessionRequest request, SessionEvents events);

  void set_keys(const Keyring& keys);
  const SessionRequest& request() const { return request_; }

  void report(tracker::FollowerReport report, bool to_all_owners, Bytes last) override;
  void publish(const SignedRecord& record) override;
  void request_reports(FleetView::Scope scope) override;
  OwnerStatus status() const override;
  Duration stop() override;

 private:
  // The progress of a request for reports at one owner.
  struct Reading {
    enum class Step { kUptime, kReports, kDone };
    Step step = Step::kUptime;
    PeerId after = {};
    std::size_t received = 0;
    Duration uptime{};
    tracker::RolloutStatus status = {};
  };

  Secret psk() const;
  node::AnnounceClient& announce_at(const std::vector<HostPort>& owners, std::size_t spread);
  void join_cluster();
  void on_members_changed();
  void discover_owners();
  void on_event(const net::Event& event);
  void on_record(const HostPort& owner, const std::optional<Bytes>& encoded);
  void set_known(const SignedRecord& record);
  void continue_poll();
  void begin_poll();
  void ask(const HostPort& owner, const Reading& reading);
  void end_poll();
  void on_reports(const HostPort& owner, const tracker::Reports& reports);
  bool is_connected(const HostPort& owner) const;
  std::string problem() const;

  net::Loop& loop_;
  Keyring keys_;
  SessionRequest request_;  // `known` is kept up to date
  SessionEvents events_;
  SwarmId swarm_;
  std::set<HostPort> acknowledged_;  // the owners that have our newest record
  Time next_warning_;                // about a forged record
  FleetView::Scope scope_ = FleetView::Scope::kAll;
  std::map<HostPort, Reading> readings_;  // empty unless a request for reports is under way
  Time first_response_ = kNever, connecting_since_ = kNever;
  net::Transport transport_;
  node::OwnerConnections connections_;
  std::deque<node::AnnounceClient> clients_;  // stable addresses
  std::optional<node::GossipService> gossip_;
  std::optional<gossip::Ranking> ranking_;
  std::string gossip_failure_;
  // For a session that follows.
  node::AnnounceClient* table_client_ = nullptr;
  std::optional<node::TableOwners> table_owners_;
  // For any other session.
  bool is_discovering_ = false;
  std::size_t members_ = 0;
  Time table_grew_at_, first_pinged_at_ = kNever;
  net::Timer discovery_timer_{loop_, [this] { discover_owners(); }};
  net::Timer poll_timer_{loop_, [this] { continue_poll(); }};
};

}  // namespace p2p::release
