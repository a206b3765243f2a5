// ChildProcess: a program that runs beside this one.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/result.h"

namespace p2p {

// Time between SIGTERM and SIGKILL.
inline constexpr std::chrono::seconds kChildGracePeriod{5};

struct ChildOptions {
  std::map<std::string, std::string> environment = {};  // overrides inherited variables
  // In its own process group, the child is terminated together with its descendants, but cannot
  // read from the terminal.
  bool own_group = false;
  bool silent = false;  // discard its output, which otherwise goes to our stderr
  int output = -1;      // if set, the descriptor that becomes its stdout
  int input = -1;       // if set, the descriptor that replaces /dev/null as its stdin
  int errors = -1;      // if set, the descriptor that becomes its stderr
  // With `own_group`: opening /dev/tty fails, so a prompt cannot stop the child for ever.
  bool own_session = false;
};

class ChildProcess {
 public:
  // The first argument is looked up in PATH.
  static Result<ChildProcess> start(std::vector<std::string> arguments,
                                    const ChildOptions& options);
  ChildProcess(ChildProcess&& other) noexcept
      : id_(std::exchange(other.id_, 0)),
        own_group_(other.own_group_),
        exit_code_(other.exit_code_) {}
  // Terminates a running child and waits for it. Daemons that a finished child left behind go on.
  ~ChildProcess();

  pid_t id() const { return id_; }
  // The exit code, or 128 plus the number of the fatal signal. Nothing while the child runs.
  std::optional<int> poll();
  int wait();
  // Signals a running child, and its descendants if it has its own group.
  void send_signal(int number) const;

 private:
  ChildProcess(pid_t id, bool own_group) : id_(id), own_group_(own_group) {}
  void reap(int flags);

  pid_t id_;  // 0 once reaped
  bool own_group_;
  int exit_code_ = 1;
};

// Runs a program to its end, and returns its stdout. Nothing if it fails.
std::optional<std::string> output_of(std::vector<std::string> arguments, int input = -1);

}  // namespace p2p
