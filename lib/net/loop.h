// Loop: a libuv loop of one thread, with what the shells need of it: the time, posted tasks,
// timers, jobs for the thread pool, signals and names.
#pragma once

#include <uv.h>

#include <array>
#include <atomic>
#include <filesystem>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <thread>
#include <vector>

#include "base/endpoint.h"
#include "base/result.h"
#include "base/time.h"
#include "net/disk_thread.h"
#include "net/sockets/name_lookups.h"

namespace p2p::net {

// At the end a loop waits so long for short jobs, which may keep something.
inline constexpr std::chrono::seconds kLastJobsTime{5};

// The text of a libuv error number, as a person reads it.
std::string uv_text(int status);

// The descriptor of a libuv handle, or -1.
int descriptor_of(const auto& handle) {
  uv_os_fd_t fd = -1;
  uv_fileno(reinterpret_cast<const uv_handle_t*>(&handle), &fd);
  return fd;
}
// libuv's type lacks const, but a write does not change the bytes.
inline uv_buf_t uv_buffer(ByteView bytes) {
  return {const_cast<char*>(text_of(bytes).data()), bytes.size()};
}
// Closes a handle, and deletes `owner`, which holds its memory, once libuv is done with it.
template <typename Owner>
void close_and_delete(auto& handle, Owner* owner) {
  handle.data = owner;
  uv_close(reinterpret_cast<uv_handle_t*>(&handle),
           [](uv_handle_t* closed) { delete static_cast<Owner*>(closed->data); });
}

class Waker;

class Loop {
 public:
  Loop();
  // All handles made on the loop must be closed or closing; the destructor runs their close
  // callbacks.
  ~Loop();
  Loop(const Loop&) = delete;

  // Runs until stop(). On the thread that owns the loop.
  void run();
  void stop();

  // Runs the task on the loop's thread, in the order of posting, never within this call.
  // Thread-safe; from the loop's own thread it takes no system call.
  void post(std::function<void()> task);
  // The same, but a caller that runs on another loop wakes this one only at the end of its turn,
  // once for all tasks. So it must not block until the task has run.
  void post_batched(std::function<void()> task);

  // The machine's steady clock. Thread-safe.
  static Time now();

  // Runs `job` on another thread, then `done` on the loop; not when the loop is gone before. The
  // destructor waits for jobs a while, and then leaves them behind: so a job owns all that it uses.
  //
  // `where` is a path on the disk that the job may have to wait for. It delays jobs for the same
  // file system at most, and those of another kind not even there.
  enum class Job {
    kShort,   // a look, a small file, a sync
    kOpen,    // makes ready what a fetch writes to, and may hash what is there
    kSearch,  // reads older contents for a fetch that waits for what is found
    kLong,    // reads or writes a whole content
  };
  void work(const std::filesystem::path& where, Job kind, std::function<void()> job,
            std::function<void()> done);
  // For a job that waits for no disk but our own.
  void work(std::function<void()> job, std::function<void()> done);

  // Resolves a name; an address is answered without asking anybody. `done` runs on the loop, with
  // every address found, or why there is none; never, when the loop is gone before.
  void resolve(const HostPort& target, std::function<void(Result<std::vector<Endpoint>>)> done);

  // Calls `handler` on the loop for SIGINT and SIGTERM from now on; and for SIGHUP, unless that is
  // ignored or has been given a meaning before.
  void on_termination(std::function<void(int signal)> handler);
  // The same for any signal, which a daemon may give a meaning.
  void on_signal(int number, std::function<void(int signal)> handler);

  uv_loop_t* raw() { return &loop_; }

 private:
  struct Work;
  std::optional<DiskThreads>& threads_for(Job kind) {
    return jobs_[static_cast<std::size_t>(kind)];
  }
  void finish(const std::shared_ptr<Work>& work);
  void enqueue(std::function<void()> task);
  void end_turn();
  void wake_others();
  std::vector<std::function<void()>> take_posted();
  void run_posted();
  bool drop_posted();

  uv_loop_t loop_;
  const std::shared_ptr<Waker> waker_;
  uv_poll_t wake_;
  std::vector<std::shared_ptr<Waker>> to_wake_;  // other loops, at the end of this turn
  // Run what was posted on the loop's own thread: before it waits, and after.
  uv_prepare_t before_wait_;
  uv_check_t after_wait_;
  struct Signal {
    uv_signal_t handle;
    std::function<void(int)> handler;
  };
  std::vector<std::unique_ptr<Signal>> signals_;
  std::mutex mutex_;
  std::vector<std::function<void()>> posted_;  // guarded by mutex_
  // Until the destructor begins.
  std::optional<NameLookups> lookups_;
  std::array<std::optional<DiskThreads>, 4> jobs_;  // by kind
};

// One deadline at a time. Must be destroyed on the loop's thread, before the loop.
class Timer {
 public:
  Timer(Loop& loop, std::function<void()> on_due);
  ~Timer();
  Timer(const Timer&) = delete;

  // Replaces the deadline. kNever disarms; a time in the past fires as soon as possible.
  void arm(Time deadline);

 private:
  struct State;
  State* state_;  // freed by its close callback
};

}  // namespace p2p::net
