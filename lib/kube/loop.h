// The loop that every container of the Helm chart runs, except for agents and trackers. It is
// level-triggered: each pass of a role looks at the world, and corrects what differs from the
// chart's values. So the process may be killed at any time.
#pragma once

#include <condition_variable>
#include <filesystem>
#include <memory>
#include <mutex>
#include <nlohmann/json.hpp>
#include <stop_token>
#include <string>
#include <vector>

#include "base/result.h"
#include "base/time.h"

namespace p2p::kube {

// Ends the pause between two passes. Thread-safe.
class Wakeup {
 public:
  void notify();
  void wait(Duration limit, const std::stop_token& stop);

 private:
  std::mutex mutex_;
  std::condition_variable_any changed_;
  bool is_set_ = false;
};

struct Pass {
  // Faults that the role could not correct. The readiness probe prints them, which makes an event.
  std::vector<std::string> problems = {};
  Duration pause{};
  bool is_last = false;  // a last pass with problems fails the process

  void add(const Status& result) {
    if (!result) problems.push_back(result.error().message);
  }
};

class Role {
 public:
  virtual ~Role() = default;
  virtual Pass reconcile(Time now) = 0;
};

struct RoleContext {
  nlohmann::json settings;             // from the chart; an invalid one throws
  std::vector<std::string> arguments;  // for the command of p2p that the role runs
  Wakeup& wakeup;
  std::stop_token stop;
};

using MakeRole = std::unique_ptr<Role> (*)(const RoleContext&);
template <typename Kind>
std::unique_ptr<Role> make_role(const RoleContext& context) {
  return std::make_unique<Kind>(context);
}

// The cluster's one controller: claims, labels and taints.
extern const MakeRole controller_role;
// After an uninstall: removes the labels, and waits until the nodes are restored.
extern const MakeRole uninstall_role;
// Before an agent starts: its zone and its CA certificates.
extern const MakeRole prepare_role;
// Beside each agent: its zone, its drain, the images that the node's pods run, and the versions of
// models that are no longer used.
extern const MakeRole node_role;
// The agent's preStop hook: waits for the drain of a node that is leaving.
extern const MakeRole pre_stop_role;
// Keeps containerd configured for the mirror. Stopping it undoes nothing.
extern const MakeRole containerd_role;
// Keeps one model on this node.
extern const MakeRole model_role;

// Runs until the role's last pass, SIGTERM or SIGINT. If the settings have a "report", that file
// holds "ok" or the problems. Call it before any thread is started.
Status run_role(MakeRole make, nlohmann::json settings, std::vector<std::string> arguments);

}  // namespace p2p::kube
