// For LD_PRELOAD: each write at an offset, and each mkdir(), takes a tenth of a second.
#include <fcntl.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <unistd.h>

extern "C" ssize_t pwrite(int fd, const void* bytes, size_t count, off_t offset) {
  usleep(100'000);
  return syscall(SYS_pwrite64, fd, bytes, count, offset);
}

extern "C" int mkdir(const char* path, mode_t mode) {
  usleep(100'000);
  return static_cast<int>(syscall(SYS_mkdirat, AT_FDCWD, path, mode));
}
