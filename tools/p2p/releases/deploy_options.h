// The flags that `follow` and `deploy` share, and their choice of an agent.
#pragma once

#include <string>
#include <vector>

#include "release/deployment.h"
#include "tools/p2p/network_options.h"

namespace p2p::cli {

struct InstallOptions : NetworkOptions {
  std::string then;
  unsigned keep = 3;
  double timeout_seconds = 30;
  CopyMode copy = CopyMode::kAuto;
  bool same_owner = false;
  std::vector<std::string> older;
  PartPatterns part;

  release::DeployOptions for_deployment() const;
};

// Adds the flags that `fetch` has too, and lets them inherit its variables and configuration.
// --same-owner inherits nothing: its variable is the command's own.
void add_install_options(CommandSpec& command, InstallOptions& options);

// As choose_agent(), but waits until `deadline` for an agent that is named or whose systemd unit is
// enabled: after a boot it may still be starting. The caller sets the engine.
Result<release::Backend> choose_backend(const InstallOptions& options, Time deadline);

}  // namespace p2p::cli
