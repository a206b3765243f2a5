// SteppedLoop: a loop for commands that do one thing after another, print and end. Ctrl-C ends each
// step.
#pragma once

#include <functional>
#include <stop_token>

#include "base/result.h"
#include "net/loop.h"

namespace p2p::net {

class SteppedLoop {
 public:
  SteppedLoop();
  // For another thread than the main one: `stop` interrupts it, and signals do not.
  explicit SteppedLoop(std::stop_token stop);
  Loop& loop() { return loop_; }
  // Runs until `done`, which is looked at every kLook, or the deadline; tells whether it is done.
  // kInterrupted.
  Result<bool> run_until(Time deadline, std::function<bool()> done);

  static constexpr Duration kLook = std::chrono::milliseconds(10);

 private:
  Loop loop_;
  bool interrupted_ = false;
  std::function<bool()> done_;
  Time deadline_ = kNever;
  Timer look_;
};

}  // namespace p2p::net
