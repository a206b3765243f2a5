// CopyTargets: runs the jobs of one host of a `p2p cp`. A job replaces the earlier one of its
// source.
#pragma once

#include <deque>
#include <map>

#include "copy/host/route.h"
#include "copy/host/target.h"

namespace p2p::copy {

// Must live until the loop has stopped.
class CopyTargets {
 public:
  struct Handlers {
    std::function<void(const nlohmann::json&)> send;
    std::function<void(const Error&)> on_failed;
    std::function<Result<HostPort>()> open_tunnel;
  };

  CopyTargets(net::Loop& loop, std::string home, Handlers handlers)
      : loop_(loop), home_(std::move(home)), handlers_(std::move(handlers)) {}

  // Jobs wait until start(). `seeder` is the address by which this host reaches the source. Call it
  // again if that changes.
  void add(FetchJob job);
  void start(CopyRoute& route, HostPort seeder);
  bool has_started() const { return route_ != nullptr; }
  void on_marker(const Marker& marker);
  void on_kept(const Kept& kept);
  // Calls `done` once the verified bytes are recorded.
  void stop(std::function<void()> done);

  // Without the disk blocks.
  Progress progress() const;
  bool is_any_waiting() const;

 private:
  struct Slot {
    enum class State { kIdle, kRunning, kStopping } state = State::kIdle;
    CopyTarget* target = nullptr;  // the latest
    std::optional<FetchJob> next;
    std::optional<unsigned> finished_round;
    bool has_written = false;
    std::uint64_t finished_bytes = 0;
    std::uint64_t unreported_bytes = 0;  // fetched by jobs that were replaced
  };

  void interrupt(Slot& slot);
  void on_end(Slot& slot, Result<Done> done);
  void start_more();
  void run(Slot& slot, FetchJob job);

  net::Loop& loop_;
  const std::string home_;
  const Handlers handlers_;
  CopyRoute* route_ = nullptr;
  HostPort seeder_;
  std::map<std::string, Slot> slots_;  // by the name of the source
  std::deque<Slot*> queue_;            // idle, and with a job
  std::deque<CopyTarget> targets_;     // also replaced ones, whose disk jobs may still return
  std::size_t at_work_ = 0;
  std::function<void()> on_stopped_;
};

}  // namespace p2p::copy
