// SshCommand: how `p2p cp` runs a shell on a host.
#pragma once

#include <string>
#include <vector>

#include "base/result.h"

namespace p2p::copy {

struct SshCommand {
  std::string rsh;  // a shell command in place of ssh
  // The flags of scp.
  std::vector<std::string> identities, options;
  std::string port, jump, config;

  // In rsync, these flags take no value, so the next word may be a path that was meant to be
  // copied. `typed` is the command line. Errors: kUsage.
  Status check(const std::vector<std::string>& typed) const;
  std::vector<std::string> shell_on(const std::string& host) const;
};

}  // namespace p2p::copy
