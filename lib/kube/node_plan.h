// The decisions on each node: its drain, its containerd, and which versions of models it keeps.
#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/time.h"

namespace p2p::kube {

enum class DrainStep { kNone, kStart, kUndo };

// `is_ours`: this loop has started a drain. That of an operator is not undone.
DrainStep plan_drain(bool is_leaving, bool is_draining, bool is_ours);

// Restarts containerd at most once, so that a tool that reverts config.toml cannot cause a restart
// loop. Call next() after each run of `p2p images setup`, unless is_rolled_back().
class RestartPlan {
 public:
  enum class Step { kNone, kRestart, kAskOperator };

  Step next(bool needs_restart, bool can_restart);
  // containerd did not start, and the caller has restored its configuration.
  void on_rolled_back() { is_rolled_back_ = true; }
  bool is_rolled_back() const { return is_rolled_back_; }

 private:
  bool has_restarted_ = false, is_rolled_back_ = false;
};

// A model of the values stays this long without its pod, which may be broken or evicted.
inline constexpr Duration kKeepWithoutPod = std::chrono::hours(24);
// A kubelet may have resolved a model's symlink, and not yet mounted the version.
inline constexpr Duration kKeepUnmounted = std::chrono::seconds(10);

// The models and versions on one node.
struct ModelInventory {
  struct Model {
    std::string version;  // empty if it has none
    bool has_pod = false;
  };
  std::map<std::string, Model> models;
  std::set<std::string> versions;
};

// Chooses the models and versions that a node no longer needs. Each pass calls expired_models(),
// and then expired_versions() with those of unlinked_versions() that no process has mounted.
class Collector {
 public:
  // `listed` has the models of the values; nothing if they are unknown.
  std::set<std::string> expired_models(const ModelInventory& inventory,
                                       const std::optional<std::set<std::string>>& listed,
                                       Time now);
  static std::set<std::string> unlinked_versions(const ModelInventory& inventory);
  std::set<std::string> expired_versions(const std::set<std::string>& unused, Time now);

 private:
  std::map<std::string, Time> without_pod_since_, unused_since_;
};

}  // namespace p2p::kube
