// For LD_PRELOAD: all files seem to be on the file system that IMITATED_DISK names, as far as its
// source and bug reports describe it. Each process counts as a host.
#include <dirent.h>
#include <fcntl.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <cerrno>
#include <climits>
#include <cstdarg>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <string>

namespace {

enum Quirk : unsigned {
  kLocalLocks = 1,
  kWholeSeconds = 2,
  kNoRenameFlags = 4,
  kOpenFilesStay = 8,
  kRealms = 16,      // each folder has a quota, which no rename leaves
  kProjects = 32,    // each folder "model" or "logs" is a project, which no rename or link enters
  kBusyClones = 64,  // a file that was just written cannot be cloned yet
};

struct Disk {
  const char* name;
  long type;
  unsigned quirks;
};
constexpr Disk kDisks[] = {
    {"gpfs", 0x47504653, kLocalLocks | kNoRenameFlags},
    {"lustre", 0xbd00bd0, kWholeSeconds | kNoRenameFlags},
    {"beegfs", 0x19830326, kLocalLocks | kWholeSeconds | kNoRenameFlags | kOpenFilesStay},
    {"cephfs", 0xc36400, kNoRenameFlags | kRealms},
    {"xfs", 0x58465342, kProjects},
    {"zfs", 0x2fc12fc1, kBusyClones},
};

const Disk& disk() {
  for (const Disk& each : kDisks)
    if (std::strcmp(each.name, std::getenv("IMITATED_DISK")) == 0) return each;
  std::abort();
}

bool has(Quirk quirk) { return (disk().quirks & quirk) != 0; }
int call(long number, auto... arguments) { return static_cast<int>(syscall(number, arguments...)); }

int fail(int why) {
  errno = why;
  return -1;
}

// Ends in a slash.
std::string folder_of(int at, const std::string& path) {
  const int fd =
      openat(at, (path.substr(0, path.rfind('/') + 1) + ".").c_str(), O_PATH | O_CLOEXEC);
  char real[PATH_MAX] = {};
  const bool is_found = realpath(("/proc/self/fd/" + std::to_string(fd)).c_str(), real) != nullptr;
  close(fd);
  return is_found ? std::string(real) + "/" : "";
}

// The folders that p2p makes for itself inherit the quota of their parent.
std::string quota_of(std::string folder) {
  if (const auto own = folder.find(".p2p-partial/"); own != std::string::npos)
    folder.resize(folder.rfind('/', own) + 1);
  while (has(kProjects) && !folder.empty() && !folder.ends_with("/model/") &&
         !folder.ends_with("/logs/"))
    folder.pop_back();
  return folder;
}

bool enters_project(int from, const char* old_path, int to, const char* new_path) {
  const char* const slash = std::strrchr(old_path, '/');
  return has(kProjects) &&
         quota_of(folder_of(from, old_path) + (slash != nullptr ? slash + 1 : old_path) + "/") !=
             quota_of(folder_of(to, new_path));
}

bool is_open_here(int at, const char* path) {
  struct stat file = {}, each = {};
  if (fstatat(at, path, &file, AT_SYMLINK_NOFOLLOW) != 0 || !S_ISREG(file.st_mode)) return false;

  bool is_open = false;
  DIR* const all = opendir("/proc/self/fd");
  while (const dirent* const entry = readdir(all))
    is_open |= fstatat(dirfd(all), entry->d_name, &each, 0) == 0 && each.st_ino == file.st_ino &&
               each.st_dev == file.st_dev;
  closedir(all);
  return is_open;
}

int with_type(int result, struct statfs* out) {
  out->f_type = disk().type;
  return result;
}

}  // namespace

extern "C" {

int statfs(const char* path, struct statfs* out) {
  return with_type(call(SYS_statfs, path, out), out);
}
int fstatfs(int fd, struct statfs* out) { return with_type(call(SYS_fstatfs, fd, out), out); }
int flock(int fd, int how) { return has(kLocalLocks) ? 0 : call(SYS_flock, fd, how); }

int ioctl(int fd, unsigned long request, ...) {
  va_list rest;
  va_start(rest, request);
  void* const argument = va_arg(rest, void*);
  va_end(rest);

  constexpr auto kClone = _IOW(0x94, 9, int);
  if (request == kClone && has(kBusyClones)) return fail(EAGAIN);
  return call(SYS_ioctl, fd, request, argument);
}

int fstatat(int at, const char* path, struct stat* out, int flags) {
  const int result = call(SYS_newfstatat, at, path, out, flags);
  if (has(kWholeSeconds)) out->st_mtim.tv_nsec = out->st_ctim.tv_nsec = 0;
  return result;
}
int fstat(int fd, struct stat* out) { return fstatat(fd, "", out, AT_EMPTY_PATH); }
int stat(const char* path, struct stat* out) { return fstatat(AT_FDCWD, path, out, 0); }
int lstat(const char* path, struct stat* out) {
  return fstatat(AT_FDCWD, path, out, AT_SYMLINK_NOFOLLOW);
}

// A binary for glibc 2.28 calls these.
// NOLINTBEGIN
int __fxstatat(int, int at, const char* path, struct stat* out, int flags) {
  return fstatat(at, path, out, flags);
}
int __fxstat(int, int fd, struct stat* out) { return fstat(fd, out); }
int __xstat(int, const char* path, struct stat* out) { return stat(path, out); }
int __lxstat(int, const char* path, struct stat* out) { return lstat(path, out); }
// NOLINTEND

int renameat2(int from, const char* old_path, int to, const char* new_path, unsigned flags) {
  // The kernel decides these two before it asks the file system.
  if (std::strcmp(old_path, ".") == 0)
    return call(SYS_renameat2, from, old_path, to, new_path, flags);
  if (struct stat there{};
      flags == RENAME_NOREPLACE && fstatat(to, new_path, &there, AT_SYMLINK_NOFOLLOW) == 0)
    return fail(EEXIST);

  const std::string source = folder_of(from, old_path), target = folder_of(to, new_path);
  if (flags != 0 && has(kNoRenameFlags)) return fail(EINVAL);
  if (has(kOpenFilesStay) && source != target && is_open_here(from, old_path)) return fail(EBUSY);
  if (has(kRealms) && quota_of(source) != quota_of(target)) return fail(EXDEV);
  if (enters_project(from, old_path, to, new_path)) return fail(EXDEV);
  if (flags == RENAME_EXCHANGE && enters_project(to, new_path, from, old_path))
    return fail(EXDEV);  // NOLINT
  return call(SYS_renameat2, from, old_path, to, new_path, flags);
}
int renameat(int from, const char* old_path, int to, const char* new_path) {
  return renameat2(from, old_path, to, new_path, 0);
}
int rename(const char* old_path, const char* new_path) {
  return renameat(AT_FDCWD, old_path, AT_FDCWD, new_path);
}

int linkat(int from, const char* old_path, int to, const char* new_path, int flags) {
  return enters_project(from, old_path, to, new_path)
             ? fail(EXDEV)
             : call(SYS_linkat, from, old_path, to, new_path, flags);
}

}  // extern "C"
