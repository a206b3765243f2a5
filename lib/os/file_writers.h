// FileWriters: finds the processes that have a file open for writing, through /proc. It sees only
// those of this host and pid namespace, and without root only the user's own.
#pragma once

#include <sys/stat.h>

#include <filesystem>
#include <map>
#include <optional>
#include <utility>

namespace p2p {

// Each is true if it holds for any descriptor.
struct VisibleWriter {
  bool appends = false;  // O_APPEND
  bool is_stderr = false;
  bool is_at_end = false;  // its next write() would extend the file
};

class FileWriters {
 public:
  // Lists the descriptors that are open now.
  FileWriters();

  std::optional<VisibleWriter> of(const struct stat& file) const;

 private:
  void add_process(const std::filesystem::path& process);

  std::multimap<std::pair<dev_t, ino_t>, std::filesystem::path> fdinfo_;
};

}  // namespace p2p
