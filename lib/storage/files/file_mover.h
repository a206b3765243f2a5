// FileMover: moves staged files and symlinks to their places, each by one rename.
//
// XFS and CephFS move nothing into another quota project, and BeeGFS no open file into another
// folder. The entry is then first copied beside its place, with all its metadata.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "storage/files/file_set.h"

namespace p2p {

struct NameAt {
  int folder;
  std::string name;
};

// Copies a file or symlink with all its metadata, to a name that is free.
Status copy_entry(const NameAt& from, const NameAt& to, const std::filesystem::path& shown);

class FileMover {
 public:
  enum class Existing { kReplace, kRefuse };

  // kExists if it refuses. `first_name`: the file in the target, if any, that this one is a hard
  // link of; its name is a path.
  Status move(const NameAt& from, const NameAt& to, Existing existing,
              const std::filesystem::path& shown,
              const std::optional<NameAt>& first_name = std::nullopt);

  // Replaces the stamps of staged files by those of their copies.
  void restamp(std::vector<FileStamp>& stamps) const;

 private:
  std::map<std::uint64_t, FileStamp> copies_;  // by the staged file's inode
};

Error created_during_fetch(const std::filesystem::path& path);

}  // namespace p2p
