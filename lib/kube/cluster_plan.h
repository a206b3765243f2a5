// The controller's decisions. Each function compares what the chart's values want with what the API
// server has, and returns the next requests. None keeps state, so after a failure, a conflict or a
// restart the caller reads the objects again, and repeats the call.
#pragma once

#include <optional>

#include "base/json_fields.h"
#include "kube/model_versions.h"
#include "kube/objects.h"

namespace p2p::kube {

// Followed by a model's name. The value is "ready", "pending", or "absent" if the node has no pod
// of that model.
inline constexpr std::string_view kModelLabelPrefix = "p2p-model/";
// Follows that key in the label with the model's version. A model's name has no dot. The shared
// prefix lets any version of the controller remove the label, also after a rollback.
inline constexpr std::string_view kVersionLabelSuffix = ".version";

struct Change {
  enum class Kind {
    kCreate,  // a server-side apply: RBAC can limit it to a name, but it needs the right to patch
    kPost,    // creates too, and needs the right to create objects of any name
    kMergePatch,
    kJsonPatch,
    kDelete,
  };
  Kind kind;
  std::string path;
  nlohmann::json body;
  std::string what;          // such as "create the claim default/llama"
  std::string warning = {};  // reported once the change is made
};

struct Plan {
  std::vector<Change> changes = {};
  std::vector<std::string> problems = {};
};

struct ModelVolume {
  std::string name, path;
  std::vector<std::string> namespaces;
  nlohmann::json node_terms;  // the volume's nodeSelectorTerms
  friend void json_fields(auto& f, ModelVolume& r) {
    P2P_KEYS(kRequired, name, path, namespaces, node_terms);
  }
};

// A model's claim in one namespace.
struct ClaimPlace {
  const ModelVolume& model;
  std::string space;

  std::string volume_name() const { return "p2p-model-" + model.name + "." + space; }
  std::string volume_path() const { return "/api/v1/persistentvolumes/" + volume_name(); }
  std::string claim_path() const;
  // The chart's ClusterRole for this claim. It owns the claim and its volume, so that Kubernetes
  // deletes them when the values no longer have them, whichever tool applies the chart.
  std::string owner_path() const;
};

// Nothing stands for an object that does not exist.
using Observed = std::optional<nlohmann::json>;

// The claim must be read before the volume, since Kubernetes binds them in the opposite order.
// An empty plan means that the claim is bound to the right volume.
Plan plan_claim(const ClaimPlace& place, const Observed& claim, const Observed& volume);
// Call it on the body of a kCreate change.
void set_owner(nlohmann::json& object, const nlohmann::json& owner);

// A pod's status from before its Node may be that of another machine. By this time the kubelet has
// replaced such a status. One that has only registered again may never change it.
inline constexpr absl::Duration kStalePodTime = absl::Minutes(2);

// Removes the start-up taint from the nodes that pull through the mirror, and from those that were
// created before `overdue`. `pods` is null if they cannot be read.
Plan plan_taints(const std::string& taint, absl::Time overdue,
                 const std::map<std::string, Node>& nodes, const std::map<std::string, Pod>* pods,
                 absl::Time now);
// Labels each node with the state and the version of the models. A node that is not in `versions`
// keeps the version labels of the models whose pods it has.
Plan plan_labels(const std::vector<ModelVolume>& models, const std::map<std::string, Node>& nodes,
                 const std::map<std::string, Pod>& pods, absl::Time now,
                 const std::map<std::string, ModelVersions>& versions = {});

struct ChartObject {
  std::string title, path;                            // the title is like "DaemonSet p2p-agent"
  std::map<std::string, nlohmann::json> fields = {};  // that it must have, by their paths
  // The start of the SHA-256 of texts in its pod's spec. A model's source may hold a secret.
  std::map<std::string, std::string> hashes = {};
  std::map<std::string, std::string> images = {};  // by their paths in its pod's spec
  friend void json_fields(auto& f, ChartObject& r) {
    P2P_KEYS(kOptional, title, path, fields, hashes, images);
  }
};

// Returns the problem of a chart's object, or "". The controller does not restore
// these objects: the right to create a privileged DaemonSet is root on all nodes, and it would undo
// what Helm deletes.
std::string check_chart_object(const ChartObject& wanted, const Observed& object);

}  // namespace p2p::kube
