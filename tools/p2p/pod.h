// Detects a Kubernetes pod, in which commands give different advice.
#pragma once

#include <cstdlib>

namespace p2p::cli {

inline constexpr const char* kPodRuntimeAdvice =
    "the node's p2p-containerd pod is Ready if containerd uses the mirror";

inline bool is_in_pod() { return std::getenv("KUBERNETES_SERVICE_HOST") != nullptr; }

inline const char* unmirrored_advice() {
  return is_in_pod() ? "add it to the chart's extraRegistries" : "add it to the agent's --registry";
}

}  // namespace p2p::cli
