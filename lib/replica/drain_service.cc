#include "replica/drain_service.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "base/counted.h"

namespace p2p::replica {
namespace {

constexpr Duration kDrainCheckInterval = std::chrono::milliseconds(50);

class DrainSession : public agent::Session {
 public:
  DrainSession(engine::LocalEngine& engine, HolderService& service,
               const agent::DrainRequest& request, agent::Tell tell)
      : engine_(engine),
        service_(service),
        drains_(!request.undo),
        tell_(std::move(tell)),
        replicas_(drains_ ? service.holder().count(CopyState::kComplete) : 0),
        timer_(engine.loop(), [this] { check(); }) {
    if (request.timeout > Duration::zero()) deadline_ = net::Loop::now() + request.timeout;
    service.set_draining(drains_);
    timer_.arm(net::Loop::now());
  }

 private:
  void check() {
    const Holder& holder = service_.holder();
    if (holder.is_draining() != drains_)
      return tell_(exists_error("another `p2p drain` has reversed this one"));
    if (holder.role() == Role::kStopping)
      return tell_(unreachable_error("the agent is stopping, and was not drained"));
    Handover left = drains_ ? holder.handover().value_or(Handover()) : Handover();
    if (drains_ && left.remaining == 0 && service_.has_unknown_replicas())
      left = {1, 0,
              "the list of this host's replicas was corrupt, and the cluster may still be "
              "reassigning them"};
    if (left.remaining == 0 && !holder.has_unsaved_changes())
      return tell_(agent::event_of(
          "done", agent::DrainResult{replicas_, drains_, service_.can_save(), unreplicated()}));
    if (left.moving == 0 && left.reason.empty() && holder.count(CopyState::kNoSource) > 0)
      left.reason = "a copy is corrupt, and no other host has an intact one; see `p2p replicas`";
    if (const std::string problem = service_.link_problem(); !problem.empty())
      left.reason = problem;
    if (net::Loop::now() >= deadline_)
      return tell_(unreachable_error(
          Cause::kTimeout, "timed out with ", counted(left.remaining, "replica"),
          " left to hand over", left.reason.empty() ? "" : ": ", left.reason,
          ". Do not switch this host off; it goes on draining until `p2p drain --undo`"));
    const nlohmann::json event = agent::event_of(
        "progress",
        agent::DrainProgress{std::max<std::size_t>(replicas_, left.remaining), left.remaining,
                             std::min(left.moving, left.remaining), left.reason});
    if (left.remaining > 0 && std::exchange(last_event_, event) != event) tell_(event);
    timer_.arm(net::Loop::now() + kDrainCheckInterval);
  }

  std::vector<std::string> unreplicated() const {
    std::vector<std::string> titles;
    for (const engine::ContentReport& report : engine_.report())
      if (drains_ && !report.is_replica && !owners_of(report.record).empty())
        titles.push_back(report.record.title());
    return titles;
  }

  engine::LocalEngine& engine_;
  HolderService& service_;
  const bool drains_;
  const agent::Tell tell_;
  const std::size_t replicas_;
  Time deadline_ = kNever;
  nlohmann::json last_event_;
  net::Timer timer_;
};

}  // namespace

agent::Started start_drain(engine::LocalEngine& engine, HolderService& holder,
                           const agent::DrainRequest& request, const agent::Tell& tell) {
  return std::make_unique<DrainSession>(engine, holder, request, tell);
}

}  // namespace p2p::replica
