// Runs the plan of a `p2p cp` on real shells, and shows its progress and result.
#pragma once

#include "copy/coordinator.h"
#include "copy/ssh_command.h"

namespace p2p::cli {

struct CopyRunOptions {
  copy::SshCommand ssh;
  std::string own_agent;  // the socket of this host's agent, unless it is the default
  bool as_root = false, json = false;
  bool has_proxy = false;  // a jump host or a ProxyCommand
};

// Blocks until all hosts have ended, or until Ctrl-C.
Status run_copy(const copy::Coordinator::Plan& plan, const CopyRunOptions& options);

}  // namespace p2p::cli
