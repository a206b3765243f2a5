#pragma once

#include "os/file_system.h"
#include "storage/files/file_set.h"

namespace p2p {

// Makes a stamp match no cached hash if its ctime may be just the mtime, which a writer can set.
inline auto trusted_stamps(std::vector<FileStamp> stamps, const std::filesystem::path& root) {
  if (!FileSystem::at(root).is_unknown()) return stamps;
  for (FileStamp& stamp : stamps)
    if (stamp.ctime_ns <= stamp.mtime_ns) stamp.inode = 0;
  return stamps;
}

}  // namespace p2p
