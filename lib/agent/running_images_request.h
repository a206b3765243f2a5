// The op images_running: tells an agent which images the pods of its node run.
#pragma once

#include <string>
#include <vector>

#include "base/json_fields.h"
#include "base/time.h"

namespace p2p::agent {

// The agent renews what it keeps, and looks for missing parts, only when it gets a request.
inline constexpr Duration kRunningImagesInterval = std::chrono::seconds(10);

struct RunningImage {
  std::string name;    // as the pod has it, which is what a new node would pull
  std::string digest;  // "sha256:...", of the manifest or index that runs; empty until it is pulled
  auto operator<=>(const RunningImage&) const = default;
  friend void json_fields(auto& f, RunningImage& r) { P2P_KEYS(kRequired, name, digest); }
};

// Each request replaces the last. The response is empty.
struct RunningImagesRequest {
  static constexpr const char* kOp = "images_running";
  std::vector<RunningImage> images;
  bool disk_pressure = false;  // the node's condition
  friend void json_fields(auto& f, RunningImagesRequest& r) {
    P2P_KEYS(kRequired, images, disk_pressure);
  }
};

}  // namespace p2p::agent
