// What `cp` needs to know of a binary of p2p that it sends to hosts.
#pragma once

#include <istream>
#include <string>

#include "base/result.h"

namespace p2p::copy {

struct Executable {
  std::string bytes;    // without symbols and debug information, which can be most of the file
  std::string machine;  // "x86_64" or "aarch64", as `uname -m` prints it; else empty
  std::string glibc;    // the version that it needs, such as "2.28"
};

// kMalformed unless it is a whole 64-bit ELF file in this machine's byte order.
Result<Executable> read_executable(std::istream& file);

}  // namespace p2p::copy
