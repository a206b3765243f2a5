#include "release/shared_paths.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <fstream>
#include <utility>

#include "content/private_entries.h"
#include "net/log.h"
#include "os/atomic_file.h"
#include "os/remove_tree.h"
#include "os/state_file.h"
#include "release/release_check.h"
#include "storage/files/folders.h"
#include "storage/files/holes.h"

namespace p2p::release {
namespace {

namespace fs = std::filesystem;

// In the folder that gets the copy, which may be on another disk.
constexpr const char* kSharedCopyName = ".p2p-shared-copy";

bool lies_within(std::string_view path, std::string_view top) {
  return path.starts_with(top) && (path.size() == top.size() || path[top.size()] == '/');
}

Status create_folders(const fs::path& path) {
  std::error_code failure;
  fs::create_directories(path, failure);
  return failure ? system_error("create", path, failure.value()) : Status();
}

// The copy is writable for its owner, since the hard links of `--copy link` are not. With
// `keeps_owners`, it has the owners of the original. Its top has only the `allowed` bits.
Status copy_for_sharing(const fs::path& from, const fs::path& to, bool keeps_owners,
                        mode_t allowed = ALLPERMS) {
  struct stat status {};
  if (lstat(from.c_str(), &status) != 0) return system_error("read", from, errno);

  std::error_code failure;
  if (S_ISDIR(status.st_mode)) {
    if (mkdir(to.c_str(), S_IRWXU) != 0) return system_error("create", to, errno);
    for (fs::directory_iterator each(from, failure), end; !failure && each != end;
         each.increment(failure))
      P2P_TRY(copy_for_sharing(each->path(), to / each->path().filename(), keeps_owners));
  } else if (S_ISREG(status.st_mode) && allowed != ALLPERMS) {
    // fs::copy() would give the file the mode of the original for a moment.
    const Opened file = try_open_following(AT_FDCWD, from);
    const int why =
        file.fd ? try_copy_file(file, AT_FDCWD, to.c_str(), S_IRUSR | S_IWUSR) : file.error_number;
    failure.assign(why, std::generic_category());
  } else {
    fs::copy(from, to, fs::copy_options::copy_symlinks, failure);
  }
  if (failure) return system_error("copy", from, failure.value());

  if (keeps_owners && lchown(to.c_str(), status.st_uid, status.st_gid) != 0)
    return system_error("set the owner of", to, errno);
  if (!S_ISLNK(status.st_mode) && chmod(to.c_str(), (status.st_mode & allowed) | S_IWUSR) != 0)
    return system_error("set the mode of", to, errno);
  return {};
}

// Gives `name`, and all below it, to the owner and group of `model`. A folder comes after its
// entries, since its new owner could replace them.
Status give_tree(int folder, const std::string& name, const struct stat& model,
                 const fs::path& shown) {
  if (const Opened inner = try_open_beneath(folder, name, O_RDONLY | O_DIRECTORY, 0); inner.fd) {
    P2P_ASSIGN(const std::vector<Listed> entries, list_folder(inner.fd, shown));
    for (const Listed& each : entries)
      P2P_TRY(give_tree(inner.fd.get(), each.name, model, shown / each.name));
  }

  const bool is_given =
      fchownat(folder, name.c_str(), model.st_uid, model.st_gid, AT_SYMLINK_NOFOLLOW) == 0;
  return is_given || is_refused_by_file_system(errno)
             ? Status()
             : system_error("set the owner of", shown, errno);
}

// Gives the new path `inner` to the owner and group of `top`, unless a symlink leads to it.
Status give_to_owner_of(const fs::path& top, const fs::path& inner) {
  const Fd root = open_folder(top);
  struct stat model {};
  if (!root || fstat(root.get(), &model) != 0) return system_error("open the folder", top, errno);
  // An archive's owners stay where root itself runs the application.
  if (model.st_uid == 0 && model.st_gid == 0) return {};

  FolderCursor cursor(root.get());
  const int parent = cursor.open(inner.parent_path().native());
  if (parent >= 0) return give_tree(parent, inner.filename(), model, top / inner);
  return is_missing_or_other(errno) ? Status() : system_error("open", top / inner, errno);
}

// It needs only the files, since a served copy is checked against the saved manifest.
Status link_published_files(const Manifest& manifest, const fs::path& release,
                            const fs::path& copy) {
  P2P_TRY(remove_tree(copy));
  // The copy's folders do not get the modes of the release's.
  const bool may_be_private = manifest.archive || !marked_below_top(manifest).empty();
  if (mkdir(copy.c_str(), may_be_private ? S_IRWXU : ACCESSPERMS) != 0)
    return system_error("create", copy, errno);

  const Fd root(open(release.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  Looker looker(root.get(), release);
  fs::path folder;
  for (const p2p::Entry& entry : manifest.entries) {
    if (!entry.is_file()) continue;
    // A path through a symlink could lead to shared data.
    P2P_ASSIGN(const FileStatus status, looker.look(entry.path));
    const fs::path from = release / entry.path, to = copy / entry.path;
    if (!status || !S_ISREG(status->st_mode)) return system_error("find", from, ENOENT);
    if (std::exchange(folder, to.parent_path()) != to.parent_path())
      P2P_TRY(create_folders(folder));

    std::error_code failure;
    if (link(from.c_str(), to.c_str()) != 0) fs::copy_file(from, to, failure);
    if (failure) return system_error("copy", from, failure.value());
  }
  return {};
}

// Returns a file or symlink at or below `path` that is not safe, or a folder that cannot be listed.
// Paths are relative to `root`. Of symlinks, only `path` itself is followed.
std::optional<fs::path> find_at_risk(const fs::path& root, const fs::path& path,
                                     const IsPublished& is_safe) {
  std::error_code failure;
  const fs::file_status top = fs::status(root / path, failure);
  if (top.type() == fs::file_type::not_found || fs::is_other(top)) return std::nullopt;
  if (!fs::is_directory(top)) return is_safe(path) ? std::nullopt : std::optional(path);

  for (fs::recursive_directory_iterator each(root / path, failure), end; !failure && each != end;
       each.increment(failure)) {
    const fs::file_status status = each->symlink_status(failure);
    if (fs::is_directory(status) || fs::is_other(status)) continue;
    if (fs::path file = each->path().lexically_relative(root); !is_safe(file)) return file;
  }
  return failure ? std::optional(path) : std::nullopt;
}

bool has_same_data(const fs::path& one, const fs::path& other) {
  std::error_code ignored;
  if (!fs::is_regular_file(one, ignored) || !fs::is_regular_file(other, ignored))
    return fs::is_symlink(one, ignored) &&
           fs::read_symlink(one, ignored) == fs::read_symlink(other, ignored);

  using Byte = std::istreambuf_iterator<char>;
  std::ifstream first(one), second(other);
  try {
    return first && second && std::equal(Byte(first), Byte(), Byte(second), Byte());
  } catch (const std::ios_base::failure&) {
    return false;
  }
}

// Whether `copy` has the data of `file`, or a later version.
bool supersedes(const fs::path& copy, const fs::path& file) {
  std::error_code no_copy, no_file;
  const bool is_later = fs::last_write_time(copy, no_copy) > fs::last_write_time(file, no_file);
  // Provisioning may have made an empty one.
  return (is_later && !no_copy && !no_file && !fs::is_empty(copy, no_copy)) ||
         has_same_data(copy, file);
}

bool is_linked(const ReleasesFolder& folder, const fs::path& release, const fs::path& path) {
  std::error_code ignored;
  return fs::is_symlink(release / path, ignored) &&
         fs::equivalent(release / path, folder.shared() / path, ignored);
}

class SharedLinker {
 public:
  SharedLinker(ReleasesFolder& folder, const ContentId& id, Restore restore)
      : folder_(folder), id_(id), hands_over_(geteuid() == 0 && restore != Restore::kAll) {}

  Status run(std::vector<SharedPath> paths) {
    for (const SharedPath& each : paths)
      if (const Status allowed = check(each); !allowed)
        return allowed.error().prefixed("cannot share " + each.path.string() + ": ");

    std::erase_if(
        paths, [this](const SharedPath& each) { return is_linked(folder_, release_, each.path); });
    if (paths.empty()) return {};
    if (const Status kept = keep_published(paths); !kept)
      net::log_warn("only an agent can serve release ", id_.short_hex(),
                    " from this host: ", kept.error().message);
    for (const SharedPath& each : paths) {
      P2P_TRY(start_shared(each.path));
      P2P_TRY(replace_by_link(each.path));
    }
    record_hook_changes(folder_, id_);
    return {};
  }

 private:
  Status check(const SharedPath& shared) const {
    P2P_TRY(check_way(shared.path));
    const fs::path data = folder_.shared() / shared.path;
    P2P_ASSIGN(const FileStatus existing, stat_at(AT_FDCWD, data, {}));
    if (std::error_code failure; existing && !fs::exists(data, failure) && !failure)
      return io_error(Cause::kNotFound, data.string(),
                      " is a dangling symlink; create or mount its target");

    if (const Status safe = check_current(shared.path, existing.has_value()); !safe) {
      // A rollback must work when it is needed.
      P2P_ASSIGN(const std::vector<ContentId> previous, folder_.previous());
      if (!existing || std::ranges::count(previous, id_) == 0) return safe.error();
      net::log_warn("sharing ", shared.path.string(), ", but ", safe.error().message);
    }
    if (existing || shared.may_start_empty) return {};

    P2P_ASSIGN(const bool has_data, can_copy(shared.path));
    if (has_data) return {};
    return io_error(Cause::kNotFound, "the release has no such file or folder. Create ",
                    data.string(), ", or end the path with '/' to start with an empty folder");
  }

  Status check_way(const fs::path& path) const {
    for (fs::path way = (release_ / path).parent_path();; way = way.parent_path()) {
      P2P_ASSIGN(const FileStatus status, stat_at(AT_FDCWD, way, {}));
      if (status && S_ISLNK(status->st_mode))
        return usage_error(way.string(), " is a symlink; name a path that stays in the release");
      if (status && !S_ISDIR(status->st_mode)) return usage_error(way.string(), " is not a folder");
      if (way == release_) return {};
    }
  }

  // The application must not lose sight of the data that it has written. Another tool may have
  // installed the current release.
  Status check_current(const fs::path& path, bool is_shared_already) const {
    std::error_code ignored;
    const fs::path release = fs::canonical(folder_.path() / "current", ignored);
    if (release.empty() || is_linked(folder_, release, path)) return {};
    const std::string old = release / path, data = folder_.shared() / path;

    const auto current = folder_.current();
    const IsPublished is_published = current ? published_files(folder_, *current, path) : nullptr;
    const auto at_risk = find_at_risk(release, path, [&](const fs::path& file) {
      if (is_published && is_published(file)) return true;
      // A running application may have it open.
      if (current == id_) return false;
      return supersedes(folder_.shared() / file, release / file) ||
             has_same_data(release_ / file, release / file);
    });

    if (fs::is_symlink(old, ignored) && (at_risk || !is_shared_already))
      return exists_error(
          old, " is a symlink to ", fs::read_symlink(old, ignored).string(), ", whose data ", data,
          " lacks. Move or restore the data there, or make it a symlink to the data");
    if (!at_risk) return {};
    return exists_error("the current release has unpublished data there, such as ",
                        at_risk->string(), ". Move ", is_shared_already ? "the data of " : "", old,
                        " to ", data, ", and put a symlink to that in its place");
  }

  Result<bool> can_copy(const fs::path& path) const {
    P2P_ASSIGN(const FileStatus status, stat_at(AT_FDCWD, release_ / path, {}));
    return status && !S_ISLNK(status->st_mode);
  }

  Status keep_published(const std::vector<SharedPath>& paths) const {
    const auto is_replaced = [&](const p2p::Entry& entry) {
      return entry.is_file() && std::ranges::any_of(paths, [&](const SharedPath& each) {
               return lies_within(entry.path, each.path.native());
             });
    };
    const fs::path copy = folder_.published_copy(id_), staged = folder_.beside(id_, "linking");
    if (!manifest_ || may_exist(copy) || std::ranges::none_of(manifest_->entries, is_replaced))
      return {};

    P2P_TRY(link_published_files(*manifest_, release_, staged));
    return std::rename(staged.c_str(), copy.c_str()) == 0 ? Status()
                                                          : system_error("create", copy, errno);
  }

  Status start_shared(const fs::path& path) const {
    const fs::path data = folder_.shared() / path, staged = data.parent_path() / kSharedCopyName;
    P2P_ASSIGN(const FileStatus existing, stat_at(AT_FDCWD, data, {}));
    if (existing) return {};

    P2P_ASSIGN(const bool has_data, can_copy(path));
    P2P_TRY(create_shared_folders(has_data ? path.parent_path() : path));
    if (has_data) {
      const Fd parent(open(data.parent_path().c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
      P2P_TRY(remove_tree(staged));
      P2P_TRY(copy_for_sharing(release_ / path, staged,
                               geteuid() == 0 && manifest_ && manifest_->archive,
                               is_in_private_folder(path) ? S_IRWXU : ALLPERMS));
      if (hands_over_)
        P2P_TRY(give_to_owner_of(folder_.shared(), path.parent_path() / kSharedCopyName));
      P2P_TRY(sync_file_system(parent.get(), staged));
      if (rename_without_replacing(parent.get(), kSharedCopyName, parent.get(),
                                   data.filename().c_str()) != 0)
        return system_error("create", data, errno);
    }
    net::log_info("created ", data.string(), has_data ? " from the release" : "");
    return sync_parent_folder(data);
  }

  bool is_in_private_folder(const fs::path& path) const {
    return manifest_ && is_in_private_subfolder(*manifest_, path.native());
  }

  // Creates shared/ and the folders of `inner` in it.
  Status create_shared_folders(const fs::path& inner) const {
    const auto create = [this](const fs::path& top, const fs::path& path) -> Status {
      if (mkdir((top / path).c_str(), ACCESSPERMS) != 0)
        return errno == EEXIST ? Status() : system_error("create", top / path, errno);
      return hands_over_ ? give_to_owner_of(top, path) : Status();
    };

    P2P_TRY(create(folder_.path(), folder_.shared().filename()));
    for (fs::path path; const fs::path& name : inner)
      P2P_TRY(create(folder_.shared(), path /= name));
    return {};
  }

  Status replace_by_link(const fs::path& path) {
    P2P_ASSIGN(const FileStatus status, stat_at(AT_FDCWD, release_ / path, {}));
    if (!status) return make_link(path);

    const bool has_own_data = !S_ISLNK(status->st_mode) &&
                              find_at_risk(release_, path, published_files(folder_, id_, path));
    P2P_ASSIGN(const fs::path aside, folder_.set_aside(id_, path));
    P2P_TRY(make_link(path));
    if (!has_own_data) return remove_tree(aside);
    net::log_warn(path.string(), " of release ", id_.short_hex(),
                  " may have unpublished data, which is in ", aside.string(),
                  " until the release is deleted");
    return {};
  }

  Status make_link(const fs::path& path) const {
    const fs::path link = release_ / path;
    P2P_TRY(create_folders(link.parent_path()));

    // `releases` may be a symlink to another disk.
    std::error_code failure;
    const fs::path up = fs::relative(folder_.path(), link.parent_path(), failure);
    if (!failure) fs::create_symlink(up / folder_.shared().filename() / path, link, failure);
    return failure ? system_error("create", link, failure.value()) : sync_parent_folder(link);
  }

  ReleasesFolder& folder_;
  const ContentId id_;
  const bool hands_over_;
  const fs::path release_ = folder_.path_of(id_);
  // Null for a part of a release, or for another user's.
  const std::shared_ptr<const Manifest> manifest_ =
      load_release_manifest(folder_, id_).value_or(nullptr);
};

}  // namespace

Result<std::vector<SharedPath>> parse_shared_paths(const std::vector<std::string>& texts) {
  std::vector<SharedPath> paths;
  for (const std::string& text : texts) {
    fs::path path;
    for (const fs::path& name : fs::path(text))
      if (!name.empty() && name != ".") path /= name;
    if (path.empty() || path.is_absolute() || std::ranges::count(path, fs::path("..")) > 0)
      return usage_error("--shared '", text,
                         "': expected a path inside the release, like log or config/.env");

    for (const SharedPath& other : paths)
      if (lies_within(path.native(), other.path.native()) ||
          lies_within(other.path.native(), path.native()))
        return usage_error("--shared ", text, " overlaps --shared ", other.path.string(),
                           "; name only one of them");
    paths.push_back({std::move(path), text.ends_with('/')});
  }
  return paths;
}

Status link_shared_paths(ReleasesFolder& folder, const ContentId& id,
                         const std::vector<SharedPath>& paths, Restore restore) {
  return SharedLinker(folder, id, restore).run(paths);
}

void warn_of_unshared_paths(const ReleasesFolder& folder, const ContentId& earlier,
                            const ContentId& id) {
  std::error_code failure, ignored;
  for (fs::recursive_directory_iterator each(folder.shared(), failure), end;
       !failure && each != end; each.increment(failure)) {
    const fs::path path = each->path().lexically_relative(folder.shared());
    if (fs::is_directory(fs::symlink_status(folder.path_of(earlier) / path, ignored))) continue;

    each.disable_recursion_pending();
    if (is_linked(folder, folder.path_of(earlier), path) &&
        !fs::equivalent(folder.path_of(id) / path, each->path(), ignored))
      net::log_warn("this release does not use ", each->path().string(),
                    " as the last one did; to link it, deploy it again with --shared ",
                    path.string());
  }
}

}  // namespace p2p::release
