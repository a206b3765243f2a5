#include "replica/agent_replicas.h"

#include <nlohmann/json.hpp>
#include <utility>

#include "engine/network.h"
#include "replica/request_service.h"

namespace p2p::replica {

AgentReplicas::AgentReplicas(engine::LocalEngine& agent, agent::Control& control,
                             HolderConfig config) {
  control.serve(kReplicateOp, replicate_service(agent));
  control.serve(kReplicasOp, replicas_service(agent));
  const engine::Network& network = agent.network();
  if (network.config().cluster_keys.empty()) return;
  if (network.config().gossip) planner_.emplace(network.node());
  holder_.emplace(agent, std::move(config));
  control.serve("replica_status", [this](const nlohmann::json&, const agent::Tell& tell) {
    tell(holder_->status());
    return nullptr;
  });
}

void AgentReplicas::set_space(std::uint64_t space) {
  if (holder_) holder_->set_space(space);
}

void AgentReplicas::stop() {
  if (holder_) holder_->stop();
}

void AgentReplicas::add_metrics(net::MetricsText& metrics) const {
  if (holder_) holder_->add_metrics(metrics);
  if (planner_ && planner_->has_hosts()) planner_->add_metrics(metrics);
}

}  // namespace p2p::replica
