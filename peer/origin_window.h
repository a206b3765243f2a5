// OriginWindow: the number of connections over which a blob is read from its origin. It doubles
// while that raises the rate, returns when it does not, and halves when the origin is busy.
// Sans-IO.
//
// Order of calls: the on_ functions as things happen, and update() several times a second.
#pragma once

#include <cstdint>

#include "base/backoff.h"
#include "base/time.h"

namespace p2p::peer {

class OriginWindow {
 public:
  struct Load {
    unsigned limit = 1;
    bool can_grow = false;  // all connections are in use, and more of them would have work
  };

  OriginWindow(unsigned size, Time now) : size_(size), period_{now} {}

  unsigned size() const { return size_; }
  // In bytes a second, over all connections; 0 until it is measured.
  double rate() const { return rate_; }
  // The same, or until then an estimate from the bytes so far.
  double expected_rate() const;

  void on_bytes(std::uint64_t bytes) { period_.bytes += bytes; }
  // `bytes`: the length that was requested.
  void on_response(Duration latency, std::uint64_t bytes);
  // A 429 or 5xx, or a failed connection.
  void on_busy() { ++period_.busy; }
  void update(const Load& load, Time now);

 private:
  struct Period {
    Time since;
    std::uint64_t bytes = 0, padding = 0, responses = 0, busy = 0;
  };

  void hold(unsigned size, Time now);

  unsigned size_;
  Period period_;
  double rate_ = 0;
  Duration latency_{0};
  // While a larger window is on trial: the size and the work a second before it.
  unsigned base_size_ = 0, trial_periods_ = 0;
  double base_work_ = 0;
  // A share is one connection's rate. The best must last two periods, so a burst does not count.
  double last_share_ = 0, best_share_ = 0;
  Time held_until_ = Time::min();
  Backoff hold_time_{std::chrono::seconds(1), std::chrono::seconds(30)};
};

}  // namespace p2p::peer
