// StagedTree: gives the files in a partial folder the hard links and the metadata of an archive.
// Only its user can enter a partial folder, so a file is private until it is moved out.
#pragma once

#include <filesystem>
#include <functional>
#include <string>
#include <vector>

#include "content/manifest.h"
#include "storage/files/folders.h"
#include "storage/files/groups.h"
#include "storage/files/hard_links.h"
#include "storage/files/metadata.h"

namespace p2p {

// For each entry, the first chosen entry that names the same file. Without an archive, the entry
// itself.
std::vector<std::size_t> first_chosen_names(const Manifest& manifest,
                                            const std::vector<bool>& chosen);

class StagedTree {
 public:
  // `root` is the data folder, or the partial folder of a single file. The arguments must outlive
  // this.
  StagedTree(const Manifest& manifest, int root, std::filesystem::path shown, RestoreJob& job);

  int root() const { return root_; }
  std::string path_of(std::size_t entry) const;

  // Gives the selected entries their metadata. They must be staged files or symlinks.
  Status restore_all(const std::function<bool(std::size_t entry)>& selects);
  // After that, for entries that are new at the target.
  Status give_groups(const std::function<bool(std::size_t)>& selects,
                     const Heritage& heritage) const;
  // Makes the entry another name of `path` beneath `from`.
  Status link(std::size_t entry, int from, const std::string& path);
  // Makes the files that an interrupted commit has restored writable again, and removes its links.
  Status reopen(const HardLinks& links);

 private:
  Status restore(std::size_t entry);

  const Manifest& manifest_;
  int root_;
  std::filesystem::path shown_;
  RestoreJob& job_;
  FolderCursor cursor_;
};

// An update stages its files inside the target, where a glob for the real names must not find them.
// They have no private marks, since each gets its permissions when it is moved.
std::shared_ptr<const Manifest> with_staged_names(const Manifest& manifest);
std::string staged_name(std::size_t entry);

}  // namespace p2p
