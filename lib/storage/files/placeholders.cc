#include "storage/files/placeholders.h"

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>

#include "absl/strings/str_cat.h"
#include "crypto/keys.h"
#include "os/file_system.h"
#include "os/mounts.h"
#include "storage/download/partial_folder.h"
#include "storage/files/folders.h"
#include "storage/update/surplus.h"

namespace p2p {
namespace {

constexpr const char* kTrashStem = "p2p-deleted-";

// Named like a partial folder, so that older versions skip it too.
std::string trash_name() { return PartialFolder::name_for(absl::StrCat(kTrashStem, geteuid())); }

// Enters neither a symlink nor a mount point.
Fd open_subfolder(int parent, const std::string& path) {
  Fd folder = try_open_beneath(parent, path, O_RDONLY | O_DIRECTORY, 0).fd;
  return folder && !is_mount_point(folder.get()) ? std::move(folder) : Fd();
}

// Entries that cannot be listed stay, and the removal of their folder then fails.
std::vector<Listed> listable_names(const Fd& folder) {
  return list_folder(folder, {}).value_or({});
}

int move_to_trash(int parent, const std::string& name, int home) {
  // Private, since the folder may come from below a private one.
  if (mkdirat(home, trash_name().c_str(), 0700) != 0 && errno != EEXIST) return errno;
  const Opened trash = try_open_beneath(home, trash_name(), O_RDONLY | O_DIRECTORY, 0);
  if (!trash.fd) return trash.error_number;

  const std::string unused = absl::StrCat(absl::Hex(random_seed()));
  return renameat(parent, name.c_str(), trash.fd.get(), unused.c_str()) == 0 ? 0 : errno;
}

bool remove_empty_folders(int parent, const std::string& name, int home, std::size_t depth) {
  const Fd folder = open_subfolder(parent, name);
  if (!folder || depth > kMaxSurplusDepth) return false;

  for (const Listed& each : listable_names(folder))
    remove_empty_folders(folder.get(), each.name, home, depth + 1);
  return remove_empty_folder(parent, name, home) == 0;
}

}  // namespace

// Closing the file removes its placeholder, which changes the folder's mtime. For an archive,
// `verify` reports that, and an update repairs it.
bool is_placeholder(int folder, std::string_view name) {
  return FileSystem::may_be_placeholder_name(name) &&
         FileSystem::of(folder).is_placeholder_name(name);
}

bool is_empty_but_for_placeholders(int parent, const std::string& path) {
  const Fd folder = open_subfolder(parent, path);
  const auto names = list_folder(folder, {});
  return names && std::ranges::all_of(*names, [&](const Listed& each) {
           return is_placeholder(folder.get(), each.name);
         });
}

int remove_empty_folder(int parent, const std::string& name, int home) {
  if (unlinkat(parent, name.c_str(), AT_REMOVEDIR) == 0) return 0;
  const int why = errno;

  // sshfs reports a folder that is not empty as EPERM.
  const bool may_have_entries = why == ENOTEMPTY || why == EEXIST || why == EPERM;
  if (!may_have_entries || !is_empty_but_for_placeholders(parent, name)) return why;

  // A fetch of another target may remove the empty trash between its creation and the move.
  int failure = move_to_trash(parent, name, home);
  if (failure == ENOENT || failure == ESTALE) failure = move_to_trash(parent, name, home);
  return failure == 0 ? 0 : why;
}

bool remove_placeholder_tree(int parent, const std::string& name, int home) {
  return !FileSystem::of(parent).placeholder_prefix.empty() &&
         remove_empty_folders(parent, name, home, 0);
}

bool is_trash_name(std::string_view name) {
  return PartialFolder::is_name_of_one(name) && name.substr(1).starts_with(kTrashStem);
}

bool has_trash(int home) { return faccessat(home, trash_name().c_str(), F_OK, 0) == 0; }

void empty_trash(int home) {
  const Fd trash = open_subfolder(home, trash_name());
  if (!trash) return;

  for (const Listed& moved : listable_names(trash)) {
    // The placeholders of a client that has crashed do not go by themselves.
    const Fd folder = open_subfolder(trash.get(), moved.name);
    for (const Listed& file : listable_names(folder))
      if (is_placeholder(folder.get(), file.name)) unlinkat(folder.get(), file.name.c_str(), 0);
    unlinkat(trash.get(), moved.name.c_str(), AT_REMOVEDIR);
  }
  unlinkat(home, trash_name().c_str(), AT_REMOVEDIR);
}

}  // namespace p2p
