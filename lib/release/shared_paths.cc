#include "release/shared_paths.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <utility>

#include "net/log.h"
#include "os/atomic_file.h"
#include "os/remove_tree.h"
#include "os/state_file.h"
#include "release/release_check.h"
#include "storage/files/folders.h"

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
// `keeps_owners`, it has the owners of the original.
Status copy_for_sharing(const fs::path& from, const fs::path& to, bool keeps_owners) {
  struct stat status {};
  if (lstat(from.c_str(), &status) != 0) return system_error("read", from, errno);

  std::error_code failure;
  if (S_ISDIR(status.st_mode)) {
    if (mkdir(to.c_str(), S_IRWXU) != 0) return system_error("create", to, errno);
    for (fs::directory_iterator each(from, failure), end; !failure && each != end;
         each.increment(failure))
      P2P_TRY(copy_for_sharing(each->path(), to / each->path().filename(), keeps_owners));
  } else {
    fs::copy(from, to, fs::copy_options::copy_symlinks, failure);
  }
  if (failure) return system_error("copy", from, failure.value());

  if (keeps_owners && lchown(to.c_str(), status.st_uid, status.st_gid) != 0)
    return system_error("set the owner of", to, errno);
  if (!S_ISLNK(status.st_mode) && chmod(to.c_str(), (status.st_mode & ALLPERMS) | S_IWUSR) != 0)
    return system_error("set the mode of", to, errno);
  return {};
}

// It needs only the files, since a served copy is checked against the saved manifest.
Status link_published_files(const Manifest& manifest, const fs::path& release,
                            const fs::path& copy) {
  P2P_TRY(remove_tree(copy));
  // An archive may have folders that are closed to others.
  if (mkdir(copy.c_str(), manifest.archive ? S_IRWXU : ACCESSPERMS) != 0)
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

class SharedLinker {
 public:
  SharedLinker(ReleasesFolder& folder, const ContentId& id) : folder_(folder), id_(id) {}

  Status run(std::vector<SharedPath> paths) {
    std::erase_if(paths, [this](const SharedPath& each) { return is_linked(release_, each.path); });
    if (paths.empty()) return {};
    for (const SharedPath& each : paths)
      if (const Status allowed = check(each); !allowed)
        return allowed.error().prefixed("cannot share " + each.path.string() + ": ");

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
  bool is_linked(const fs::path& release, const fs::path& path) const {
    std::error_code ignored;
    return fs::is_symlink(release / path, ignored) &&
           fs::equivalent(release / path, folder_.shared() / path, ignored);
  }

  Status check(const SharedPath& shared) const {
    P2P_TRY(check_way(shared.path));
    const fs::path data = folder_.shared() / shared.path;
    P2P_ASSIGN(const FileStatus existing, stat_at(AT_FDCWD, data, {}));
    if (std::error_code failure; existing && !fs::exists(data, failure) && !failure)
      return io_error(Cause::kNotFound, data.string(),
                      " is a dangling symlink; create or mount its target");
    if (current_) P2P_TRY(check_current(shared.path, existing.has_value()));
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

  // The application must not lose sight of the data that it has written.
  Status check_current(const fs::path& path, bool is_shared_already) const {
    const fs::path release = folder_.path_of(*current_);
    if (is_linked(release, path)) return {};
    const std::string old = folder_.path() / "current" / path, data = folder_.shared() / path;

    std::error_code no_link;
    if (const fs::path target = fs::read_symlink(release / path, no_link);
        !no_link && !is_shared_already)
      return exists_error(
          old, " is a symlink to ", target.string(), ", and ", data,
          " is missing. Move or restore the data there, or make it a symlink to the data");

    P2P_ASSIGN(const auto unpublished, find_unpublished(folder_, *current_, path));
    if (!unpublished || !no_link) return {};
    const std::string problem =
        absl::StrCat("the current release has unpublished data there, such as ",
                     unpublished->lexically_relative(release).string());
    if (!is_shared_already || current_ == id_)
      return exists_error(problem, ". Move ", old, is_shared_already ? "'s data to " : " to ", data,
                          ", and put a symlink to that in its place");
    net::log_warn("sharing ", path.string(), ", but ", problem, ". It stays in ", release.string(),
                  " until that is deleted; copy what you need to ", data);
    return {};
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
    P2P_TRY(create_folders(has_data ? data.parent_path() : data));
    if (has_data) {
      const Fd parent(open(data.parent_path().c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
      P2P_TRY(remove_tree(staged));
      P2P_TRY(copy_for_sharing(release_ / path, staged,
                               geteuid() == 0 && manifest_ && manifest_->archive));
      P2P_TRY(sync_file_system(parent.get(), staged));
      if (rename_without_replacing(parent.get(), kSharedCopyName, parent.get(),
                                   data.filename().c_str()) != 0)
        return system_error("create", data, errno);
    }
    net::log_info("created ", data.string(), has_data ? " from the release" : "");
    return sync_parent_folder(data);
  }

  Status replace_by_link(const fs::path& path) {
    P2P_ASSIGN(const FileStatus status, stat_at(AT_FDCWD, release_ / path, {}));
    if (!status) return make_link(path);

    P2P_ASSIGN(const auto unpublished, find_unpublished(folder_, id_, path));
    P2P_ASSIGN(const fs::path aside, folder_.set_aside(id_, path));
    P2P_TRY(make_link(path));
    if (!unpublished || S_ISLNK(status->st_mode)) return remove_tree(aside);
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
  const fs::path release_ = folder_.path_of(id_);
  const std::optional<ContentId> current_ = folder_.current();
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
                         const std::vector<SharedPath>& paths) {
  return SharedLinker(folder, id).run(paths);
}

}  // namespace p2p::release
