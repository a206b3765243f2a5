// ShellErrors: finds the cause of a failed login in the stderr of ssh or its replacement. ssh's
// exit code is the same for every failure. It does no I/O.
#pragma once

#include <cstddef>
#include <deque>
#include <string>
#include <string_view>

namespace p2p::copy {

// Behind a jump host, each of the two ssh says something.
inline constexpr std::size_t kKeptErrorLines = 3;

// Whether this line of OpenSSH's log says that one side has refused the other's key or password.
bool is_ssh_refusal(std::string_view line);

class ShellErrors {
 public:
  void add(std::string_view line);

  bool has_refusal() const { return has_refusal_; }
  // The last lines that are no warnings, up to a refusal.
  std::string cause() const;

 private:
  std::deque<std::string> lines_;
  bool has_refusal_ = false;
};

}  // namespace p2p::copy
