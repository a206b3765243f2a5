// Reads the requirements of a p2p binary, so that `cp` can tell which hosts can run it.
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
