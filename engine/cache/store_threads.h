// StoreThreads: what writes to an agent's store. Small changes are made one after another, in their
// order; removed trees are emptied apart, since that may take minutes. Shared with those who wait
// for them on another thread.
#pragma once

#include <functional>
#include <utility>

#include "base/time.h"
#include "net/disk_thread.h"

namespace p2p::engine {

class StoreThreads {
 public:
  // A job owns all that it uses: a disk that hangs leaves it behind. `then` follows it on its
  // thread, unless this is gone.
  void change(std::function<void()> job, std::function<void()> then) {
    changes_.post(std::move(job), std::move(then));
  }
  // After all changes that were posted so far.
  void remove(std::function<void()> job, std::function<void()> then) {
    changes_.post(
        [] {}, [this, job = std::move(job), then = std::move(then)] { removal_.post(job, then); });
  }
  // Until nothing is left to do. False: that took longer. Not on one of these threads.
  bool finish(Duration time) {
    const auto until = std::chrono::steady_clock::now() + time;
    return changes_.finish(until) && removal_.finish(until);
  }

 private:
  net::DiskThread removal_;
  net::DiskThread changes_;  // ends first: it posts to the other
};

}  // namespace p2p::engine
