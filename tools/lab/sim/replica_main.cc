// p2p-replica-sim: replication under churn, and under random faults, in virtual time.
#include <cinttypes>
#include <cstdio>
#include <string>

#include "absl/strings/numbers.h"
#include "tools/lab/sim/replica_lifecycle.h"
#include "tools/lab/sim/replica_scenarios.h"
#include "tools/lab/sim/replica_world.h"

namespace {

using namespace p2p::sim;

constexpr char kUsage[] =
    "usage: p2p-replica-sim churn [AGENTS [CONTENTS [SEED]]]   a tenth replaced, then a zone lost\n"
    "       p2p-replica-sim random [RUNS [SEED]]               one run prints its steps\n"
    "       p2p-replica-sim life [RUNS [SEED]]                 the same for the life of a fleet\n";

int churn(std::uint64_t agents, std::uint64_t contents, std::uint64_t seed) {
  const ChurnFigures figures = run_replica_churn(seed, agents, contents);
  std::printf(
      "contents lost                          %zu\n"
      "moved / necessary, hosts replaced      %.3f\n"
      "moved / necessary, zone lost           %.3f\n"
      "seconds until the zone is repaired     %.0f\n"
      "replicas of the fullest host / mean    %.2f\n",
      figures.lost, figures.replacing_ratio, figures.zone_loss_ratio, figures.zone_repair_seconds,
      figures.fullest_over_mean);
  return figures.lost > 0 ? 1 : 0;
}

int histories(std::size_t (*run)(std::uint64_t, bool), std::uint64_t runs, std::uint64_t first) {
  std::size_t checked = 0, violations = 0;
  for (std::uint64_t seed = first; seed < first + runs; ++seed) {
    try {
      checked += run(seed, runs == 1);
    } catch (const ReplicaViolation& violation) {
      ++violations;
      std::printf("seed %" PRIu64 ": %s\n", seed, violation.what());
    }
  }
  std::printf("%" PRIu64 " histories, %zu requests checked, %zu violations\n", runs, checked,
              violations);
  return violations > 0 ? 1 : 0;
}

}  // namespace

int main(int argc, char** argv) {
  const std::string what = argc > 1 ? argv[1] : "";
  std::vector<std::uint64_t> numbers = {1000, 5000, 1};
  if (what != "churn") numbers = {2000, 1};
  bool is_valid =
      (what == "churn" || what == "random" || what == "life") && argc - 2 <= std::ssize(numbers);
  for (int i = 2; is_valid && i < argc; ++i)
    is_valid = absl::SimpleAtoi(argv[i], &numbers[static_cast<std::size_t>(i - 2)]);
  if (!is_valid || (what == "churn" && (numbers[0] < 20 || numbers[1] == 0))) {
    std::fputs(kUsage, stderr);
    return 2;
  }
  try {
    return what == "churn" ? churn(numbers[0], numbers[1], numbers[2])
                           : histories(what == "life" ? run_replica_lifecycle : run_replica_history,
                                       numbers[0], numbers[1]);
  } catch (const ReplicaViolation& violation) {
    std::printf("violation: %s\n", violation.what());
    return 1;
  }
}
