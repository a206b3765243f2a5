// DiskThread: a thread, or a few, for what may wait for a disk. DiskThreads: one of them for each
// file system, so that a disk that is slow or hangs holds up what lies on it, and nothing else.
#pragma once

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

#include "os/mounts.h"

namespace p2p::net {

// What is still running is waited for so long at the end, and then left behind: a disk that hangs
// must not keep a process from ending.
inline constexpr std::chrono::milliseconds kDiskEndTime{1000};
// File systems with threads of their own; those beyond share one.
inline constexpr std::size_t kMaxDisks = 64;

class DiskThread {
 public:
  using Until = std::chrono::steady_clock::time_point;

  // Jobs run one after another, in the order of posting; with more than one thread, so many at
  // once. A thread starts when it is needed and ends when it has been idle for a while. Where the
  // system has none to give for a fifth of a second, a job runs within post().
  explicit DiskThread(unsigned threads = 1);
  DiskThread(const DiskThread&) = delete;
  // Those that have not begun are dropped. Waits for those that run: see post().
  ~DiskThread();

  // The caller bounds how many there are. Thread-safe.
  //
  // `job` may use what ends with this: so the destructor waits for it, however long that takes.
  void post(std::function<void()> job);
  // `job` owns all that it uses, so that it can be left behind. `then` runs after it on the same
  // thread, but never once this is gone.
  void post(std::function<void()> job, std::function<void()> then);

  // Waits until nothing is left to do. False: `until` came first.
  bool finish(Until until);
  // The destructor in two steps, for those who have several: drops what has not begun; waits.
  void stop();
  void end(Until until);
  // Nothing to do, and no thread.
  bool is_unused() const;

 private:
  struct State;

  const std::shared_ptr<State> state_;  // shared with the threads
};

class DiskThreads {
 public:
  // `each`: threads for each file system.
  explicit DiskThreads(unsigned each = 1) : each_(each), own_(each), more_(each) {}
  ~DiskThreads();

  // Stays where it is as long as this does. For those who use it at once: where there are many file
  // systems another has it once its threads have ended. Without a mount point, for what waits for
  // no disk but our own. Thread-safe.
  DiskThread& on(const MountPoint& mount);
  // Runs the job on the threads of the file system that the path leads to, symlinks followed.
  // Thread-safe.
  void post(const std::filesystem::path& path, std::function<void()> job,
            std::function<void()> then);
  // Waits for all until then.
  void finish(DiskThread::Until until);
  // Drops what has not begun, and all that is posted from now on. For those who have several: the
  // time that the destructor waits for what runs begins now.
  void stop();

 private:
  struct Disk {
    std::unique_ptr<DiskThread> thread;
    std::uint64_t last_use = 0;
  };
  struct Task;
  void post(const std::shared_ptr<Task>& task);
  DiskThread& find(const MountPoint& mount);
  std::vector<DiskThread*> all();
  std::uint64_t uses();

  const unsigned each_;
  DiskThread own_, more_;  // the latter for file systems beyond kMaxDisks
  std::mutex mutex_;
  // Guarded by mutex_.
  std::map<MountPoint, Disk> disks_;
  std::uint64_t uses_ = 0;
  std::optional<DiskThread::Until> stopped_;  // the end of the time to wait
};

}  // namespace p2p::net
