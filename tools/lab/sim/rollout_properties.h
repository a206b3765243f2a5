// Properties of rollouts, checked on scripts of orders and of events that say nothing about a
// release (docs/testing.md):
//
//   8  harmless events change no outcome
//   9  every rollout ends, and so does the probation of a good release
//   10 a release that degrades on its first canary passes no later stage
#pragma once

#include <cstdint>
#include <functional>
#include <ostream>
#include <string>
#include <vector>

#include "base/time.h"

namespace p2p::sim {

// It begins with a good release that is healthy on all hosts. Each order is given when the rollout
// before it has ended.
struct RolloutScript {
  struct Order {
    enum class Kind { kGood, kFails, kDegrades, kRollBack } kind = Kind::kGood;
    enum class Plan { kAll, kCanary, kLimit, kWaves } plan = Plan::kAll;
    bool waits = true;   // by `publish --wait`; otherwise by `releases --wait`, which signs nothing
    bool rests = false;  // its probation passes before anything else happens
    bool is_in_outage = false;  // which began before the order, and ends soon after it
  };
  struct Event {
    enum class Kind {
      kRestart,
      kCrash,  // and restart
      kShutDown,
      kAddHost,
      kPowerLoss,  // of an owner
      kNewOwner,
      kOutage,  // of a dependency of all hosts
      kNoFetch,
      kCommandFails,  // once
      kSlowHosts,     // double the fleet
    } kind = Kind::kRestart;
    std::size_t target = 0;  // a host or an owner
    std::size_t order = 0;
    Duration at{};  // after the order was given
    Duration lasts{};
  };

  std::uint64_t seed = 1;  // of latencies, host ids and the durations of commands
  std::size_t hosts = 3, owners = 1;
  bool rolls_back = false;
  std::vector<Order> orders = {};
  std::vector<Event> events = {};
  bool has_flaky_checks = false, has_broken_host = false;
  bool ends_with_flapping = false;  // a last release, for property 10

  std::string text() const;
};

struct ScriptCounts {
  std::uint64_t scripts = 0, events = 0;
  std::uint64_t exceptions = 0;  // ended otherwise after an outage that looks like a bad release
  std::uint64_t probations = 0, flapping = 0;  // that were checked
};

// Throws RolloutViolation. `trace`, if set, gets a line for each event.
void check_script(const RolloutScript& script, ScriptCounts& counts, std::ostream* trace = nullptr);

RolloutScript draw_script(std::uint64_t seed);
// Every script with three hosts, so many orders, and up to `depth` events. Their seeds count up.
void for_each_script(std::size_t orders, std::size_t depth,
                     const std::function<void(const RolloutScript&)>& visit);

}  // namespace p2p::sim
