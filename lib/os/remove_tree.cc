#include "os/remove_tree.h"

#include <fcntl.h>

#include <cerrno>
#include <string>

#include "os/rooted.h"

namespace p2p {

Status remove_tree(const std::filesystem::path& path) {
  const std::filesystem::path entry = path.has_filename() ? path : path.parent_path();
  const std::string name = entry.filename().string();
  if (name.empty() || name == "." || name == "..") return system_error("remove", path, EINVAL);
  const std::filesystem::path parent = entry.parent_path();
  const Fd folder(open(parent.empty() ? "." : parent.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!folder) return errno == ENOENT ? Status() : system_error("remove", path, errno);
  return remove_tree_at(folder.get(), name, parent);
}

}  // namespace p2p
