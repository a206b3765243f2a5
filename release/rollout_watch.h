// RolloutWatch: polls the owners of a name for a RolloutObserver. While it lives, owners that
// restart get the record again.
#pragma once

#include <functional>

#include "net/service_health.h"
#include "release/name_poller.h"
#include "release/rollout_observer.h"

namespace p2p::release {

class RolloutWatch {
 public:
  // `on_progress` runs after each poll, and may destroy the watch. Polls are at least `interval`
  // apart.
  RolloutWatch(net::Loop& loop, OpenSession open, const NameLink& link,
               const VerifiedRecord& record, const Release& release, Duration interval,
               std::function<void(const RolloutProgress&)> on_progress);

 private:
  void on_poll_end(const Result<OwnersPoll>& poll);

  Duration interval_;
  std::function<void(const RolloutProgress&)> on_progress_;
  RolloutObserver observer_;
  net::ServiceHealth health_;
  NamePoller poller_;
  net::Timer timer_;
};

}  // namespace p2p::release
