// One random history of a name in virtual time: operators publish good and bad releases, roll back
// and promote, while hosts, owners and publishers fail. Followers and publishers are the product's
// cores. Owners and connections are modelled, so that nothing has to be signed. Some
// histories start from the folders and the signed list that versions 0.1 and 0.2 have left.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <ostream>
#include <vector>

#include "release/rollout_observer.h"
#include "tools/lab/sim/rollout_checker.h"

namespace p2p::sim {

struct RolloutCounts {
  std::uint64_t commands = 0, failed_commands = 0, rewrites = 0, faults = 0, switches = 0;
  std::uint64_t passed_stages = 0, rolled_out = 0, failed_rollouts = 0;
  std::uint64_t limited_switches = 0, forks = 0, migrations = 0, failed_preparations = 0;
};

// Adds to `counts`, and throws RolloutViolation. `trace`, if set, gets a line for each event.
void run_rollout_history(std::uint64_t seed, RolloutCounts& counts, std::ostream* trace = nullptr);

// The same world, in which nothing happens but what the caller does. All hosts have a health check.
// run_for() throws RolloutViolation if a host breaks guarantee 7.
class ScriptedFleet {
 public:
  virtual ~ScriptedFleet() = default;

  virtual Time now() const = 0;
  virtual void after(Duration delay, std::function<void()> what) = 0;
  virtual void run_for(Duration duration) = 0;

  virtual void add_host(bool rolls_back) = 0;
  // Every command fails on it.
  virtual void add_broken_host() = 0;
  // Its checks fail for so long.
  virtual void add_slow_host(bool rolls_back, Duration boot_time) = 0;
  // This share of all checks fails from now on, but never two in a row.
  virtual void fail_checks(double share) = 0;
  // From now on, all hosts have a --before that takes up to this time.
  virtual void add_before(Duration longest) = 0;
  virtual void fail_next_command(std::size_t host) = 0;
  virtual void stop_host(std::size_t host, bool is_orderly,
                         std::optional<Duration> restart_after) = 0;
  virtual void stop_owner(std::size_t owner, bool loses_disk, Duration down_for) = 0;
  // All commands and checks fail for so long.
  virtual void fail_dependency(Duration duration) = 0;
  virtual void fail_fetches(Duration duration) = 0;
  // Publishes, and waits for the rollout. `signs`: its outcome, as `publish --wait` does.
  virtual void order(const ListChange& change, bool signs) = 0;

  // The result of the last order's command.
  virtual RolloutProgress::Outcome outcome() const = 0;
  // As `p2p releases` shows it.
  virtual ReleaseList history() const = 0;
  virtual const std::vector<HostFacts>& hosts() const = 0;
  // Whether an outage has hit hosts on the newest release while no other host was left to compare
  // with, or in its probation. The release may show as failed for so long.
  virtual bool had_blind_outage() const = 0;
  // And it hit a host that rolls back, or hosts that had just switched: guarantee 7's exceptions.
  virtual bool had_ambiguous_outage() const = 0;
};
std::unique_ptr<ScriptedFleet> make_fleet(std::uint64_t seed, std::size_t owners,
                                          std::ostream* trace);

}  // namespace p2p::sim
