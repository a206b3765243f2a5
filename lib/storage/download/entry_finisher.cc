#include "storage/download/entry_finisher.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>

#include "storage/files/holes.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

bool has_holes(const struct stat& status) { return status.st_blocks * S_BLKSIZE < status.st_size; }

bool is_finished_file(const struct stat& status, const Entry& entry, const Placement& placement) {
  if (!S_ISREG(status.st_mode) || status.st_nlink != 1 || entry.is_private()) return false;
  if (static_cast<std::uint64_t>(status.st_size) != entry.size_bytes) return false;
  if ((status.st_mode & 07777) != finished_mode(entry, entry.audience, status.st_mode))
    return false;
  return !placement.allocates || !has_holes(status);
}

}  // namespace

// Most files have been made by their writes as they are to be, and need not be opened again.
Status EntryFinisher::finish_file(const Entry& entry) {
  P2P_ASSIGN(const FileStatus status, looker_.look(entry.path));
  if (status && is_finished_file(*status, entry, job_.options.placement)) return {};
  return repair_file(entry);
}

Status EntryFinisher::repair_file(const Entry& entry) {
  const fs::path shown = job_.is_folder() ? shown_ / entry.path : shown_;
  // Files with content have been made by their writes; the others are made now.
  if (entry.size_bytes == 0 && job_.is_folder())
    P2P_TRY(make_folders_beneath(root_, entry.path, false, shown_));
  const int create = entry.size_bytes == 0 ? O_CREAT : 0;
  const Opened file = try_open_beneath(root_, entry.path, O_RDWR | create, 0666);
  const auto bytes = static_cast<std::uint64_t>(file.status.st_size);
  if (file.error_number == ENOENT || (file.fd && bytes < entry.size_bytes))
    return changed_during_fetch(shown);
  if (!file.fd) return open_error(shown, file.error_number);
  if (bytes > entry.size_bytes &&
      ftruncate(file.fd.get(), static_cast<off_t>(entry.size_bytes)) != 0)
    return system_error("truncate", shown, errno);
  if (job_.options.placement.allocates && has_holes(file.status))
    if (const int failure = try_allocate(file.fd.get(), entry.size_bytes); failure != 0)
      return system_error("allocate", shown, failure);
  return finish_mode(file, entry, job_.restore_job.limit_for(entry.audience), job_.restore_job,
                     shown);
}

Status EntryFinisher::finish_link(const Entry& entry) const {
  const fs::path shown = shown_;
  P2P_TRY(make_folders_beneath(root_, entry.path, false, shown));
  const std::string name = name_part(entry.path);
  FolderCursor cursor(root_);
  const int folder = cursor.open(folder_part(entry.path));
  if (folder < 0) return open_error(shown / folder_part(entry.path), errno);
  // One that a crashed commit made may be there; anything else is not ours to have.
  P2P_TRY(remove_tree_at(folder, name, (shown / entry.path).parent_path()));
  if (symlinkat(entry.target.c_str(), folder, name.c_str()) != 0)
    return system_error("create the symlink", shown / entry.path, errno);
  return {};
}

}  // namespace p2p
