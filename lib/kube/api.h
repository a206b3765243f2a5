// A client of the Kubernetes API server for a process in a pod. Calls block, and are thread-safe.
#pragma once

#include <filesystem>
#include <functional>
#include <mutex>
#include <thread>

#include "kube/cluster_plan.h"
#include "kube/loop.h"
#include "kube/running_images.h"
#include "origin/client.h"

namespace p2p::kube {

inline constexpr Duration kRequestTimeout = std::chrono::seconds(5);

// The requests of one job.
struct Attempt {
  std::stop_token stop;
  Duration retry_time{};   // for how long a request is repeated after a transient failure
  Duration retry_after{};  // set to the pause that a refusal asks for
};

class Api {
 public:
  // `credentials` is a folder with the files token and ca.crt.
  explicit Api(const std::filesystem::path& credentials);

  Result<Observed> get(const std::string& path, Attempt& attempt);
  // Returns false if the object has appeared, changed or gone since it was read.
  Result<bool> apply(const Change& change, Attempt& attempt);
  // Passes on the events of a watch until the server ends it.
  Status watch(const std::string& path, const std::function<Status(std::string_view)>& on_bytes,
               Attempt& attempt);

 private:
  Result<origin::Request> request_for(const std::string& path);

  const std::filesystem::path credentials_;
  origin::Client client_, slow_client_;  // the second for watches, and writes that await webhooks
  std::mutex mutex_;
  std::shared_ptr<const std::string> certificates_;
};

enum class ListFrom {
  kStorage,
  // The API server's cache may lag, but has an index of pods by node. A list from etcd reads all
  // pods of the cluster.
  kCache,
};

// Keeps a collection of objects current on a thread of its own, and wakes the loop when it changes.
template <typename Object>
class Watch {
 public:
  using Objects = std::map<std::string, Object>;

  // `selector` is a query, such as "labelSelector=a".
  Watch(Api& api, const std::string& collection, const std::string& selector, Wakeup& wakeup,
        ListFrom list_from = ListFrom::kStorage);

  // An error until the first list is complete, and while the server cannot be watched.
  Result<std::shared_ptr<const Objects>> objects();

 private:
  void run(const std::stop_token& stop);
  Status list_and_watch(Attempt& attempt);

  Api& api_;
  const std::string collection_, path_;
  const ListFrom list_from_;
  Wakeup& wakeup_;
  std::mutex mutex_;
  ObjectCache<Object> cache_;
  Status health_ = unreachable_error("waiting for the API server");
  std::shared_ptr<const Objects> snapshot_;  // null after a change
  std::jthread thread_;
};

extern template class Watch<Node>;
extern template class Watch<Pod>;
extern template class Watch<PodImages>;

}  // namespace p2p::kube
