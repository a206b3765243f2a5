// For LD_PRELOAD: while the file LOOP_WATCH_LOG exists, each sync, sleep or write of data on the
// main thread, which runs the event loop, is noted there.
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <ctime>

namespace {

template <typename... Arguments>
long watched(const char* name, long number, Arguments... arguments) {
  const char* const path = std::getenv("LOOP_WATCH_LOG");
  if (path != nullptr && gettid() == getpid()) {
    if (const int log = open(path, O_WRONLY | O_APPEND | O_CLOEXEC); log >= 0) {
      dprintf(log, "%s in process %d\n", name, getpid());
      close(log);
    }
  }
  return syscall(number, arguments...);
}

}  // namespace

extern "C" {

int fsync(int fd) { return static_cast<int>(watched("fsync", SYS_fsync, fd)); }
int fdatasync(int fd) { return static_cast<int>(watched("fdatasync", SYS_fdatasync, fd)); }
int syncfs(int fd) noexcept { return static_cast<int>(watched("syncfs", SYS_syncfs, fd)); }
int nanosleep(const timespec* time, timespec* left) {
  return static_cast<int>(watched("nanosleep", SYS_nanosleep, time, left));
}
ssize_t pwrite(int fd, const void* bytes, size_t count, off_t offset) {
  return watched("pwrite", SYS_pwrite64, fd, bytes, count, offset);
}
}
