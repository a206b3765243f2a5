// The flags that `follow` and `deploy` share, and their choice of an agent.
#pragma once

#include <string>
#include <vector>

#include "release/deployment.h"
#include "tools/p2p/network_options.h"

namespace p2p::cli {

struct InstallOptions : NetworkOptions {
  std::string before, then;
  std::vector<std::string> shared, unshared;
  unsigned keep = 3;
  double timeout_seconds = 30;
  CopyMode copy = CopyMode::kAuto;
  bool same_owner = false;
  std::vector<std::string> older;
  PartPatterns part;

  Result<release::DeployOptions> for_deployment() const;
};

// Adds the flags that `fetch` has too, and lets them inherit its variables and configuration.
// --before, --shared, --unshare and --same-owner inherit nothing: their variables are the command's
// own.
void add_install_options(CommandSpec& command, InstallOptions& options);

// As choose_agent(), but waits until `deadline` for an agent that is named or whose systemd unit is
// enabled: after a boot it may still be starting. The caller sets `own_engine`.
Result<release::Backend> choose_backend(const InstallOptions& options, Time deadline);

}  // namespace p2p::cli
