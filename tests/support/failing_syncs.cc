#include "tests/support/failing_syncs.h"

#include <sys/syscall.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>

namespace {

std::atomic<int> failing = 0;

int sync_or_fail(long call, int fd) {
  if (failing == 0) return static_cast<int>(syscall(call, fd));
  errno = EIO;
  return -1;
}

}  // namespace

// They take the place of the C library's.
extern "C" int fsync(int fd) { return sync_or_fail(SYS_fsync, fd); }
extern "C" int syncfs(int fd) noexcept { return sync_or_fail(SYS_syncfs, fd); }

namespace p2p::test {

FailingSyncs::FailingSyncs() { ++failing; }
FailingSyncs::~FailingSyncs() { --failing; }

}  // namespace p2p::test
