// HolderService: runs an agent's Holder on its store and its connections.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <nlohmann/json_fwd.hpp>
#include <optional>

#include "http/metrics.h"
#include "net/service_health.h"
#include "replica/planner_links.h"
#include "replica/stored_copy.h"

namespace p2p::replica {

struct HolderConfig {
  std::uint64_t space = 0;
  Duration grace = kDefaultGrace;
  // Called for each complete copy of an image, also at startup. May be null.
  std::function<void(const Request&)> on_image = nullptr;
};

// kUsage if the agent cannot offer this much space.
Status check_replica_space(const engine::LocalEngine& agent, std::uint64_t space,
                           std::uint64_t max_store_bytes);

class HolderService {
 public:
  // Holds the stored replicas from here on, so call it before the loop runs. The agent must have a
  // cluster key, and outlive the service.
  HolderService(engine::LocalEngine& agent, HolderConfig config);

  void set_space(std::uint64_t space);
  // Call it before the agent stops.
  void stop();

  // For `p2p status`.
  nlohmann::json status() const;
  void add_metrics(net::MetricsText& metrics) const;

 private:
  void drain();
  void start_copy(const StartCopy& start);
  void on_outcome(const Request& request, const Status& outcome);
  void save();
  void wake();
  void tick();
  void check_next_files();

  engine::LocalEngine& agent_;
  const HolderConfig config_;
  Holder holder_;
  std::map<RequestId, std::unique_ptr<StoredCopy>> copies_;
  std::optional<PlannerLinks> links_;
  net::ServiceHealth health_{"replication"};
  Time connected_at_ = net::Loop::now();
  RequestId last_checked_;
  double checks_due_ = 0;
  bool is_starting_ = true, is_stopped_ = false;
  net::Timer tick_timer_, drain_timer_;
  engine::Lifetime lifetime_;
};

}  // namespace p2p::replica
