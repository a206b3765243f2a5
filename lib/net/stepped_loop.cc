#include "net/stepped_loop.h"

#include <utility>

namespace p2p::net {

SteppedLoop::SteppedLoop(std::stop_token stop)
    : look_(loop_, [this, stop = std::move(stop)] {
        if (stop.stop_requested()) interrupted_ = true;
        if (interrupted_ || done_() || Loop::now() >= deadline_) return loop_.stop();
        look_.arm(Loop::now() + kLook);
      }) {}

SteppedLoop::SteppedLoop() : SteppedLoop(std::stop_token()) {
  loop_.on_termination([this](int) { interrupted_ = true; });
}

Result<bool> SteppedLoop::run_until(Time deadline, std::function<bool()> done) {
  done_ = std::move(done);
  deadline_ = deadline;
  look_.arm(Loop::now());
  loop_.run();
  if (interrupted_) return Error{ErrorCode::kInterrupted, "interrupted"};
  return done_();
}

}  // namespace p2p::net
