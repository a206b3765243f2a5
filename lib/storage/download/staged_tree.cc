#include "storage/download/staged_tree.h"

#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <numeric>
#include <utility>

#include "absl/strings/str_cat.h"
#include "os/on_threads.h"
#include "storage/download/partial_folder.h"
#include "storage/files/file_mover.h"

namespace p2p {

std::vector<std::size_t> first_chosen_names(const Manifest& manifest,
                                            const std::vector<bool>& chosen) {
  std::vector<std::size_t> firsts(manifest.entries.size());
  std::iota(firsts.begin(), firsts.end(), std::size_t{0});
  for (std::size_t i = 0; manifest.archive && i < firsts.size(); ++i) {
    if (!chosen[i]) continue;
    std::size_t& first = firsts[manifest.archive->first_names[i]];
    if (!chosen[first]) first = i;
    firsts[i] = first;
  }
  return firsts;
}

StagedTree::StagedTree(const Manifest& manifest, int root, std::filesystem::path shown,
                       RestoreJob& job)
    : manifest_(manifest), root_(root), shown_(std::move(shown)), job_(job), cursor_(root) {}

std::string StagedTree::path_of(std::size_t entry) const {
  return manifest_.root == Manifest::Root::kFile ? PartialFolder::kData
                                                 : manifest_.entries[entry].path;
}

Status StagedTree::restore(std::size_t entry) {
  const std::string path = path_of(entry);
  const Metadata& metadata = manifest_.archive->entries[entry];
  const int folder = cursor_.open(folder_part(path));
  if (folder < 0) return open_error(shown_ / path, errno);
  if (manifest_.entries[entry].kind == Entry::Kind::kSymlink)
    return restore_symlink_metadata(folder, name_part(path), metadata, job_, shown_ / path);
  const Opened file = try_open_beneath(folder, name_part(path), O_RDONLY, 0);
  if (!file.fd) return open_error(shown_ / path, file.error_number);
  job_.keeps_access = false;
  return restore_metadata(file.fd.get(), file.status, metadata, job_, shown_ / path);
}

Status StagedTree::restore_all(const std::function<bool(std::size_t)>& selects) {
  std::atomic<bool> lacks_xattrs = job_.file_system.lacks_xattrs;
  Status restored =
      in_batches(manifest_.entries.size(), [&](std::size_t first, std::size_t end) -> Status {
        RestoreJob job = job_;
        StagedTree own(manifest_, root_, shown_, job);
        for (std::size_t i = first; i < end; ++i)
          if (selects(i)) P2P_TRY(own.restore(i));
        if (job.file_system.lacks_xattrs) lacks_xattrs = true;
        return {};
      });
  job_.file_system.lacks_xattrs = lacks_xattrs;
  return restored;
}

Status StagedTree::give_groups(const std::function<bool(std::size_t)>& selects,
                               const Heritage& heritage) const {
  return in_batches(manifest_.entries.size(), [&](std::size_t first, std::size_t end) -> Status {
    FolderCursor cursor(root_);
    for (std::size_t i = first; i < end; ++i) {
      const bool is_followed = !manifest_.entries[i].is_file() && job_.file_system.follows_symlinks;
      if (!selects(i) || is_followed) continue;
      const std::string path = path_of(i);
      const int folder = cursor.open(folder_part(path));
      if (folder < 0) return open_error(shown_ / path, errno);
      P2P_TRY(give_group_and_limit(folder, name_part(path), manifest_.archive->entries[i], heritage,
                                   job_, shown_ / path));
    }
    return {};
  });
}

Status StagedTree::link(std::size_t entry, int from, const std::string& path) {
  const std::string own = path_of(entry), name = name_part(own);
  P2P_TRY(make_folders_beneath(root_, own, false, shown_));
  FolderCursor source(from);
  const int source_folder = source.open(folder_part(path));
  const int folder = source_folder < 0 ? -1 : cursor_.open(folder_part(own));
  const bool is_free = folder >= 0 && (unlinkat(folder, name.c_str(), 0) == 0 || errno == ENOENT);
  if (is_free && linkat(source_folder, name_part(path).c_str(), folder, name.c_str(), 0) == 0)
    return {};
  // The file is in another quota project. FileMover links it if its new name is in that one too.
  if (errno == EXDEV && from != root_)
    return copy_entry({source_folder, name_part(path)}, {folder, name}, shown_ / own);
  return system_error("create the hard link", shown_ / own, errno);
}

Status StagedTree::reopen(const HardLinks& links) {
  // The data may be only under a further name, as that of another version of the content.
  FolderCursor firsts(root_);
  for (const auto& [further, first] : links) {
    const std::string path = path_of(further), name = name_part(path), kept = path_of(first);
    const int folder = cursor_.open(folder_part(path));
    if (folder >= 0 &&
        rename_without_replacing(folder, name.c_str(), firsts.open(folder_part(kept)),
                                 name_part(kept).c_str()) != 0)
      unlinkat(folder, name.c_str(), 0);
  }

  for (std::size_t i = 0; i < manifest_.entries.size(); ++i) {
    if (!manifest_.entries[i].is_file()) continue;
    const std::string path = path_of(i), name = name_part(path);
    const int folder = cursor_.open(folder_part(path));
    if (folder < 0 && is_missing_or_other(errno)) continue;
    if (folder < 0) return open_error(shown_ / path, errno);
    P2P_ASSIGN(const FileStatus status, stat_at(folder, name, shown_ / folder_part(path)));
    if (!status || !S_ISREG(status->st_mode)) continue;
    // The other name may be in the target.
    const bool has_failed = status->st_nlink > 1 ? unlinkat(folder, name.c_str(), 0) != 0
                                                 : (status->st_mode & 0600) != 0600 &&
                                                       fchmodat(folder, name.c_str(), 0600, 0) != 0;
    if (has_failed) return system_error("reopen", shown_ / path, errno);
  }
  return {};
}

std::string staged_name(std::size_t entry) { return absl::StrCat(".", entry, ".p2p-staged"); }

std::shared_ptr<const Manifest> with_staged_names(const Manifest& manifest) {
  auto staged = std::make_shared<Manifest>(Manifest{manifest.root,
                                                    manifest.name,
                                                    manifest.chunk_bytes,
                                                    {},
                                                    manifest.chunk_hashes,
                                                    manifest.archive,
                                                    manifest.cuts});
  staged->entries.reserve(manifest.entries.size());
  for (const Entry& entry : manifest.entries)
    staged->entries.push_back(
        {entry.kind, staged_name(staged->entries.size()), entry.size_bytes, entry.target});
  return staged;
}

}  // namespace p2p
