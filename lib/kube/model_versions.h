// How the controller learns which version of each model a node has. It reads a metric of the node's
// agent, so that no pod on a node needs the right to write to the API server.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "kube/objects.h"

namespace p2p::kube {

// Has a sample with the labels model and version for each model that new pods can mount.
inline constexpr std::string_view kModelVersionMetric = "p2p_agent_model_version";
// A version is the start of a content's id, since a label's value has at most 63 characters.
inline constexpr std::size_t kModelVersionDigits = 12;

// By the model's name.
using ModelVersions = std::map<std::string, std::string>;

// Skips malformed samples, so that each version is a valid value of a label.
ModelVersions parse_model_versions(std::string_view metrics);

struct VersionPoll {
  std::string node, url;
};

// The agents to poll: those that have started on a node with a model's pod. The key changes when
// such a pod restarts or turns Ready, so that a new source's version is read at once.
std::map<std::string, VersionPoll> plan_version_polls(const std::map<std::string, Pod>& pods,
                                                      int metrics_port);

}  // namespace p2p::kube
