// JumpHost: prepares the logins of `p2p cp` that go through one.
//
// ssh reaches a jump host by a second ssh, which gets none of its options, only its configuration
// file. So the hosts use a temporary one that forbids prompts, a quiet log and new masters. If the
// jump host needs a password or a second factor, it asks once, and all hosts share that connection.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "copy/ssh_command.h"
#include "os/temp_folder.h"

namespace p2p::copy {

class JumpHost {
 public:
  // For the first of `hosts` that has a ProxyJump or ProxyCommand; null if none has. It changes
  // `ssh`, which is valid for as long as the result lives. Blocks, and may use the terminal.
  static Result<std::unique_ptr<JumpHost>> open(SshCommand& ssh,
                                                const std::vector<std::string>& hosts);
  ~JumpHost();

  // Empty unless the login has failed. Retrying it might lock the account.
  const std::string& failure() const { return failure_; }

 private:
  Status prepare(SshCommand& ssh, const std::string& host, const std::string& chain);
  bool run_ssh(std::vector<std::string> options, bool may_ask = false) const;

  std::unique_ptr<TemporaryFolder> folder_;
  std::vector<std::string> arguments_;  // of ssh, for the jump host
  std::string socket_, failure_;
};

}  // namespace p2p::copy
