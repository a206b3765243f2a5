// PlannerService: runs a Planner on the connections of a tracker or member.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "net/loop.h"
#include "node/replica_owner.h"
#include "node/state_file.h"
#include "replica/planner.h"
#include "replica/stream.h"
#include "tracker/name_table.h"

namespace p2p::node {
class Node;
}

namespace p2p::replica {

// An agent has one for its holder, and one for each command.
inline constexpr std::size_t kMaxStreamsOfConnection = 512;
// On the page and in the metrics; those with the fewest copies come first.
inline constexpr std::size_t kMaxShownRequests = 100;
// On the page; those with a problem come first.
inline constexpr std::size_t kMaxShownHosts = 2000;

class PlannerService : public node::ReplicaOwner {
 public:
  // The node must answer announces, and only under a cluster key. Both must live while the loop
  // runs. The requests are saved in the state folder of the node's OwnerService, if it has one.
  PlannerService(node::Node& node, Operators operators);

  void on_frame(tracker::ConnectionId id, const tracker::ReplicaFrame& frame) override;
  void on_closed(tracker::ConnectionId id) override;
  std::string state_problem() const override { return file_ ? file_->problem() : ""; }
  std::string page_json() const override;
  void add_metrics(http::MetricsText& metrics) const override;

  // False for most members: the agents report to only a few.
  bool has_hosts() const { return !planner_->ledger().hosts.empty(); }

 private:
  struct Session {
    tracker::ConnectionId connection;
    Stream stream;
    unsigned unsaved = 0;  // its Submits that are not on disk yet; it gets no response before
    tracker::NameTable::Retired retired = {};
  };

  void load();
  Status read(SessionId id, const tracker::ReplicaFrame& frame);
  void close(SessionId id, bool is_farewell = false);
  void send(SessionId id);
  void drain();
  std::vector<const Entry*> shortest() const;

  node::Node& node_;
  Bytes key_hints_;
  std::optional<Planner> planner_;
  std::uint64_t saved_changes_ = 0;
  std::map<SessionId, Session> sessions_;
  std::map<tracker::ConnectionId, std::map<SwarmId, SessionId>> streams_;
  SessionId next_session_ = 1;
  net::Timer timer_;
  std::optional<node::StateFile> file_;  // last, since its destructor saves the planner
};

}  // namespace p2p::replica
