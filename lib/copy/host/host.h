// One participant of a `p2p cp`: it seeds or fetches as the frames on its stdin say.
#pragma once

#include <optional>
#include <string>

namespace p2p::copy {

struct HostOptions {
  unsigned version = 0, timeout_seconds = 0;
  std::string home, connection;  // of the login, which sudo does not pass on
  // The socket of the host's agent; empty for the default ones. Nothing: it uses no agent.
  std::optional<std::string> agent;
};

// Ends the process when stdin ends or stays silent.
[[noreturn]] void run_host(HostOptions options);

}  // namespace p2p::copy
