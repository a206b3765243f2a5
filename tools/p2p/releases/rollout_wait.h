// The flag --wait of `publish` and `releases`: shows a rollout's progress, and its outcome.
#pragma once

#include <string>
#include <vector>

#include "release/wait_rules.h"
#include "tools/p2p/commands.h"

namespace p2p::cli {

inline constexpr Duration kWaitPollInterval = std::chrono::milliseconds(500);

// Adds --wait, --timeout and --max-failed. Their variables are the command's own, since the bare
// names are common.
void add_wait_options(CommandSpec& command, WaitOptions& options);

Result<Tolerance> read_tolerance(const WaitOptions& options);

// Reports a timeout before there is a rollout to wait for. Returns kTimedOut.
int time_out(const std::string& message);

// Names the hosts on which only root can read some files, and the remedy. That is no failure, since
// their service may run as root.
void warn_of_root_only(std::vector<HostReport> hosts);

class RolloutDisplay {
 public:
  RolloutDisplay(std::string name, const Release& release, bool json, Tolerance tolerance);

  void show(const RolloutProgress& progress);
  // Prints the outcome, and returns its exit code. A rollout that is still running has timed out.
  int finish();

 private:
  std::string name_;
  bool json_;
  Tolerance tolerance_;
  RolloutProgress last_;
  Time repeat_at_{};
};

}  // namespace p2p::cli
