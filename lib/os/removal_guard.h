// RemovalGuard: removes a folder if this process dies without destroying the guard, even by
// SIGKILL.
#pragma once

#include <sys/types.h>

#include <filesystem>

#include "os/rooted.h"

namespace p2p {

// A shell in a session of its own waits for the end of a pipe. Without /bin/sh, it does nothing.
class RemovalGuard {
 public:
  explicit RemovalGuard(const std::filesystem::path& folder);
  RemovalGuard(const RemovalGuard&) = delete;
  ~RemovalGuard();

 private:
  Fd pipe_;
  pid_t shell_ = 0;
};

}  // namespace p2p
