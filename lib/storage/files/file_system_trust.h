#pragma once

#include "os/disk_space.h"
#include "storage/files/file_set.h"

namespace p2p {

// Such a file system, as sshfs, may keep no ctime, and grant one lock to several hosts.
inline bool is_on_unknown_file_system(const std::filesystem::path& path) {
  return !is_on_network(path) && disk_id(path) == kSharedDisk;
}

// Makes a stamp match no cached hash if its ctime may be just the mtime, which a writer can set.
inline auto trusted_stamps(std::vector<FileStamp> stamps, const std::filesystem::path& root) {
  if (!is_on_unknown_file_system(root)) return stamps;
  for (FileStamp& stamp : stamps)
    if (stamp.ctime_ns <= stamp.mtime_ns) stamp.inode = 0;
  return stamps;
}

}  // namespace p2p
