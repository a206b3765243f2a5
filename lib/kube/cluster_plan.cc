#include "kube/cluster_plan.h"

#include "absl/strings/str_cat.h"
#include "base/json.h"
#include "crypto/sha256.h"

namespace p2p::kube {
namespace {

using nlohmann::json;

// Helm would delete an object if an earlier revision had one of that name.
json metadata_of(const ClaimPlace& place, const std::string& name) {
  return {{"name", name},
          {"labels",
           {{"app.kubernetes.io/name", "p2p-model-" + place.model.name},
            {"app.kubernetes.io/part-of", "p2p"}}},
          {"annotations", {{"helm.sh/resource-policy", "keep"}}}};
}

// Unlike a hostPath, a local volume stays the same folder when a container restarts, and is
// read-only whatever the pod asks for. Its capacity is required, but not enforced.
json wanted_volume(const ClaimPlace& place) {
  return {{"apiVersion", "v1"},
          {"kind", "PersistentVolume"},
          {"metadata", metadata_of(place, place.volume_name())},
          {"spec",
           {{"accessModes", {"ReadOnlyMany"}},
            {"capacity", {{"storage", "1Gi"}}},
            {"persistentVolumeReclaimPolicy", "Retain"},
            {"claimRef", {{"namespace", place.space}, {"name", place.model.name}}},
            {"local", {{"path", place.model.path}}},
            {"mountOptions", {"ro"}},
            {"nodeAffinity", {{"required", {{"nodeSelectorTerms", place.model.node_terms}}}}}}}};
}

json wanted_claim(const ClaimPlace& place) {
  return {{"apiVersion", "v1"},
          {"kind", "PersistentVolumeClaim"},
          {"metadata", metadata_of(place, place.model.name)},
          {"spec",
           {{"accessModes", {"ReadOnlyMany"}},
            {"resources", {{"requests", {{"storage", "1Gi"}}}}},
            {"storageClassName", ""},
            {"volumeName", place.volume_name()}}}};
}

// The API server adds defaults, so an object may have more keys than are wanted.
bool has_fields(const json& object, const json& wanted) {
  if (!wanted.is_object()) return object == wanted;
  for (const auto& [key, value] : wanted.items())
    if (!has_fields(field_at(object, key), value)) return false;
  return true;
}

// Kubernetes delays the deletion while pods use the object, and starts no new ones meanwhile. Those
// pods do not depend on it: their mounts stay, and it is created again at once.
Plan finish_deletion(const json& object, const std::string& path, const std::string& title,
                     const char* finalizer) {
  const json& all = field_at(object, "metadata.finalizers");
  json others = json::array();
  for (const json& each : all)
    if (each != finalizer) others.push_back(each);
  if (others == all)
    return {.problems = {absl::StrCat(title, " is being deleted, and waits for ", json_line(all))}};
  const json metadata = {{"resourceVersion", text_at(object, "metadata.resourceVersion")},
                         {"finalizers", others}};
  return {{{Change::Kind::kMergePatch,
            path,
            {{"metadata", metadata}},
            "finish the deletion of " + title}}};
}

Change remove_taint(const std::string& name, const Node& node, const std::string& key) {
  // From the last to the first, so that the indexes stay valid. The tests fail if they have moved.
  json patch = json::array();
  for (std::size_t index = node.taints.size(); index-- > 0;) {
    if (node.taints[index] != key) continue;
    const std::string path = absl::StrCat("/spec/taints/", index);
    patch.push_back({{"op", "test"}, {"path", path + "/key"}, {"value", key}});
    patch.push_back({{"op", "remove"}, {"path", path}});
  }
  return {Change::Kind::kJsonPatch, "/api/v1/nodes/" + name, patch,
          absl::StrCat("remove the taint ", key, " from the node ", name)};
}

bool may_be_stale(const Pod& pod, const std::map<std::string, Node>& nodes, absl::Time now) {
  return nodes.contains(pod.node) &&
         std::max(pod.since, now - kStalePodTime) < nodes.at(pod.node).created;
}

// Whether each workload on one node has a pod that is ready.
using NodePods = std::map<std::string, bool>;

using Labels = std::map<std::string, std::string>;

// `versions` is null if the node's agent has not been polled.
Labels wanted_labels(const std::vector<ModelVolume>& models, const Node& node, const NodePods& pods,
                     const ModelVersions* versions) {
  Labels wanted;
  for (const ModelVolume& model : models) {
    const auto pod = pods.find("p2p-model-" + model.name);
    const std::string key = std::string(kModelLabelPrefix) + model.name;
    wanted[key] = pod == pods.end() ? "absent" : pod->second ? "ready" : "pending";
    if (pod == pods.end()) continue;

    const std::string version_key = key + std::string(kVersionLabelSuffix);
    if (versions == nullptr) {
      if (node.labels.contains(version_key)) wanted[version_key] = node.labels.at(version_key);
    } else if (versions->contains(model.name)) {
      wanted[version_key] = versions->at(model.name);
    }
  }
  return wanted;
}

json label_changes(const Node& node, const Labels& wanted) {
  json changes = json::object();
  for (const auto& [key, value] : node.labels)
    if (key.starts_with(kModelLabelPrefix) && !wanted.contains(key)) changes[key] = nullptr;
  for (const auto& [key, value] : wanted)
    if (!node.labels.contains(key) || node.labels.at(key) != value) changes[key] = value;
  return changes;
}

// Empty if the image names no registry, as in "org/app:1".
std::string_view registry_of(std::string_view image) {
  const std::string_view first = image.substr(0, image.find('/'));
  const bool is_host = first == "localhost" || first.find_first_of(".:") != std::string_view::npos;
  return is_host && first != image ? first : std::string_view();
}

// A policy may put a prefix before an image, or move it to any path at another registry. The last
// part of its name, its tag and its digest stay.
bool is_same_or_moved(const std::string& found, const std::string& wanted) {
  if (found == wanted || found.ends_with("/" + wanted)) return true;

  const auto last_part = [](std::string_view image) { return image.substr(image.rfind('/') + 1); };
  return registry_of(found) != registry_of(wanted) && last_part(found) == last_part(wanted);
}

}  // namespace

std::string ClaimPlace::claim_path() const {
  return absl::StrCat("/api/v1/namespaces/", space, "/persistentvolumeclaims/", model.name);
}

std::string ClaimPlace::owner_path() const {
  return "/apis/rbac.authorization.k8s.io/v1/clusterroles/" + volume_name();
}

Plan plan_claim(const ClaimPlace& place, const Observed& claim, const Observed& volume) {
  const std::string claim_title = absl::StrCat("the claim ", place.space, "/", place.model.name);
  const std::string volume_title = "the volume " + place.volume_name();
  if (claim && text_at(*claim, "spec.volumeName") != place.volume_name())
    return {
        .problems = {claim_title + " is not p2p's; rename the model, or unlist that namespace"}};
  if (claim && is_being_deleted(*claim))
    return finish_deletion(*claim, place.claim_path(), claim_title, "kubernetes.io/pvc-protection");
  if (volume && is_being_deleted(*volume))
    return finish_deletion(*volume, place.volume_path(), volume_title,
                           "kubernetes.io/pv-protection");

  // A claim that has been bound accepts only a volume with its uid, and a volume with the uid of a
  // deleted claim accepts no other.
  const std::string uid = claim ? text_at(*claim, "metadata.uid") : "";
  const std::string phase = claim ? text_at(*claim, "status.phase") : "";
  json wanted = wanted_volume(place);
  const bool awaits_binding =
      phase == "Pending" && volume && text_at(*volume, "spec.claimRef.uid").empty();
  if (!awaits_binding && claim) wanted["spec"]["claimRef"]["uid"] = uid;
  if (!volume)
    return {{{Change::Kind::kCreate, place.volume_path(), wanted, "create " + volume_title}}};
  // A volume's path and node affinity are immutable. A policy may set the fields that do not
  // matter.
  for (const char* key : {"capacity", "persistentVolumeReclaimPolicy"}) wanted["spec"].erase(key);
  // A volume from the chart of version 0.3.0 belongs to Helm, which needs it for a rollback. The
  // chart drops it when the values call for another affinity.
  if (field_at(*volume, "metadata.annotations").contains("meta.helm.sh/release-name"))
    wanted["spec"].erase("nodeAffinity");
  if (!has_fields(field_at(*volume, "spec"), wanted["spec"]) ||
      !text_at(*volume, "spec.storageClassName").empty() ||
      (!claim && !text_at(*volume, "spec.claimRef.uid").empty()))
    return {
        {{Change::Kind::kDelete,
          place.volume_path(),
          {{"preconditions", {{"resourceVersion", text_at(*volume, "metadata.resourceVersion")}}}},
          "replace " + volume_title}}};
  if (!claim)
    return {{{Change::Kind::kCreate, place.claim_path(), wanted_claim(place),
              "create " + claim_title}}};
  if (phase != "Bound") return {.problems = {claim_title + " is not bound yet"}};
  return {};
}

void set_owner(json& object, const json& owner) {
  object["metadata"]["ownerReferences"] = {{{"apiVersion", text_at(owner, "apiVersion")},
                                            {"kind", text_at(owner, "kind")},
                                            {"name", text_at(owner, "metadata.name")},
                                            {"uid", text_at(owner, "metadata.uid")}}};
}

Plan plan_taints(const std::string& taint, absl::Time overdue,
                 const std::map<std::string, Node>& nodes, const std::map<std::string, Pod>* pods,
                 absl::Time now) {
  // That pod's start-up probe passes once the node pulls through the mirror. It may not be Ready
  // until the taint is gone, since the trackers and the cluster's DNS may be waiting for a node.
  std::map<std::string, bool> has_started;
  if (pods != nullptr)
    for (const auto& [name, pod] : *pods)
      if (pod.workload == "p2p-containerd")
        has_started[pod.node] |= pod.has_started && !may_be_stale(pod, nodes, now);
  Plan plan;
  for (const auto& [name, node] : nodes) {
    if (taint.empty() || std::ranges::count(node.taints, taint) == 0) continue;
    const bool has_pod = has_started.contains(name);
    const char* why =
        "it has no p2p-containerd pod; check agent.nodeSelector and agent.tolerations";
    if (has_pod) why = "its p2p-containerd pod has not set up the mirror; see that pod's events";
    if (pods == nullptr) why = "its pods cannot be read";
    if (has_started[name])
      plan.changes.push_back(remove_taint(name, node, taint));
    else if (node.created < overdue)
      plan.changes.emplace_back(remove_taint(name, node, taint)).warning =
          absl::StrCat("the node ", name, " lost the taint ", taint, " at its time limit: ", why);
    else if (!has_pod)
      plan.problems.push_back(
          absl::StrCat("the node ", name, " keeps the taint ", taint, ", since ", why));
  }
  return plan;
}

Plan plan_labels(const std::vector<ModelVolume>& models, const std::map<std::string, Node>& nodes,
                 const std::map<std::string, Pod>& pods, absl::Time now,
                 const std::map<std::string, ModelVersions>& versions) {
  std::map<std::string, NodePods> by_node;
  for (const auto& [name, pod] : pods)
    by_node[pod.node][pod.workload] |= pod.is_ready && !may_be_stale(pod, nodes, now);
  Plan plan;
  for (const auto& [name, node] : nodes) {
    const ModelVersions* polled = versions.contains(name) ? &versions.at(name) : nullptr;
    const json labels = label_changes(node, wanted_labels(models, node, by_node[name], polled));
    if (!labels.empty())
      plan.changes.push_back({Change::Kind::kMergePatch,
                              "/api/v1/nodes/" + name,
                              {{"metadata", {{"labels", labels}}}},
                              absl::StrCat("label the node ", name, " with ", json_line(labels))});
  }
  return plan;
}

std::string check_chart_object(const ChartObject& wanted, const Observed& object) {
  const std::string& title = wanted.title;
  if (!object || is_being_deleted(*object))
    return title + " was deleted; run helm upgrade, or sync the chart";
  for (const auto& [path, value] : wanted.fields)
    if (const json& found = field_at(*object, path);
        found != value && !(found.empty() && value.empty()))
      return absl::StrCat(title, " has the ", path, " ", json_line(found),
                          ", and not that of the values; delete it, and run helm upgrade");

  const json& pod = field_at(*object, "spec.template.spec");
  const auto edited = [&](const std::string& path) {
    return absl::StrCat(title, " differs from the values in ", path,
                        "; undo the edit, or put it into the values");
  };
  for (const auto& [path, image] : wanted.images)
    if (!is_same_or_moved(text_at(pod, path), image)) return edited(path);
  for (const auto& [path, hash] : wanted.hashes)
    if (!sha256_of(bytes_of(text_at(pod, path))).hex().starts_with(hash)) return edited(path);

  const auto count = [&](const char* path) {
    const json& number = field_at(*object, path);
    return number.is_number_unsigned() ? number.get<std::uint64_t>() : 0;
  };
  // A pod that cannot be created does not turn unready, so nothing else would show this.
  if (text_at(*object, "kind") == "Deployment"
          ? count("status.replicas") == 0
          : count("status.currentNumberScheduled") < count("status.desiredNumberScheduled"))
    return title + " lacks pods; see kubectl describe";
  return {};
}

}  // namespace p2p::kube
