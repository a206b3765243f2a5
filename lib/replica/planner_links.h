// PlannerLinks: runs a Client's sessions on a node's connections to owners. The planners are all
// the given trackers, and the first few gossip members by rendezvous hashing that have one.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "node/owner_connections.h"
#include "replica/stream.h"

namespace p2p::node {
class Node;
}

namespace p2p::replica {

class PlannerLinks {
 public:
  enum class Members { kPlanners, kAll };

  // The node must have a cluster key; it and the client must outlive the links. `on_change` follows
  // any input to the client, before its messages are sent, and must not destroy the links.
  PlannerLinks(node::Node& node, std::vector<HostPort> trackers, Client& client,
               std::function<void()> on_change, Members members = Members::kPlanners);
  ~PlannerLinks();

  // Call it after changing the client from outside.
  void wake() { timer_.arm(net::Loop::now()); }

  // Sends the client's messages now. Not from within `on_change`.
  void flush();

  // All planners, including those that are down.
  std::size_t size() const { return links_.size(); }
  // The planners that have responded in their present session.
  std::size_t connected() const;
  // Why none is connected. kRefused if waiting is of no use.
  Error problem() const;
  // Empty if the session is closed.
  std::string address_of(SessionId session) const;

 private:
  struct Link {
    bool is_tracker = false;
    node::PlaceId place = 0;  // 0: none until `retry_at`
    Time retry_at = {};
    std::optional<Stream> stream = std::nullopt;
    SessionId session = 0;  // 0: not open
    bool has_responded = false;
    Time waiting_since = kNever;  // for an acknowledgement
    std::optional<Error> problem = std::nullopt;
  };

  void tick();
  std::vector<HostPort> member_planners();
  void join(const HostPort& where, Link& link);
  void leave(Link& link);
  void end_session(Link& link);
  void on_open(Link& link);
  void on_frame(const HostPort& where, Link& link, const tracker::ReplicaFrame& frame);
  void on_refused(const HostPort& where, Link& link, const std::string& why);

  node::Node& node_;
  const std::vector<HostPort> trackers_;
  Client& client_;
  const std::function<void()> on_change_;
  const Members members_;
  std::optional<Secret> key_;
  std::map<HostPort, Link> links_;
  std::map<HostPort, Time> refusing_members_;  // with the time of the next attempt
  std::optional<gossip::Ranking> ranking_;
  SessionId next_session_ = 1;
  Time next_tick_;
  net::Timer timer_;
};

// Tells when a command has been without a planner for too long.
class ContactWatch {
 public:
  explicit ContactWatch(Duration first_timeout = kFirstContactTimeout)
      : deadline_(net::Loop::now() + first_timeout) {}
  std::optional<Error> check(const PlannerLinks& links);

  static constexpr Duration kFirstContactTimeout = std::chrono::seconds(10);

 private:
  Time deadline_;
  bool had_contact_ = false;
};

}  // namespace p2p::replica
