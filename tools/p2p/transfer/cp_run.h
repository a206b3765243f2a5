// Runs the plan of a `p2p cp` on real shells, and shows its progress and result.
#pragma once

#include "copy/coordinator.h"
#include "copy/ssh_command.h"
#include "tools/p2p/transfer/cp_stage.h"

namespace p2p::cli {

struct CopyRunOptions {
  copy::SshCommand ssh;
  std::string own_agent;  // the socket of this host's agent, unless it is the default
  bool as_root = false, json = false;
  bool has_proxy = false;  // a jump host or a ProxyCommand
};

// Blocks until all hosts have ended, or until Ctrl-C. `stage` is null unless the source is a link
// or a URL.
Status run_copy(copy::Coordinator::Plan plan, const CopyRunOptions& options, CopyStage* stage);

}  // namespace p2p::cli
