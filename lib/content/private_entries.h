// A file or folder is private if other users could not read it at the source. An archive tells that
// by its modes. Other contents have marks: Entry::is_private and Manifest::private_folders. A copy
// gives the group and others no access to what is marked.
#pragma once

#include <string_view>
#include <vector>

#include "content/manifest.h"

namespace p2p {

bool has_private_marks(const Manifest& manifest);
// The paths of the marked files and folders other than the top folder. A single file's is empty.
// The views point into the manifest.
std::vector<std::string_view> marked_below_top(const Manifest& manifest);

bool has_private_top(const Manifest& manifest);
// Has no effect on a single file.
void set_private_top(Manifest& manifest, bool is_private);
void remove_private_marks(Manifest& manifest);

// For each entry: whether it is private, or lies in a folder that other users cannot enter.
std::vector<bool> private_entries(const Manifest& manifest);
// Whether such a folder, other than the top, is above `path`.
bool is_in_private_subfolder(const Manifest& manifest, std::string_view path);

}  // namespace p2p
