// HolderService: runs an agent's Holder on its store and its connections.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <nlohmann/json_fwd.hpp>
#include <optional>

#include "agent/control.h"
#include "agent/replica_responses.h"
#include "http/metrics.h"
#include "net/service_health.h"
#include "replica/items.h"
#include "replica/planner_links.h"
#include "replica/planner_service.h"
#include "replica/tag_resolver.h"

namespace p2p::replica {

// In the store: the path at which it was first used. That stays part of the host's id after a move.
inline constexpr char kFirstPathName[] = "first-path";

// With the 5 s that an engine may take to stop, this fits the 30 s of systemd and Kubernetes.
inline constexpr Duration kStopTimeout = std::chrono::seconds(25);

struct HolderConfig {
  std::uint64_t space = 0;
  Duration grace = kDefaultGrace;
  // Called for each complete copy of an image, also at startup. May be null.
  std::function<void(const Request&)> on_image = nullptr;
  Operators operators = {};
};

// kUsage if the agent lacks a key, or trackers and members.
Status check_can_hold(const engine::LocalEngine& agent);

class HolderService {
 public:
  // Holds the stored replicas from here on, and all contents if their list `was_corrupt`. The agent
  // must have a cluster key, and outlive the service.
  HolderService(engine::LocalEngine& agent, HolderConfig config, const HolderState& stored,
                bool was_corrupt);

  void set_space(std::uint64_t space);
  void set_draining(bool is_draining);
  const Holder& holder() const { return holder_; }
  bool can_save() const { return !saving_.is_down(); }
  // The list of its replicas was corrupt, so any stored content may be a last copy.
  bool has_unknown_replicas() const { return !unknown_.empty(); }
  // Why it is connected to no planner; empty if it is.
  std::string link_problem() const;
  // Call it before the agent stops. Copies that no other host has are handed over first, for at
  // most kStopTimeout. `done` may run within the call.
  void stop(std::function<void()> done);

  // For `p2p status`.
  agent::HolderStatus status() const;
  void add_metrics(http::MetricsText& metrics) const;

 private:
  void drain();
  void start_copy(const StartCopy& start);
  void on_outcome(const Request& request, const Status& outcome);
  void save();
  void wake() { links_ ? links_->wake() : drain_timer_.arm(net::Loop::now()); }
  void tick();
  void report_health(Time now);
  void release_unknown(Time now);
  void await_handover(Time began, const std::function<void()>& done);
  void report_damage();

  engine::LocalEngine& agent_;
  const HolderConfig config_;
  Holder holder_;
  KeptItems kept_{agent_};
  std::map<RequestId, std::unique_ptr<StoredCopy>> copies_;
  std::vector<std::shared_ptr<void>> unknown_;
  Time unknown_until_ = kNever;
  std::optional<PlannerLinks> links_;
  net::ServiceHealth health_{"replication"}, saving_{"saving the replica requests"};
  Health reported_;
  Bytes saved_extras_;
  // Only the thread that writes the file uses these.
  const std::shared_ptr<EncodedRequests> encoded_ = std::make_shared<EncodedRequests>();
  Time connected_at_ = net::Loop::now();
  engine::StoreSpace space_;
  Time space_due_ = Time::min();
  bool is_starting_ = true, is_stopped_ = false;
  net::Timer tick_timer_, drain_timer_;
  std::optional<net::Timer> stop_timer_;
  net::Lifetime lifetime_;
};

// All that an agent does for replication. It holds copies, plans if it is a gossip
// member, and serves the socket ops. Without a cluster key it refuses the ops, and only keeps what
// it has.
class AgentReplicas {
 public:
  // Call it before the loop runs. The agent and `control` must outlive it.
  AgentReplicas(engine::LocalEngine& agent, agent::Control& control, HolderConfig config);

  void set_space(std::uint64_t space);
  TagResolver& tags() { return tags_; }
  // See HolderService::stop().
  void stop(std::function<void()> done);
  void add_metrics(http::MetricsText& metrics) const;

 private:
  void load();
  agent::HolderStatus status() const;

  engine::LocalEngine& agent_;
  HolderConfig config_;
  std::optional<PlannerService> planner_;
  std::optional<HolderService> holder_;
  std::vector<std::shared_ptr<void>> marks_;  // of the stored replicas, while there is no holder
  net::ServiceHealth loading_{"reading the list of replicas"};
  net::Timer load_timer_;
  TagResolver tags_{agent_, config_.operators,
                    [this] { return holder_ ? &holder_->holder() : nullptr; }};
};

}  // namespace p2p::replica
