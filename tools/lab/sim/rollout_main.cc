// p2p-rollout-sim: checks the invariants of rollouts in random histories, and in scripts.
#include <cstdio>
#include <functional>
#include <iostream>
#include <map>
#include <string>
#include <vector>

#include "absl/strings/numbers.h"
#include "tools/lab/sim/rollout_properties.h"
#include "tools/lab/sim/rollout_world.h"

namespace {

using namespace p2p::sim;

constexpr std::uint64_t kMaxShownViolations = 50;
constexpr const char* kUsage =
    "usage: p2p-rollout-sim [--runs 100000 | --orders N --depth N] [--seed 1] [--trace]\n"
    "Runs random histories, with the seeds from --seed on: an odd seed draws any commands and\n"
    "faults, and an even one a script with harmless events. --orders runs every script with three\n"
    "hosts and up to --depth events instead. --trace runs one seed, and prints its events.\n";

}  // namespace

int main(int argc, char** argv) {
  std::map<std::string, std::uint64_t> numbers = {
      {"--runs", 100'000}, {"--seed", 1}, {"--orders", 0}, {"--depth", 1}};
  std::ostream* trace = nullptr;
  const std::vector<std::string> words(argv + 1, argv + argc);
  for (std::size_t i = 0; i < words.size(); ++i) {
    const auto number = numbers.find(words[i]);
    if (words[i] == "--trace") {
      trace = &std::cout;
    } else if (number == numbers.end() || ++i == words.size() ||
               !absl::SimpleAtoi(words[i], &number->second)) {
      std::fputs(kUsage, stderr);
      return 2;
    }
  }
  const std::uint64_t first_seed = numbers["--seed"];

  RolloutCounts counts;
  ScriptCounts scripts;
  std::uint64_t runs = 0, violations = 0;
  const auto run = [&](std::uint64_t seed, const RolloutScript* script) {
    if (seed < first_seed || (trace != nullptr && seed != first_seed)) return;
    ++runs;
    try {
      script != nullptr ? check_script(*script, scripts, trace)
                        : run_rollout_history(seed, counts, trace);
    } catch (const RolloutViolation& violation) {
      if (++violations <= kMaxShownViolations)
        std::cout << "--seed " << seed << ": " << violation.what()
                  << (script != nullptr ? ": " + script->text() : "") << "\n";
    }
  };
  if (numbers["--orders"] > 0) {
    for_each_script(numbers["--orders"], numbers["--depth"],
                    [&](const RolloutScript& script) { run(script.seed, &script); });
  } else {
    for (std::uint64_t seed = first_seed; seed < first_seed + numbers["--runs"]; ++seed) {
      const RolloutScript script = draw_script(seed);
      run(seed, seed % 2 == 0 ? &script : nullptr);
    }
  }
  std::cout << runs << " histories, " << violations << " with a violation\n"
            << scripts.scripts << " scripts with " << scripts.events << " harmless events; "
            << scripts.exceptions << " ended otherwise after an ambiguous outage\n"
            << scripts.probations << " probations and " << scripts.flapping
            << " flapping releases were checked\n";
  if (counts.commands > 0)
    std::cout << "the others: " << counts.commands << " commands, of which "
              << counts.failed_commands << " failed and " << counts.rewrites
              << " wrote again after a conflict\n"
              << counts.faults << " faults, " << counts.switches << " switches, "
              << counts.passed_stages << " times a host saw a canary stage pass\n"
              << counts.limited_switches << " switches under --max-unavailable, " << counts.forks
              << " forks seen, " << counts.migrations << " migrated folders, "
              << counts.failed_preparations << " failures of --before\n"
              << "--wait: " << counts.rolled_out << " rolled out, " << counts.failed_rollouts
              << " failed\n";
  return violations == 0 ? 0 : 1;
}
