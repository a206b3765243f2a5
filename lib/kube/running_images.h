// Decides what the agent is told about the images that the pods of its node run, and when.
#pragma once

#include <optional>
#include <set>

#include "agent/running_images_request.h"
#include "kube/objects.h"

namespace p2p::kube {

// The images of all containers and image volumes of one pod. A pod that has ended has none.
struct PodImages {
  static PodImages of(const nlohmann::json& object);
  bool operator==(const PodImages&) const = default;

  std::set<agent::RunningImage> images;
};

extern template class ObjectCache<PodImages>;

// Keeps the last known state, so an outage of the API server does not release any image.
class RunningImagesPlan {
 public:
  void on_pods(const std::map<std::string, PodImages>& pods);
  void on_disk_pressure(bool has_pressure);
  // The agent has missed a request, or may have restarted.
  void on_agent_lost() { send_at_ = Time::min(); }

  // The request to send now. Nothing before the first on_pods(): an empty list would tell the agent
  // that the node runs no image.
  std::optional<agent::RunningImagesRequest> next(Time now);

 private:
  std::optional<std::set<agent::RunningImage>> images_;
  bool has_disk_pressure_ = false;
  Time send_at_ = Time::min();
};

}  // namespace p2p::kube
