#pragma once

#include <unistd.h>

#include <array>
#include <climits>
#include <string>

namespace p2p {

// Empty if the system does not tell it.
inline std::string host_name() {
  std::array<char, HOST_NAME_MAX + 1> name{};
  return gethostname(name.data(), name.size() - 1) == 0 ? name.data() : "";
}

}  // namespace p2p
