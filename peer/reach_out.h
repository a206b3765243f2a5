// ReachOut: whom a complete peer dials by itself. Those who lack chunks come to it, unless nobody
// can: it may be behind a firewall or address translation. Then it dials those of whom owners tell
// it. Sans-IO.
//
// Order of calls: on_came() and on_answered() as connections are joined; on_seekers() while the
// peer is complete, then next() until it has nobody, and again at next_timeout().
#pragma once

#include <algorithm>
#include <cstddef>
#include <deque>
#include <optional>
#include <vector>

#include "base/endpoint.h"
#include "base/time.h"

namespace p2p::peer {

class ReachOut {
 public:
  // Who can reach us does so within this time.
  static constexpr Duration kWait = std::chrono::milliseconds(300);
  // Once somebody has, others are taken to be able to for so long.
  static constexpr Duration kReachedFor = std::chrono::minutes(10);
  // Between two dials: nobody can make us a flood.
  static constexpr Duration kGap = std::chrono::milliseconds(50);
  // Who waits longer is told of again, or has found others.
  static constexpr Duration kForget = std::chrono::seconds(10);
  static constexpr std::size_t kMost = 50;

  // Somebody connected to us.
  void on_came(Time now) {
    reached_until_ = now + kReachedFor;
    wait_ = kWait;
    seekers_.clear();
  }
  bool was_reached() const { return reached_until_ != Time::min(); }
  // Somebody did when we dialled him, and by himself had not.
  void on_answered(Time now) {
    if (now >= reached_until_) wait_ = Duration{0};
  }
  void on_seekers(const std::vector<Endpoint>& endpoints, Time now) {
    if (now < reached_until_) return;
    for (const Endpoint& endpoint : endpoints)
      if (seekers_.size() < kMost) seekers_.push_back({endpoint, now + wait_});
  }

  // Whom to dial now.
  std::optional<Endpoint> next(Time now) {
    while (!seekers_.empty() && now >= seekers_.front().due + kForget) seekers_.pop_front();
    if (now < next_timeout()) return std::nullopt;
    const Endpoint endpoint = seekers_.front().endpoint;
    seekers_.pop_front();
    next_ = now + kGap;
    return endpoint;
  }
  Time next_timeout() const {
    return seekers_.empty() ? kNever : std::max(seekers_.front().due, next_);
  }

 private:
  struct Seeker {
    Endpoint endpoint;
    Time due;
  };
  std::deque<Seeker> seekers_;
  Time reached_until_ = Time::min(), next_ = Time::min();
  Duration wait_ = kWait;
};

}  // namespace p2p::peer
