// ShellCommand: one run of a user's command by sh, with a timeout. Destroying it ends the command,
// and later jobs of the folder's thread wait for that.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "net/jobs.h"
#include "os/child_process.h"
#include "os/rooted.h"

namespace p2p::release {

struct CommandOptions {
  enum class Output {
    kPassOn,   // it goes straight to our stderr
    kCopy,     // the same through this process, which keeps the end of it
    kCapture,  // only the end of it is kept
  };
  ChildOptions child = {};
  Duration timeout{};  // 0: none
  Output output = Output::kPassOn;
};

struct CommandResult {
  std::optional<int> exit_code;  // none: it timed out
  std::string output;            // its end, without secrets

  bool has_succeeded() const { return exit_code == 0; }
};

class ShellCommand {
 public:
  // `on_end` never runs within a call, and may destroy this object.
  ShellCommand(net::Loop& loop, net::JobThreads& thread, CommandOptions options,
               std::function<void(const CommandResult&)> on_end);
  ~ShellCommand();

  Status start(const std::string& command);

 private:
  void poll();
  void read_output();
  void release();

  net::JobThreads& thread_;
  CommandOptions options_;
  std::function<void(const CommandResult&)> on_end_;
  std::shared_ptr<ChildProcess> child_;
  Fd pipe_;
  std::string tail_;
  Time deadline_ = kNever;  // of the next signal
  bool has_timed_out_ = false;
  net::Timer timer_;
};

}  // namespace p2p::release
