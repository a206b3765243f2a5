#include "release/service_access.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <set>
#include <string>
#include <vector>

#include "base/shell_word.h"
#include "content/path_rules.h"
#include "net/log.h"
#include "os/atomic_file.h"
#include "os/remove_tree.h"
#include "os/state_file.h"
#include "release/installed_files.h"
#include "release/path_record.h"
#include "storage/files/folders.h"

namespace p2p::release {
namespace {

namespace fs = std::filesystem;

constexpr const char* kRootOnly = "root-only";

// Whether no more than this user and its primary group can read it. Somebody has chosen any other
// group, or an ACL, to let the service in.
bool is_closed(const Metadata& metadata, bool is_folder) {
  if ((metadata.mode & (is_folder ? S_IXOTH : S_IROTH)) != 0 || metadata.uid != geteuid())
    return false;
  return (metadata.mode & (is_folder ? S_IXGRP : S_IRGRP)) == 0 ||
         (metadata.gid == getegid() &&
          std::ranges::count(metadata.xattrs, kAccessAcl, &Xattr::name) == 0);
}

bool is_closed(int parent, const std::string& name, const struct stat& status,
               const fs::path& shown) {
  Metadata metadata{status.st_mode & ALLPERMS, status.st_uid, status.st_gid};
  const bool is_folder = S_ISDIR(status.st_mode);
  if ((!is_folder && !S_ISREG(status.st_mode)) || !is_closed(metadata, is_folder)) return false;

  // Few paths get here, so few cost this call.
  if (std::string acl = read_acl(parent, name, shown).value_or(""); !acl.empty())
    metadata.xattrs.push_back({kAccessAcl, std::move(acl)});
  return is_closed(metadata, is_folder);
}

// Finds the closed paths of a release, and gives them to `owner` unless that is root.
class ClosedPaths {
 public:
  explicit ClosedPaths(uid_t owner) : owner_(owner) {}

  // A folder comes after its entries, since its new owner could replace them.
  Status visit_entries(const ReleaseTree& tree) {
    FolderCursor folders(tree.fd.get());
    for (std::size_t i = tree.paths.size(); i-- > 0;) {
      const std::string& path = tree.paths[i].name;
      if (const int parent = folders.open(folder_part(path)); parent >= 0)
        P2P_TRY(visit(parent, name_part(path), tree.shown(i)));
      else if (!is_missing_or_other(errno))
        return system_error("open", tree.shown(i), errno);
    }
    return {};
  }

  Status visit(const fs::path& path) { return visit(AT_FDCWD, path, path); }

  Status visit(int parent, const std::string& name, const fs::path& shown) {
    const Fd fd(openat(parent, name.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC));
    struct stat status {};
    if (!fd || fstat(fd.get(), &status) != 0)
      return errno == ENOENT ? Status() : system_error("stat", shown, errno);
    if (!is_closed(parent, name, status, shown)) return {};

    example_ = shown;
    if (owner_ == 0 || fchownat(fd.get(), "", owner_, static_cast<gid_t>(-1), AT_EMPTY_PATH) == 0)
      return {};
    return system_error("set the owner of", shown, errno);
  }

  // The outermost one; empty if there is none.
  const fs::path& example() const { return example_; }

 private:
  const uid_t owner_;
  fs::path example_;
};

// 0 unless root can give paths to another user.
uid_t service_user(const ReleasesFolder& folder) {
  return private_owner_in(folder.path(), Restore::kUnprivileged).value_or(0);
}

// Returns one of the closed paths, or an empty one.
Result<fs::path> hand_over(const ReleasesFolder& folder, const ContentId& id,
                           const Manifest& manifest, Restore restore) {
  ClosedPaths closed(service_user(folder));
  if (!manifest.archive || restore != Restore::kAll) {
    P2P_ASSIGN(const ReleaseTree tree, ReleaseTree::open(folder, id, manifest));
    P2P_TRY(closed.visit_entries(tree));
    P2P_TRY(closed.visit(folder.path_of(id)));
  }
  P2P_TRY(closed.visit(folder.path_of(id).parent_path()));
  return closed.example();
}

// A path that is put back later gets its recorded owner.
Status record_owners(const ReleasesFolder& folder, const ContentId& id, const Manifest& manifest) {
  P2P_ASSIGN(const ReleaseTree tree, ReleaseTree::open(folder, id, manifest));
  P2P_ASSIGN(auto record, PathRecord::load(folder, id, tree));
  if (!record) return {};
  const uid_t owner = service_user(folder);
  for (std::size_t i = 0; i < record->paths.size(); ++i) {
    const auto give = [&](Metadata& metadata) {
      if (is_closed(metadata, tree.paths[i].kind == PathKind::kFolder)) metadata.uid = owner;
    };
    PathRecord::Path& path = record->paths[i];
    if (path.access) give(*path.access);
    if (!path.hooks.empty()) give(path.original.metadata);
  }
  return record->save(folder, id);
}

// A build in a folder of `mktemp -d` becomes as open as releases/. With the owners of an archive,
// its top is closed to the same users as at the source.
Status open_top(const ReleasesFolder& folder, const ContentId& id, const Manifest& manifest,
                Restore restore) {
  if (!manifest.archive || manifest.root != Manifest::Root::kFolder || restore == Restore::kAll)
    return {};
  const fs::path path = folder.path_of(id);
  struct stat top {
  }, above{};
  if (lstat(path.c_str(), &top) != 0 || stat(path.parent_path().c_str(), &above) != 0)
    return system_error("stat", path, errno);
  if ((top.st_mode & S_IXOTH) != 0) return {};

  const mode_t added = above.st_mode & (S_IRGRP | S_IXGRP | S_IROTH | S_IXOTH);
  const Fd fd(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  return fd && fchmod(fd.get(), (top.st_mode & ALLPERMS) | added) == 0
             ? Status()
             : system_error("set the mode of", path, errno);
}

// A user's own private files, and the modes of its archives, are as that user wants them.
Status warn_of_umask(const ReleasesFolder& folder, const ContentId& id, const Manifest& manifest) {
  ClosedPaths closed(0);
  if (manifest.root == Manifest::Root::kFolder && !manifest.archive)
    P2P_TRY(closed.visit(folder.path_of(id)));
  P2P_TRY(closed.visit(folder.path_of(id).parent_path()));
  if (!closed.example().empty())
    net::log_warn("other users cannot read ", closed.example().string(),
                  ". If your service runs as one of them, run `chmod o+rx` on ",
                  folder.path().string(),
                  " and its releases/, and deploy a new release under `umask 022`");
  return {};
}

}  // namespace

Status admit_service(const ReleasesFolder& folder, const ContentId& id, const Manifest& manifest,
                     Restore restore) {
  P2P_TRY(open_top(folder, id, manifest, restore));
  if (geteuid() != 0) return warn_of_umask(folder, id, manifest);

  P2P_ASSIGN(const fs::path closed, hand_over(folder, id, manifest, restore));
  if (closed.empty() || service_user(folder) != 0) return remove_tree(folder.beside(id, kRootOnly));
  const std::string top = shell_word(folder.path().string());
  net::log_warn("only root can read ", closed.string(),
                ". If your service runs as another user, run `chown USER ", top,
                "`, `chown -R USER ", shell_word(folder.shared().string()),
                "` if that exists, and deploy again");
  return write_file_atomically(folder.beside(id, kRootOnly), std::string(), {.mode = 0644});
}

Status give_if_closed(const ReleasesFolder& folder, int parent, const std::string& name,
                      const fs::path& shown) {
  return ClosedPaths(service_user(folder)).visit(parent, name, shown);
}

Result<bool> admit_new_owner(ReleasesFolder& folder, Restore restore, bool has_command) {
  if (service_user(folder) == 0) return false;
  P2P_ASSIGN(std::set<ContentId> ids, folder.obsolete());
  P2P_ASSIGN(const std::vector<ContentId> kept, folder.kept());
  ids.insert(kept.begin(), kept.end());
  if (const auto current = folder.current()) ids.insert(*current);

  bool has_changed_current = false;
  for (const ContentId& id : ids) {
    const fs::path marker = folder.beside(id, kRootOnly);
    if (!may_exist(marker) || !may_exist(folder.path_of(id))) continue;
    P2P_ASSIGN(const auto manifest, load_release_manifest(folder, id));
    if (!manifest) continue;

    if (id == folder.current()) {
      has_changed_current = true;
      if (has_command) P2P_TRY(folder.mark_command_pending());
    }
    P2P_TRY(hand_over(folder, id, *manifest, restore));
    warn_unless(record_owners(folder, id, *manifest));
    P2P_TRY(remove_tree(marker));
    net::log_info("gave the private files of release ", id.short_hex(), " to the owner of ",
                  folder.path().string());
  }
  return has_changed_current;
}

bool is_current_root_only(const ReleasesFolder& folder) {
  const std::optional<ContentId> id = folder.current();
  std::error_code ignored;
  return id && fs::exists(folder.beside(*id, kRootOnly), ignored);
}

}  // namespace p2p::release
