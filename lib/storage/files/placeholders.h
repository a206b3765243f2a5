// NFS and libfuse cannot delete an open file. They rename it to a placeholder, ".nfsXXXX" or
// ".fuse_hiddenXXXX", and delete that when it is closed. p2p treats a placeholder as deleted.
//
// NFS refuses to move a placeholder, but its folder can be moved. So a folder that must go is moved
// to a trash folder, which a later fetch removes. `home` is the folder that holds the trash.
#pragma once

#include <string>
#include <string_view>

namespace p2p {

// On other file systems, a file with such a name is an ordinary file.
bool is_placeholder(int folder, std::string_view name);

// False if the folder cannot be listed. Follows no symlink in `path`.
bool is_empty_but_for_placeholders(int parent, const std::string& path);

// As rmdir(), but placeholders do not count. Returns 0 or an error number.
int remove_empty_folder(int parent, const std::string& name, int home);
// Does so from the bottom up, for the rest of a failed removal. Returns whether the tree is gone.
bool remove_placeholder_tree(int parent, const std::string& name, int home);

bool is_trash_name(std::string_view name);
// Each user has a trash of their own.
bool has_trash(int home);
// Removes as much as it can, but only placeholders and empty folders.
void empty_trash(int home);

}  // namespace p2p
