// The fields of Kubernetes objects that p2p acts on. A field that is missing, or has another type,
// is read as empty.
#pragma once

#include <cstddef>
#include <map>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>
#include <vector>

#include "absl/time/time.h"
#include "base/result.h"

namespace p2p::kube {

// etcd stores objects of up to 1.5 MiB, which are larger as JSON.
inline constexpr std::size_t kMaxWatchEventBytes = std::size_t{16} * 1024 * 1024;

Result<nlohmann::json> parse_json(std::string_view text);
// `path` has keys with dots between them, like "metadata.name". In a list, a key selects the item
// with that name. Null if there is no such field.
const nlohmann::json& field_at(const nlohmann::json& object, std::string_view path);
std::string text_at(const nlohmann::json& object, std::string_view path);
const nlohmann::json& list_at(const nlohmann::json& object, std::string_view path);
bool is_being_deleted(const nlohmann::json& object);

struct Node {
  static Node of(const nlohmann::json& object);
  bool operator==(const Node&) const = default;

  std::map<std::string, std::string> labels = {};
  std::vector<std::string> taints = {};  // their keys, in order
  // Cordoned, being deleted, shutting down, or chosen for removal by an autoscaler.
  bool is_leaving = false;
  absl::Time created = absl::InfiniteFuture();
  bool has_disk_pressure = false;
};

struct Pod {
  static Pod of(const nlohmann::json& object);
  bool operator==(const Pod&) const = default;

  std::string workload;
  std::string node;  // for a pod of a DaemonSet, also before it is scheduled
  // Both are false while the pod is being deleted.
  bool has_started = false, is_ready = false;
  // When it was created, started or turned Ready, whichever was last. A pod can outlive its Node,
  // so its status says nothing about a Node that was created later.
  absl::Time since = absl::InfiniteFuture();
  std::string node_address = {};
};

// Objects by name, or by NAMESPACE/NAME if they have one, kept current by a list and then a watch.
// Call add_page() until it returns an empty token, and then add_events() with the bytes of a watch
// that starts at version().
template <typename Object>
class ObjectCache {
 public:
  // Returns the token for the next page.
  Result<std::string> add_page(const nlohmann::json& page);
  // Returns whether an object has changed. After an error the cache is stale, and must be replaced;
  // Cause::kSourceChanged means only that the server no longer has its version.
  Result<bool> add_events(std::string_view bytes);
  // Drops an incomplete event. Call it before each watch.
  void on_new_watch() { partial_.clear(); }

  const std::string& version() const { return version_; }
  const std::map<std::string, Object>& objects() const { return objects_; }

 private:
  Result<bool> add_event(std::string_view line);

  std::map<std::string, Object> objects_;
  std::string version_, partial_;
};

extern template class ObjectCache<Node>;
extern template class ObjectCache<Pod>;

}  // namespace p2p::kube
