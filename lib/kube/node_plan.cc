#include "kube/node_plan.h"

#include <utility>

namespace p2p::kube {
namespace {

// Returns the names that every call has had for at least `delay`.
std::set<std::string> lasting(const std::set<std::string>& names,
                              std::map<std::string, Time>& since, Duration delay, Time now) {
  std::erase_if(since, [&](const auto& entry) { return !names.contains(entry.first); });
  std::set<std::string> found;
  for (const std::string& name : names)
    if (now - since.try_emplace(name, now).first->second >= delay) found.insert(name);
  return found;
}

}  // namespace

DrainStep plan_drain(bool is_leaving, bool is_draining, bool is_ours) {
  if (is_leaving) return is_draining ? DrainStep::kNone : DrainStep::kStart;
  return is_ours ? DrainStep::kUndo : DrainStep::kNone;
}

RestartPlan::Step RestartPlan::next(bool needs_restart, bool can_restart) {
  if (!needs_restart) return Step::kNone;
  return can_restart && !std::exchange(has_restarted_, true) ? Step::kRestart : Step::kAskOperator;
}

std::set<std::string> Collector::expired_models(const ModelInventory& inventory,
                                                const std::optional<std::set<std::string>>& listed,
                                                Time now) {
  std::set<std::string> without_pod;
  for (const auto& [name, model] : inventory.models)
    if (!model.has_pod) without_pod.insert(name);
  std::set<std::string> expired = lasting(without_pod, without_pod_since_, kKeepWithoutPod, now);
  for (const std::string& name : without_pod)
    if (listed && !listed->contains(name)) expired.insert(name);
  return expired;
}

std::set<std::string> Collector::unlinked_versions(const ModelInventory& inventory) {
  std::set<std::string> versions = inventory.versions;
  for (const auto& [name, model] : inventory.models) versions.erase(model.version);
  return versions;
}

std::set<std::string> Collector::expired_versions(const std::set<std::string>& unused, Time now) {
  return lasting(unused, unused_since_, kKeepUnmounted, now);
}

}  // namespace p2p::kube
