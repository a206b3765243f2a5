// A file or folder is private if other users could not read it at the source. An archive tells that
// by its modes. Other contents have marks, for the group or for the owner: Entry::audience and
// Manifest::private_folders. storage/update/access_rule.h decides what they mean for a copy.
#pragma once

#include <sys/types.h>

#include <map>
#include <string_view>
#include <vector>

#include "content/manifest.h"

namespace p2p {

// Calls each(mark) for the private folders, and then for the private entries.
void for_each_mark(auto& manifest, const auto& each) {
  for (auto& [folder, audience] : manifest.private_folders) each(audience);
  for (auto& entry : manifest.entries)
    if (entry.is_private()) each(entry.audience);
}

// Returns the widest audience to which `mode` grants all permissions in `needed`. Those are given
// as the bits of others, such as S_IROTH.
constexpr Audience audience_with(mode_t needed, mode_t mode) {
  if ((mode & needed) == needed) return Audience::kEverybody;
  return (mode >> 3 & needed) == needed ? Audience::kGroup : Audience::kOwner;
}

// The permissions that admit no wider audience.
constexpr mode_t permissions_of(Audience audience) {
  return audience == Audience::kEverybody ? 0777 : audience == Audience::kGroup ? 0770 : 0700;
}

bool has_private_marks(const Manifest& manifest);
// The marked files and folders other than the top folder. A single file's path is empty. The views
// point into the manifest.
std::map<std::string_view, Audience> marks_below_top(const Manifest& manifest);

// `folder` is a position in parent_folders(), where the top is 0.
Audience mark_of_folder(const Manifest& manifest, std::size_t folder);
bool has_private_top(const Manifest& manifest);
// Has no effect on a single file.
void set_top_mark(Manifest& manifest, Audience audience);
// Gives this audience to all private paths.
void set_all_marks(Manifest& manifest, Audience audience);

// For each entry: whether it is private, or lies in a folder that other users cannot enter.
std::vector<bool> private_entries(const Manifest& manifest);
// Whether such a folder, other than the top, is above `path`.
bool is_in_private_subfolder(const Manifest& manifest, std::string_view path);

}  // namespace p2p
