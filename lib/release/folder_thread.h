// FolderThread: runs the syncs and waits of one ReleasesFolder off the loop, in order. So the jobs
// of a cancelled deployment end before those of the next one begin.
#pragma once

#include <functional>

#include "net/loop.h"
#include "os/child_process.h"

namespace p2p::release {

class FolderThread {
 public:
  explicit FolderThread(net::Loop& loop) : loop_(loop) {}
  // Waits for the jobs, unless the disk hangs.
  ~FolderThread() { thread_.finish(std::chrono::steady_clock::now() + kTimeout); }

  // `job` must own all that it uses. `done` runs on the loop.
  void post(
      std::function<void()> job, std::function<void()> done = [] {}) {
    thread_.post(std::move(job), [this, done = std::move(done)] { loop_.post(done); });
  }

 private:
  static constexpr auto kTimeout = kChildGracePeriod + net::kLastJobsTime;
  net::Loop& loop_;
  net::DiskThread thread_;
};

}  // namespace p2p::release
