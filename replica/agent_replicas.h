// AgentReplicas: all that an agent does for replication. It holds copies, plans if it is a gossip
// member, and serves the socket ops. Without a cluster key it only refuses the ops.
#pragma once

#include <optional>

#include "agent/control.h"
#include "replica/holder_service.h"
#include "replica/planner_service.h"

namespace p2p::replica {

class AgentReplicas {
 public:
  // Call it before the loop runs. The agent and `control` must outlive it.
  AgentReplicas(engine::LocalEngine& agent, agent::Control& control, HolderConfig config);

  void set_space(std::uint64_t space);
  // Call it before the agent stops.
  void stop();
  void add_metrics(net::MetricsText& metrics) const;

 private:
  std::optional<PlannerService> planner_;
  std::optional<HolderService> holder_;
};

}  // namespace p2p::replica
