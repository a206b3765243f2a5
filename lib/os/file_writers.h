// FileWriters: finds the processes that have a file open for writing, through /proc. It sees only
// those of this host and pid namespace, and without root only the user's own.
#pragma once

#include <sys/stat.h>

#include <filesystem>
#include <map>
#include <optional>
#include <utility>

namespace p2p {

struct VisibleWriter {
  bool appends = false;    // all of its descriptors have O_APPEND
  bool is_stderr = false;  // any of them
};

class FileWriters {
 public:
  // Lists the descriptors that are open now.
  FileWriters();

  std::optional<VisibleWriter> of(const struct stat& file) const;
  // Whether a file with this number is open on any device.
  bool has_inode(ino_t inode) const;

 private:
  void add_process(const std::filesystem::path& process);

  std::multimap<std::pair<ino_t, dev_t>, std::filesystem::path> fdinfo_;
};

}  // namespace p2p
