#include "storage/files/file_mover.h"

#include <unistd.h>

#include <array>
#include <climits>
#include <cstdio>

#include "storage/download/partial_folder.h"
#include "storage/files/folders.h"
#include "storage/files/holes.h"
#include "storage/files/metadata.h"

namespace p2p {
namespace {

Status copy_symlink_entry(const NameAt& from, const NameAt& to,
                          const std::filesystem::path& shown) {
  struct stat status {};
  std::array<char, PATH_MAX + 1> target{};
  const bool is_read = fstatat(from.folder, from.name.c_str(), &status, AT_SYMLINK_NOFOLLOW) == 0 &&
                       readlinkat(from.folder, from.name.c_str(), target.data(), PATH_MAX) >= 0;
  if (!is_read || symlinkat(target.data(), to.folder, to.name.c_str()) != 0)
    return system_error("create the symlink", shown, errno);

  P2P_ASSIGN(const Metadata metadata, read_metadata(-1, status, shown));
  return restore_symlink_metadata(to.folder, to.name, metadata, {Restore::kAll}, shown);
}

bool is_allocated(const struct stat& status) {
  return status.st_blocks * S_BLKSIZE >= status.st_size;
}

bool try_link(const NameAt& path, const NameAt& to) {
  FolderCursor cursor(path.folder);
  return linkat(cursor.open(folder_part(path.name)), name_part(path.name).c_str(), to.folder,
                to.name.c_str(), 0) == 0;
}

Error move_error(const std::filesystem::path& shown, int error_number) {
  return error_number == EEXIST ? created_during_fetch(shown)
                                : system_error("move into place", shown, error_number);
}

}  // namespace

Status copy_entry(const NameAt& from, const NameAt& to, const std::filesystem::path& shown) {
  const Opened file = try_open_beneath(from.folder, from.name, O_RDONLY, 0);
  if (file.error_number == ELOOP) return copy_symlink_entry(from, to, shown);
  if (!file.fd) return open_error(shown, file.error_number);

  // By one descriptor, since others may write to that folder.
  P2P_ASSIGN(const Fd copy, open_beneath(to.folder, to.name, O_RDWR | O_CREAT | O_EXCL, 0600,
                                         shown.parent_path()));
  int failure = try_copy_bytes(file, copy);
  struct stat made = file.status;
  fstat(copy.get(), &made);
  const bool has_new_holes = is_allocated(file.status) && !is_allocated(made);
  if (failure == 0 && has_new_holes) failure = try_allocate(copy.get(), stamp_of(made).size_bytes);
  if (failure != 0) return system_error("write", shown, failure);

  P2P_ASSIGN(const Metadata metadata, read_metadata(file.fd.get(), file.status, shown));
  RestoreJob job{Restore::kAll};
  P2P_TRY(restore_metadata(copy.get(), metadata, job, shown));
  return sync_fd(copy.get(), shown);
}

Status FileMover::move(const NameAt& from, const NameAt& to, Existing existing,
                       const std::filesystem::path& shown,
                       const std::optional<NameAt>& first_name) {
  const auto rename = [&](const NameAt& source) {
    const auto call = existing == Existing::kReplace ? renameat : rename_without_replacing;
    return call(source.folder, source.name.c_str(), to.folder, to.name.c_str()) == 0;
  };

  // A rename would part a hard link from a first name that was copied.
  if (!first_name || copies_.empty()) {
    if (rename(from)) return {};
    if (errno != EXDEV && errno != EBUSY) return move_error(shown, errno);
  }

  // The name is always the same, so that the next run removes what a crash has left.
  const NameAt beside{to.folder, PartialFolder::name_for(to.name + ".p2p-move")};
  unlinkat(beside.folder, beside.name.c_str(), 0);
  Status moved =
      first_name && try_link(*first_name, beside) ? Status() : copy_entry(from, beside, shown);
  const FileStatus staged = stat_at(from.folder, from.name, {}).value_or({});
  const FileStatus copy = stat_at(beside.folder, beside.name, {}).value_or({});
  if (moved && !rename(beside)) moved = move_error(shown, errno);
  unlinkat(beside.folder, beside.name.c_str(), 0);
  P2P_TRY(moved);

  if (staged && copy) copies_[staged->st_ino] = stamp_of(*copy);
  unlinkat(from.folder, from.name.c_str(), 0);
  return {};
}

void FileMover::restamp(std::vector<FileStamp>& stamps) const {
  for (FileStamp& stamp : stamps)
    if (const auto copy = copies_.find(stamp.inode); copy != copies_.end()) stamp = copy->second;
}

Error created_during_fetch(const std::filesystem::path& path) {
  return exists_error(
      path.string(), " was created during the fetch; move it away, and run the same command again");
}

}  // namespace p2p
