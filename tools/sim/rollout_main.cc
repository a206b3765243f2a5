// p2p-rollout-sim: checks the invariants of rollouts in random histories.
#include <cstdio>
#include <iostream>
#include <string>
#include <vector>

#include "absl/strings/numbers.h"
#include "tools/sim/rollout_world.h"

namespace {

constexpr std::uint64_t kMaxShownViolations = 50;
constexpr const char* kUsage =
    "usage: p2p-rollout-sim [--runs 100000] [--seed 1] [--trace]\n"
    "Runs random histories, with the seeds from --seed on. --trace runs one, and prints its "
    "events.\n";

}  // namespace

int main(int argc, char** argv) {
  std::uint64_t runs = 100'000, first_seed = 1;
  bool traces = false;
  const std::vector<std::string> words(argv + 1, argv + argc);
  for (std::size_t i = 0; i < words.size(); ++i) {
    std::uint64_t* const number = words[i] == "--runs"   ? &runs
                                  : words[i] == "--seed" ? &first_seed
                                                         : nullptr;
    if (words[i] == "--trace") {
      traces = true;
    } else if (number == nullptr || ++i == words.size() || !absl::SimpleAtoi(words[i], number)) {
      std::fputs(kUsage, stderr);
      return 2;
    }
  }
  if (traces) runs = 1;

  p2p::sim::RolloutCounts counts;
  std::uint64_t violations = 0;
  for (std::uint64_t seed = first_seed; seed < first_seed + runs; ++seed) {
    try {
      p2p::sim::run_rollout_history(seed, counts, traces ? &std::cout : nullptr);
    } catch (const p2p::sim::RolloutViolation& violation) {
      if (++violations <= kMaxShownViolations)
        std::cout << "--seed " << seed << ": " << violation.what() << "\n";
    }
  }
  std::cout << runs << " histories, " << violations << " with a violation\n"
            << counts.commands << " commands, of which " << counts.failed_commands << " failed and "
            << counts.rewrites << " wrote again after a conflict\n"
            << counts.faults << " faults, " << counts.switches << " switches, "
            << counts.passed_stages << " times a host saw a canary stage pass\n"
            << counts.limited_switches << " switches under --max-unavailable, " << counts.forks
            << " forks seen, " << counts.upgrades << " upgrades\n"
            << "--wait: " << counts.rolled_out << " rolled out, " << counts.failed_rollouts
            << " failed\n";
  return violations == 0 ? 0 : 1;
}
