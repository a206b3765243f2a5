// PlannerService: runs a Planner on the connections of a tracker or member.
#pragma once

#include <map>
#include <utility>
#include <vector>

#include "net/loop.h"
#include "node/replica_owner.h"
#include "replica/planner.h"
#include "replica/stream.h"

namespace p2p::net {
class Node;
}

namespace p2p::replica {

// An agent has one for its holder, and one for each command.
inline constexpr std::size_t kMaxStreamsOfConnection = 512;
// On the page and in the metrics; those with the fewest copies come first.
inline constexpr std::size_t kMaxShownRequests = 100;

class PlannerService : public net::ReplicaOwner {
 public:
  // The node must answer announces, and only under a cluster key. Both must live while the loop
  // runs.
  explicit PlannerService(net::Node& node);

  void on_frame(tracker::ConnectionId id, const tracker::ReplicaFrame& frame) override;
  void on_closed(tracker::ConnectionId id) override;
  std::string page_json() const override;
  void add_metrics(net::MetricsText& metrics) const override;

  // False for most members: the agents report to only a few.
  bool has_hosts() const { return !planner_.ledger().hosts.empty(); }

 private:
  struct Session {
    tracker::ConnectionId connection;
    Stream stream;
  };

  Status read(SessionId id, const tracker::ReplicaFrame& frame);
  void close(SessionId id);
  void send(SessionId id);
  void drain();
  std::vector<const Entry*> shortest() const;

  net::Node& node_;
  Planner planner_;
  std::map<SessionId, Session> sessions_;
  std::map<tracker::ConnectionId, std::map<SwarmId, SessionId>> streams_;
  SessionId next_session_ = 1;
  net::Timer timer_;
};

}  // namespace p2p::replica
