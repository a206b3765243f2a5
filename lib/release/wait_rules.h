// How long `--wait` follows a rollout, and what it reports at the end. It does no I/O.
#pragma once

#include "base/exit_code.h"
#include "release/rollout_observer.h"

namespace p2p {

// Without --timeout, a rollout gets this long plus its bake time.
inline constexpr Duration kDefaultRolloutTimeout = std::chrono::minutes(20);

struct WaitOptions {
  bool wait = false, json = false;
  std::optional<double> timeout_seconds;

  Time deadline(Time start, const Release& release) const;
};

struct WaitEnding {
  ExitCode code;
  const char* key;
  const char* text;
};
// For all three, a rollout that is still running has timed out.
WaitEnding ending_of(RolloutProgress::Outcome outcome);
std::vector<HostReport> late_hosts(const RolloutProgress& progress);
std::string closing_text(const std::string& name, const RolloutProgress& progress);

}  // namespace p2p
