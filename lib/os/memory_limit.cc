#include "os/memory_limit.h"

#include <unistd.h>

#include <algorithm>
#include <fstream>
#include <string>

namespace p2p {

// libuv reads cgroup v2 only from version 1.45 on.
std::uint64_t memory_limit(const std::filesystem::path& root) {
  auto least = static_cast<std::uint64_t>(sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE));
  std::ifstream groups(root / "proc/self/cgroup");
  for (std::string id, controller, path;
       getline(groups, id, ':') && getline(groups, controller, ':') && getline(groups, path);) {
    if (!controller.empty() && controller != "memory") continue;
    const char* const name = controller.empty() ? "memory.max" : "memory.limit_in_bytes";
    // An ancestor's limit applies too, and a container may see its own group at the top.
    for (auto group = std::filesystem::path(path).relative_path();; group = group.parent_path()) {
      std::ifstream file(root / "sys/fs/cgroup" / controller / group / name);
      if (std::uint64_t bytes = 0; file >> bytes) least = std::min(least, bytes);
      if (group.empty()) break;
    }
  }
  return least;
}

}  // namespace p2p
