// One participant of a `p2p cp`: it seeds or fetches as the frames on its stdin say.
#pragma once

#include <string>

namespace p2p::copy {

struct HostOptions {
  unsigned version = 0, timeout_seconds = 0;
  std::string home, connection;  // of the login, which sudo does not pass on
};

// Ends the process when stdin ends or stays silent.
[[noreturn]] void run_host(HostOptions options);

}  // namespace p2p::copy
