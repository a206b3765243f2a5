// How long `--wait` follows a rollout, and what it reports at the end. It does no I/O.
#pragma once

#include "base/exit_code.h"
#include "release/rollout_observer.h"

namespace p2p {

// Without --timeout, a rollout gets this long plus its bake time.
inline constexpr Duration kDefaultRolloutTimeout = std::chrono::minutes(20);

// How many hosts that are up may fail in a successful wait. At most one of the two is set.
struct Tolerance {
  std::uint32_t hosts = 0;
  double percent = 0;

  // From the value of --max-failed, such as "2" or "10%".
  static Result<Tolerance> parse(const std::string& text);
  bool is_exceeded(const RolloutProgress& progress) const;
};

struct WaitOptions {
  bool wait = false, json = false;
  std::optional<double> timeout_seconds;
  std::string max_failed = "0";

  Time deadline(Time start, const Release& release) const;
};

struct WaitEnding {
  ExitCode code;
  const char* key;
  const char* text;
};
// A hook that fails once and succeeds at its retry does not change the ending.
bool has_ended(const RolloutProgress& progress, const Tolerance& tolerance);
// For all three, a rollout that is still running has timed out.
WaitEnding ending_of(const RolloutProgress& progress, const Tolerance& tolerance);
std::vector<HostReport> late_hosts(const RolloutProgress& progress);
std::string closing_text(const std::string& name, const RolloutProgress& progress,
                         const Tolerance& tolerance = {});

}  // namespace p2p
