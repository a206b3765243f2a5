// Recursive removal by path. Like remove_tree_at() and empty_folder() of os/rooted.h, it never
// enters, changes or removes a mount point, bind mounts included.
#pragma once

#include <filesystem>

#include "base/result.h"

namespace p2p {

// Removes `path` and everything below it. A missing path is no error, and a symlink is removed, not
// followed. Mount points stay, with the folders that lead to them; the rest is removed, and the
// error names the first entry that stayed.
Status remove_tree(const std::filesystem::path& path);

}  // namespace p2p
