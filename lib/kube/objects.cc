#include "kube/objects.h"

#include <algorithm>

#include "absl/strings/match.h"
#include "base/json.h"
#include "kube/running_images.h"

namespace p2p::kube {
namespace {

using nlohmann::json;

std::string key_of(const json& object) {
  const std::string space = text_at(object, "metadata.namespace");
  return (space.empty() ? "" : space + "/") + text_at(object, "metadata.name");
}

std::map<std::string, std::string> labels_of(const json& object) {
  std::map<std::string, std::string> labels;
  if (const json& all = field_at(object, "metadata.labels"); all.is_object())
    for (const auto& [key, value] : all.items())
      if (value.is_string()) labels[key] = value.get<std::string>();
  return labels;
}

json condition_of(const json& object, std::string_view type) {
  for (const json& condition : list_at(object, "status.conditions"))
    if (text_at(condition, "type") == type) return condition;
  return {};
}

// The DaemonSet controller assigns a pod to its node by this affinity.
std::string intended_node(const json& pod) {
  for (const json& term :
       list_at(pod,
               "spec.affinity.nodeAffinity."
               "requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms"))
    for (const json& match : list_at(term, "matchFields"))
      for (const json& name : list_at(match, "values"))
        if (name.is_string()) return name.get<std::string>();
  return {};
}

}  // namespace

Result<json> parse_json(std::string_view text) {
  json parsed = parse_untrusted_json(text);
  if (!parsed.is_object()) return malformed_error("expected a JSON object");
  return parsed;
}

const json& field_at(const json& object, std::string_view path) {
  const std::size_t dot = path.find('.');
  const json* member = &json_member(object, path.substr(0, dot));
  if (object.is_array())
    for (const json& item : object)
      if (json_member(item, "name") == path.substr(0, dot)) member = &item;
  return dot == std::string_view::npos ? *member : field_at(*member, path.substr(dot + 1));
}

std::string text_at(const json& object, std::string_view path) {
  const json& text = field_at(object, path);
  return text.is_string() ? text.get<std::string>() : std::string();
}

const json& list_at(const json& object, std::string_view path) {
  static const json none = json::array();
  const json& list = field_at(object, path);
  return list.is_array() ? list : none;
}

bool is_being_deleted(const json& object) {
  return !text_at(object, "metadata.deletionTimestamp").empty();
}

Node Node::of(const json& object) {
  Node node{.labels = labels_of(object)};
  for (const json& taint : list_at(object, "spec.taints"))
    node.taints.push_back(text_at(taint, "key"));
  const auto has_taint = [&](const char* key) { return std::ranges::count(node.taints, key) > 0; };
  // The kubelet has no field for a graceful shutdown, only this text.
  const json ready = condition_of(object, "Ready");
  const bool shuts_down = absl::StrContains(text_at(ready, "reason") + text_at(ready, "message"),
                                            "node is shutting down");
  node.is_leaving = field_at(object, "spec.unschedulable") == true || shuts_down ||
                    is_being_deleted(object) || has_taint("ToBeDeletedByClusterAutoscaler") ||
                    has_taint("karpenter.sh/disrupted");
  const std::string created = text_at(object, "metadata.creationTimestamp");
  absl::ParseTime(absl::RFC3339_full, created, &node.created, nullptr);
  node.has_disk_pressure = text_at(condition_of(object, "DiskPressure"), "status") == "True";
  return node;
}

Pod Pod::of(const json& object) {
  Pod pod{labels_of(object)["app.kubernetes.io/name"], text_at(object, "spec.nodeName")};
  if (pod.node.empty()) pod.node = intended_node(object);
  pod.node_address = text_at(object, "status.hostIP");
  if (is_being_deleted(object)) return pod;
  const json& containers = list_at(object, "status.containerStatuses");
  const auto has_started = [](const json& status) { return field_at(status, "started") == true; };
  pod.has_started = !containers.empty() && std::ranges::all_of(containers, has_started);
  pod.is_ready = text_at(condition_of(object, "Ready"), "status") == "True";
  // The API server writes all times in one format, so they sort as text.
  std::string since = text_at(object, "metadata.creationTimestamp");
  for (const json& each : containers)
    since = std::max(since, text_at(each, "state.running.startedAt"));
  if (pod.is_ready)
    since = std::max(since, text_at(condition_of(object, "Ready"), "lastTransitionTime"));
  absl::ParseTime(absl::RFC3339_full, since, &pod.since, nullptr);
  return pod;
}

template <typename Object>
Result<std::string> ObjectCache<Object>::add_page(const json& page) {
  version_ = text_at(page, "metadata.resourceVersion");
  if (version_.empty()) return malformed_error("the list has no resourceVersion");
  for (const json& item : list_at(page, "items")) objects_[key_of(item)] = Object::of(item);
  return text_at(page, "metadata.continue");
}

template <typename Object>
Result<bool> ObjectCache<Object>::add_events(std::string_view bytes) {
  bool has_changed = false;
  while (!bytes.empty()) {
    const std::size_t end = bytes.find('\n');
    partial_.append(bytes.substr(0, end));
    if (partial_.size() > kMaxWatchEventBytes)
      return limit_error("a watch event is larger than ", kMaxWatchEventBytes, " bytes");
    if (end == std::string_view::npos) break;
    bytes.remove_prefix(end + 1);
    P2P_ASSIGN(const bool is_change, add_event(std::exchange(partial_, {})));
    has_changed |= is_change;
  }
  return has_changed;
}

template <typename Object>
Result<bool> ObjectCache<Object>::add_event(std::string_view line) {
  P2P_ASSIGN(const json event, parse_json(line));
  const std::string type = text_at(event, "type");
  const json& object = field_at(event, "object");
  if (type == "ERROR")
    return io_error(field_at(object, "code") == 410 ? Cause::kSourceChanged : Cause::kUnknown,
                    "the watch has failed: " + text_at(object, "message"));
  const std::string version = text_at(object, "metadata.resourceVersion");
  if (version.empty()) return malformed_error("a watch event has no resourceVersion");
  version_ = version;
  const std::string key = key_of(object);
  if (type == "DELETED") return objects_.erase(key) > 0;
  if (type != "ADDED" && type != "MODIFIED") return false;
  const auto [place, is_new] = objects_.try_emplace(key);
  const Object before = std::exchange(place->second, Object::of(object));
  return is_new || before != place->second;
}

template class ObjectCache<Node>;
template class ObjectCache<Pod>;
template class ObjectCache<PodImages>;

}  // namespace p2p::kube
