// TargetFolders: the folders of a content in a tree that is being changed. Call prepare(), then
// open_for_change() for each folder whose names change, then finish().
#pragma once

#include <filesystem>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "content/manifest.h"
#include "storage/files/folders.h"
#include "storage/files/groups.h"
#include "storage/files/metadata.h"

namespace p2p {

// Every ext4 volume has this folder at its top. It belongs to root, and is never deleted.
inline constexpr std::string_view kLostAndFound = "lost+found";

struct ContentFolder {
  std::string_view path;                  // "" for the root; points into the manifest
  const Metadata* metadata = nullptr;     // null if none is restored
  Audience limit = Audience::kEverybody;  // see PathAccess
  bool is_setgid = false;                 // at the source
};

// The chosen empty folders, and the folders above chosen entries. Parents come first. Each has its
// mark as its limit.
std::vector<ContentFolder> folders_of(const Manifest& manifest, const std::vector<bool>& chosen,
                                      Restore restore);

// The top of a volume and its lost+found often belong to root. Other users leave them as they are.
bool is_left_to_its_owner(std::string_view path, const struct stat& status);

class TargetFolders {
 public:
  // `root` and `job` must outlive this.
  TargetFolders(std::vector<ContentFolder> folders, int root, std::filesystem::path shown,
                RestoreJob& job);

  // Creates the missing folders. Takes from the others the access that their metadata or limit
  // does not grant, so that no file arrives in a folder that is too open. With `replaces`, a file
  // or symlink in a folder's place is removed.
  Status prepare(bool replaces);
  // A descriptor that is valid until the next call. A read-only folder is writable until finish().
  Result<int> open_for_change(std::string_view folder);
  // Returns the group and default ACL that new entries inherit from `folder`.
  Result<Heritage> heritage(std::string_view folder);
  // For a staged tree, before finish(): gives each folder its group, as a new one.
  Status give_groups(const Heritage& inherited);
  // Gives each folder its metadata. With `keeps_access`, its owner can still move and change it.
  Status finish(bool keeps_access);

 private:
  Status create(const ContentFolder& folder, bool replaces);
  Status make_private(int fd, const ContentFolder& folder);
  Status restrict(int fd, const ContentFolder& folder) const;
  Result<int> open(std::string_view folder);

  std::vector<ContentFolder> folders_;
  std::filesystem::path shown_;
  RestoreJob& job_;
  FolderCursor cursor_;
  std::set<std::string_view> setgid_at_source_;
  std::map<std::string, mode_t, std::greater<>> read_only_modes_;  // children first
};

}  // namespace p2p
