// Scheduler: shares one host's link among its swarms; sans-IO. It has a Budget of upload slots and
// one of requests, and each Swarm holds a claim on both.
//
// Order of calls: an input to one swarm may free a budget that another waits for. So after each
// input, call poll_woken() until it is empty, and Swarm::on_timeout() of each swarm that it names.
// The scheduler needs no timer: a waiting swarm sets its own.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>

#include "base/time.h"
#include "peer/tuning.h"

namespace p2p::peer {

class Budget;

// The driver's name for a swarm, unique on its host. It breaks ties between swarms of equal rank,
// so all hosts should sort the tags of their contents alike.
using SwarmTag = std::uint64_t;

class Scheduler {
 public:
  explicit Scheduler(const Tuning& tuning = {});
  ~Scheduler();

  std::optional<SwarmTag> poll_woken(Time now);

  const Tuning& tuning() const { return tuning_; }
  Budget& uploads() { return *uploads_; }
  Budget& requests() { return *requests_; }

 private:
  const Tuning tuning_;
  std::unique_ptr<Budget> uploads_, requests_;
};

}  // namespace p2p::peer
