#include "os/atomic_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <random>
#include <utility>

#include "absl/strings/str_cat.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

// Leaves space for the suffix of a temporary name within NAME_MAX.
constexpr std::size_t kMaxStemBytes = 200;

fs::path folder_of(const fs::path& path) {
  return path.has_parent_path() ? path.parent_path() : fs::path(".");
}

// Random, because containers that share a folder may have the same process id.
std::string unique_name(const std::string& name) {
  thread_local std::random_device random;  // its constructor runs CPUID, which traps in a VM
  return absl::StrCat(name.size() <= kMaxStemBytes ? name : "p2p", ".", random(), "-", random(),
                      ".new");
}

Status sync_folder(int base, const fs::path& relative, const fs::path& shown) {
  const Fd folder(openat(base, relative.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  // A folder without read permission cannot be synced, and some file systems sync no folders.
  if (!folder) return errno == EACCES ? Status() : system_error("open the folder", shown, errno);
  return sync_fd(folder.get(), shown);
}

// Some file systems lack RENAME_NOREPLACE, and others lack hard links.
int rename_without_replacing(int folder, const char* from, const char* to) {
  if (renameat2(folder, from, folder, to, RENAME_NOREPLACE) == 0) return 0;
  if (errno == EEXIST || linkat(folder, from, folder, to, 0) != 0) return -1;
  unlinkat(folder, from, 0);
  return 0;
}

}  // namespace

StagedFile::StagedFile(Fd folder, fs::path path, std::string temporary, const WriteOptions& options)
    : folder_(std::move(folder)),
      path_(std::move(path)),
      temporary_(std::move(temporary)),
      options_(options) {}

StagedFile::~StagedFile() {
  if (folder_ && !is_committed()) unlinkat(folder_.get(), temporary_.c_str(), 0);
}

Result<StagedFile> StagedFile::write(const fs::path& path, std::string_view bytes,
                                     const WriteOptions& options) {
  Fd folder(open(folder_of(path).c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!folder) return system_error("write", path, errno);
  return write_at(std::move(folder), path, bytes, options);
}

Result<StagedFile> StagedFile::write_at(Fd folder, const fs::path& path, std::string_view bytes,
                                        const WriteOptions& options) {
  const std::string name = path.filename().string();
  if (path.empty()) return system_error("write", path, ENOENT);
  if (name.empty()) return exists_error(path.string() + " is a folder; expected a file");
  std::string temporary = options.single_writer ? name + ".new" : unique_name(name);
  if (options.single_writer) P2P_TRY(remove_tree_at(folder.get(), temporary, path.parent_path()));
  const Fd file(
      openat(folder.get(), temporary.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  if (!file) return system_error("write", path, errno);
  StagedFile staged(std::move(folder), path, std::move(temporary), options);
  P2P_TRY(write_all(file.get(), bytes.data(), bytes.size(), 0, path));
  if ((options.owner || options.group) &&
      fchown(file.get(), options.owner.value_or(static_cast<uid_t>(-1)),
             options.group.value_or(static_cast<gid_t>(-1))) != 0)
    return system_error("set the owner and group of", path, errno);
  if (options.mode && fchmod(file.get(), *options.mode) != 0)
    return system_error("set the permissions of", path, errno);
  if (options.sync) P2P_TRY(sync_fd(file.get(), path));
  return staged;
}

Status StagedFile::commit() {
  const int folder = folder_.get();
  const std::string name = path_.filename().string();
  const int renamed = options_.replace
                          ? renameat(folder, temporary_.c_str(), folder, name.c_str())
                          : rename_without_replacing(folder, temporary_.c_str(), name.c_str());
  if (renamed != 0 && errno == EEXIST) return exists_error(path_.string() + " already exists");
  if (renamed != 0) return system_error("write", path_, errno);
  temporary_.clear();
  return options_.sync ? sync_folder(folder, ".", folder_of(path_)) : Status();
}

Status write_file_atomically(const fs::path& path, std::string_view bytes,
                             const WriteOptions& options) {
  P2P_ASSIGN(StagedFile staged, StagedFile::write(path, bytes, options));
  return staged.commit();
}

Status sync_parent_folder(const fs::path& path) {
  const fs::path folder = folder_of(path);
  return sync_folder(AT_FDCWD, folder, folder);
}

}  // namespace p2p
