#include "release/shared_paths.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <fstream>
#include <functional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "base/shell_word.h"
#include "content/private_entries.h"
#include "net/log.h"
#include "os/atomic_file.h"
#include "os/remove_tree.h"
#include "os/state_file.h"
#include "release/release_check.h"
#include "release/service_access.h"
#include "storage/files/folders.h"
#include "storage/files/holes.h"
#include "storage/files/metadata.h"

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

enum class Keeps { kNothing, kGroups, kOwners };

// Returns whether the copy may have the group bits of the original.
Result<bool> keep_group(const fs::path& copy, const struct stat& original) {
  struct stat parent {};
  if (stat(copy.parent_path().c_str(), &parent) != 0)
    return system_error("stat", copy.parent_path(), errno);
  return (parent.st_mode & S_ISGID) != 0 || lchown(copy.c_str(), uid_t(-1), original.st_gid) == 0;
}

// The copy is writable for its owner, since the hard links of `--copy link` are not. Its top has
// only the `allowed` bits.
Status copy_for_sharing(const fs::path& from, const fs::path& to, Keeps keeps,
                        mode_t allowed = ALLPERMS) {
  struct stat status {};
  if (lstat(from.c_str(), &status) != 0) return system_error("read", from, errno);

  std::error_code failure;
  if (S_ISDIR(status.st_mode)) {
    if (mkdir(to.c_str(), S_IRWXU) != 0) return system_error("create", to, errno);
    for (fs::directory_iterator each(from, failure), end; !failure && each != end;
         each.increment(failure))
      P2P_TRY(copy_for_sharing(each->path(), to / each->path().filename(), keeps));
  } else if (S_ISREG(status.st_mode) && (allowed != ALLPERMS || keeps != Keeps::kNothing)) {
    // fs::copy() would give the file the mode of the original for a moment.
    const Opened file = try_open_following(AT_FDCWD, from);
    const int why =
        file.fd ? try_copy_file(file, AT_FDCWD, to.c_str(), S_IRUSR | S_IWUSR) : file.error_number;
    failure.assign(why, std::generic_category());
  } else {
    fs::copy(from, to, fs::copy_options::copy_symlinks, failure);
  }
  if (failure) return system_error("copy", from, failure.value());

  if (keeps == Keeps::kOwners && lchown(to.c_str(), status.st_uid, status.st_gid) != 0)
    return system_error("set the owner of", to, errno);
  if (keeps == Keeps::kGroups) {
    P2P_ASSIGN(const bool keeps_bits, keep_group(to, status));
    if (!keeps_bits) status.st_mode = with_group_as_others(status.st_mode);
  }
  if (!S_ISLNK(status.st_mode) && chmod(to.c_str(), (status.st_mode & allowed) | S_IWUSR) != 0)
    return system_error("set the mode of", to, errno);
  return {};
}

using GiveEntry = std::function<Status(int parent, const std::string& name, const fs::path& shown)>;

// Gives away `name`, and all below it. A folder comes after its entries, since its new owner could
// replace them.
Status give_tree(int parent, const std::string& name, const fs::path& shown,
                 const GiveEntry& give) {
  if (const Opened inner = try_open_beneath(parent, name, O_RDONLY | O_DIRECTORY, 0); inner.fd) {
    P2P_ASSIGN(const std::vector<Listed> entries, list_folder(inner.fd, shown));
    for (const Listed& each : entries)
      P2P_TRY(give_tree(inner.fd.get(), each.name, shown / each.name, give));
  }
  return give(parent, name, shown);
}

// Gives the new path `inner` to the owner and group of `top`, unless a symlink leads to it. Below a
// folder of root's, only private paths change their owner, as in a release.
Status give_to_owner_of(const ReleasesFolder& folder, const fs::path& top, const fs::path& inner) {
  const Fd root = open_folder(top);
  struct stat model {};
  if (!root || fstat(root.get(), &model) != 0) return system_error("open the folder", top, errno);

  const auto give = [&](int parent, const std::string& name, const fs::path& shown) -> Status {
    // An archive's owners stay where root itself runs the application.
    if ((model.st_uid != 0 || model.st_gid != 0) &&
        fchownat(parent, name.c_str(), model.st_uid, model.st_gid, AT_SYMLINK_NOFOLLOW) != 0 &&
        !is_refused_by_file_system(errno))
      return system_error("set the owner of", shown, errno);
    return model.st_uid == 0 ? give_if_closed(folder, parent, name, shown) : Status();
  };
  FolderCursor cursor(root.get());
  const int parent = cursor.open(inner.parent_path().native());
  if (parent >= 0) return give_tree(parent, inner.filename(), top / inner, give);
  return is_missing_or_other(errno) ? Status() : system_error("open", top / inner, errno);
}

// It needs only the files, since a served copy is checked against the saved manifest.
Status link_published_files(const Manifest& manifest, const fs::path& release,
                            const fs::path& copy) {
  P2P_TRY(remove_tree(copy));
  // The copy's folders do not get the modes of the release's.
  const bool may_be_private = manifest.archive || !marks_below_top(manifest).empty();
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

bool overlap(const fs::path& one, const fs::path& other) {
  return lies_within(one.native(), other.native()) || lies_within(other.native(), one.native());
}

Result<fs::path> parse_inner_path(const char* flag, const std::string& text) {
  fs::path path;
  for (const fs::path& name : fs::path(text))
    if (!name.empty() && name != ".") path /= name;
  if (path.empty() || path.is_absolute() || std::ranges::count(path, fs::path("..")) > 0)
    return usage_error(flag, " '", text,
                       "': expected a path inside the release, like log or config/.env");
  return path;
}

// `releases` may be a symlink to another disk.
fs::path link_text(const ReleasesFolder& folder, const fs::path& release, const fs::path& path,
                   std::error_code& failure) {
  return fs::relative(folder.path(), (release / path).parent_path(), failure) /
         folder.shared().filename() / path;
}

bool is_shared(const ReleasesFolder& folder, const ContentId& id, const fs::path& path) {
  const fs::path release = folder.path_of(id);
  const Fd root = open_folder(release);
  const FileStatus status = Looker(root.get(), release).look(path).value_or(std::nullopt);
  if (!status || !S_ISLNK(status->st_mode)) return false;

  // The data may be gone.
  std::error_code ignored;
  return is_linked(folder, release, path) ||
         fs::read_symlink(release / path, ignored) == link_text(folder, release, path, ignored);
}

// The paths of shared/ at which the release has a symlink.
Result<std::vector<fs::path>> find_symlinks(const ReleasesFolder& folder, const fs::path& release) {
  std::vector<fs::path> found;
  std::error_code failure, ignored;
  for (fs::recursive_directory_iterator
           each(folder.shared(), fs::directory_options::follow_directory_symlink, failure),
       end;
       !failure && each != end; each.increment(failure)) {
    fs::path path = each->path().lexically_relative(folder.shared());
    const fs::file_status status = fs::symlink_status(release / path, ignored);
    if (!fs::is_directory(status)) each.disable_recursion_pending();
    if (fs::is_symlink(status)) found.push_back(std::move(path));
  }

  if (failure && !is_missing_or_other(failure.value()))
    return system_error("list", folder.shared(), failure.value());
  return found;
}

// ---- FOLDER/.records/ID.shared: the values of --shared, each followed by a NUL ----

std::string encode_shared_list(const std::vector<SharedPath>& paths) {
  std::string text;
  for (const SharedPath& each : paths)
    text += each.path.string() + (each.may_start_empty ? "/" : "") + '\0';
  return text;
}

// A full disk must not block a rollback. Without the list, the symlinks tell.
void save_shared_list(const ReleasesFolder& folder, const ContentId& id,
                      const std::vector<SharedPath>& paths) {
  const fs::path file = folder.shared_list_of(id);
  const std::string text = encode_shared_list(paths);
  if (read_state_file(file, kMaxHistoryBytes).value_or({}) == text) return;
  if (const Status saved = write_release_record(file, bytes_of(text)); !saved) {
    unlink(file.c_str());
    net::log_debug(saved.error().message);
  }
}

// Nothing if an earlier version or another user has installed the release.
Result<std::optional<std::vector<SharedPath>>> load_shared_list(const ReleasesFolder& folder,
                                                                const ContentId& id) {
  const auto text = read_state_file(folder.shared_list_of(id), kMaxHistoryBytes);
  if (!text && text.error().cause != Cause::kPermissionDenied) return text.error();
  if (!text || !*text) return {std::nullopt};

  auto list = Sharing::parse(absl::StrSplit(**text, '\0', absl::SkipEmpty()), {});
  if (!list || encode_shared_list(list->paths) != **text) return {std::nullopt};
  return {std::move(list->paths)};
}

// ---- releases without that list ----

enum class LinkMaker { kP2p, kOther, kUnknown };

// Version 0.8 links shared paths before the switch, and saves the published files that they
// replace. --then runs after the switch.
LinkMaker guess_link_maker(const ReleasesFolder& folder, const ContentId& id, const fs::path& path,
                           HookFlags hooks) {
  const fs::path release = folder.path_of(id);
  std::error_code ignored;
  struct stat link {};
  if (lstat((release / path).c_str(), &link) != 0 ||
      fs::read_symlink(release / path, ignored) != link_text(folder, release, path, ignored))
    return LinkMaker::kOther;

  const bool has_shared_files = may_exist(folder.published_copy(id));
  const auto manifest = load_release_manifest(folder, id).value_or(nullptr);
  const auto is_replaced = [&](const p2p::Entry& entry) {
    return entry.is_file() && lies_within(entry.path, path.native());
  };
  if (!has_shared_files && manifest && std::ranges::any_of(manifest->entries, is_replaced))
    return LinkMaker::kOther;

  const std::int64_t linked = stamp_of(link).mtime_ns;
  // If the time of the switch is unknown, the link may have been made on either side of it.
  const std::int64_t switched =
      folder.current() == id ? folder.switch_time_ns().value_or(linked) : linked;
  if (linked > switched)
    return has_shared_files && !hooks.has_then ? LinkMaker::kP2p : LinkMaker::kOther;

  using enum ReleasesFolder::Before;
  const bool may_be_of_before = hooks.has_before && folder.before(id).value_or(kDone) == kDone;
  const bool may_be_of_then = hooks.has_then && linked == switched;
  return has_shared_files || !(may_be_of_before || may_be_of_then) ? LinkMaker::kP2p
                                                                   : LinkMaker::kUnknown;
}

struct SharedList {
  std::vector<SharedPath> paths = {};
  std::vector<fs::path> doubtful = {};
};

Result<SharedList> shared_list_of(const ReleasesFolder& folder, const ContentId& id,
                                  HookFlags hooks) {
  P2P_ASSIGN(auto recorded, load_shared_list(folder, id));
  if (recorded) return SharedList{*std::move(recorded)};

  SharedList list;
  P2P_ASSIGN(const std::vector<fs::path> symlinks, find_symlinks(folder, folder.path_of(id)));
  for (const fs::path& path : symlinks) {
    const LinkMaker maker = guess_link_maker(folder, id, path, hooks);
    if (maker == LinkMaker::kP2p) list.paths.push_back({path});
    if (maker == LinkMaker::kUnknown) list.doubtful.push_back(path);
  }
  return list;
}

// The release of another tool, such as Capistrano, has its own symlinks into shared/. A hook that
// was written to make the same ones must not find them.
Result<SharedList> shared_list_of_other_tool(const ReleasesFolder& folder, HookFlags hooks) {
  SharedList list;
  std::error_code ignored;
  const fs::path release = fs::canonical(folder.path() / "current", ignored);
  if (release.empty()) return list;

  P2P_ASSIGN(const std::vector<fs::path> symlinks, find_symlinks(folder, release));
  for (const fs::path& path : symlinks) {
    if (!is_linked(folder, release, path)) continue;
    hooks.has_before || hooks.has_then ? list.doubtful.push_back(path)
                                       : list.paths.push_back({path});
  }
  return list;
}

class SharedLinker {
 public:
  SharedLinker(ReleasesFolder& folder, const ContentId& id, Restore restore)
      : folder_(folder), id_(id), hands_over_(geteuid() == 0 && restore != Restore::kAll) {}

  // Returns the paths that are to be symlinks, if all of them can be.
  Result<std::vector<SharedPath>> plan(const Sharing& sharing) const {
    // The current release has its own paths already, as its application and hooks have left them.
    std::vector<SharedPath> paths = sharing.paths;
    if (folder_.current() == id_) std::erase_if(paths, std::mem_fn(&SharedPath::is_inherited));
    for (const SharedPath& each : paths)
      if (const Status allowed = check(each); !allowed) return refusal(each, allowed.error());
    return paths;
  }

  Status run(const Sharing& sharing) {
    P2P_ASSIGN(std::vector<SharedPath> paths, plan(sharing));
    const std::vector<SharedPath> all = with_own_paths(sharing);

    for (const fs::path& path : sharing.ended)
      if (is_shared(folder_, id_, path))
        P2P_TRY(unlink_beneath(open_folder(release_).get(), path, release_));
    std::erase_if(
        paths, [this](const SharedPath& each) { return is_linked(folder_, release_, each.path); });
    if (!paths.empty()) P2P_TRY(link_all(paths));

    save_shared_list(folder_, id_, all);
    return {};
  }

 private:
  static Error refusal(const SharedPath& shared, const Error& why) {
    const std::string path = shared.path.string();
    if (!shared.is_inherited) return why.prefixed("cannot share " + path + ": ");
    return why.reworded("cannot share ", path, " as the current release does: ", why.message,
                        ". To end that, pass --unshare ", shell_word(path));
  }

  // A kept release may have shared paths that the current one lacks.
  std::vector<SharedPath> with_own_paths(const Sharing& sharing) const {
    std::vector<SharedPath> all = sharing.paths;
    const SharedList own = shared_list_of(folder_, id_, {true, true}).value_or({});
    for (const SharedPath& each : own.paths)
      if (is_shared(folder_, id_, each.path) && std::ranges::count(sharing.ended, each.path) == 0 &&
          std::ranges::none_of(
              all, [&](const SharedPath& other) { return overlap(each.path, other.path); }))
        all.push_back(each);
    return all;
  }

  Status link_all(const std::vector<SharedPath>& paths) {
    record_harmless_changes(folder_, id_);
    if (const Status kept = keep_published(paths); !kept)
      net::log_warn("only an agent can serve release ", id_.short_hex(),
                    " from this host: ", kept.error().message);
    for (const SharedPath& each : paths) {
      P2P_TRY(start_shared(each.path));
      P2P_TRY(replace_by_link(each.path));
    }
    record_harmless_changes(folder_, id_);
    return {};
  }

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
    if (!folder_.has(id_)) return {};  // a part, which only an agent serves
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
      const Keeps of_archive = geteuid() == 0 ? Keeps::kOwners : Keeps::kGroups;
      P2P_TRY(copy_for_sharing(release_ / path, staged,
                               manifest_ && manifest_->archive ? of_archive : Keeps::kNothing,
                               is_in_private_folder(path) ? S_IRWXU : ALLPERMS));
      if (hands_over_)
        P2P_TRY(give_to_owner_of(folder_, folder_.shared(), path.parent_path() / kSharedCopyName));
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
      return hands_over_ ? give_to_owner_of(folder_, top, path) : Status();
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

    std::error_code failure;
    const fs::path text = link_text(folder_, release_, path, failure);
    if (!failure) fs::create_symlink(text, link, failure);
    return failure ? system_error("create", link, failure.value()) : sync_parent_folder(link);
  }

  ReleasesFolder& folder_;
  const ContentId id_;
  const bool hands_over_;
  const fs::path release_ = folder_.path_of(id_);
  // Null for another user's release.
  const std::shared_ptr<const Manifest> manifest_ =
      load_release_manifest(folder_, id_).value_or(nullptr);
};

}  // namespace

Result<Sharing> Sharing::parse(const std::vector<std::string>& shared,
                               const std::vector<std::string>& unshared) {
  Sharing sharing;
  for (const std::string& text : shared) {
    P2P_ASSIGN(fs::path path, parse_inner_path("--shared", text));
    for (const SharedPath& other : sharing.paths)
      if (overlap(path, other.path))
        return usage_error("--shared ", text, " overlaps --shared ", other.path.string(),
                           "; name only one of them");
    sharing.paths.push_back({std::move(path), text.ends_with('/')});
  }

  for (const std::string& text : unshared) {
    P2P_ASSIGN(fs::path path, parse_inner_path("--unshare", text));
    for (const SharedPath& other : sharing.paths)
      if (lies_within(path.native(), other.path.native()))
        return usage_error("--unshare ", text, " contradicts --shared ", other.path.string(),
                           "; pass only one of them");
    sharing.ended.push_back(std::move(path));
  }
  return sharing;
}

Result<Sharing> inherit_shared_paths(const ReleasesFolder& folder, Sharing flags, HookFlags hooks,
                                     bool is_strict) {
  const auto current = folder.current();
  P2P_ASSIGN(SharedList list, current ? shared_list_of(folder, *current, hooks)
                                      : shared_list_of_other_tool(folder, hooks));
  const auto is_decided = [&](const fs::path& path) {
    return std::ranges::count(flags.ended, path) > 0 ||
           std::ranges::any_of(flags.paths, [&](const SharedPath& named) {
             return lies_within(path.native(), named.path.native());
           });
  };

  std::erase_if(list.doubtful, is_decided);
  if (is_strict && !list.doubtful.empty()) {
    std::ranges::sort(list.doubtful);
    std::string advice;
    for (const fs::path& path : list.doubtful)
      absl::StrAppend(&advice, " --shared ", shell_word(path.string()));
    return usage_error("the current release, which ",
                       current ? "an earlier version" : "another tool",
                       " has installed, has symlinks into shared/. To keep them, pass", advice,
                       ". Write --unshare instead for one that a hook makes, or that is to end");
  }

  for (SharedPath& each : list.paths) {
    if (is_decided(each.path)) continue;
    const auto is_inside = [&](const fs::path& path) {
      return lies_within(path.native(), each.path.native());
    };
    if (std::ranges::any_of(flags.paths, is_inside, &SharedPath::path) ||
        std::ranges::any_of(flags.ended, is_inside))
      return usage_error("the current release shares all of ", each.path.string(),
                         "; to share only a part of it, pass --unshare ",
                         shell_word(each.path.string()), ", and --shared for that part");
    each.is_inherited = true;
    flags.paths.push_back(std::move(each));
  }
  return flags;
}

Result<std::vector<fs::path>> begin_unsharing(const ReleasesFolder& folder, const ContentId& id,
                                              const std::vector<fs::path>& ended, HookFlags hooks) {
  std::vector<fs::path> own;
  if (ended.empty()) return own;
  P2P_ASSIGN(const SharedList list, shared_list_of(folder, id, hooks));
  for (const SharedPath& each : list.paths)
    if (std::ranges::count(ended, each.path) > 0) own.push_back(each.path);

  if (!own.empty()) save_shared_list(folder, id, list.paths);
  return own;
}

bool would_change_links(ReleasesFolder& folder, const ContentId& id, const Sharing& sharing) {
  const auto is_new = [&](const SharedPath& each) {
    return !each.is_inherited && !is_linked(folder, folder.path_of(id), each.path);
  };
  const auto is_ending = [&](const fs::path& path) { return is_shared(folder, id, path); };
  return (std::ranges::any_of(sharing.paths, is_new) ||
          std::ranges::any_of(sharing.ended, is_ending)) &&
         SharedLinker(folder, id, Restore::kUnprivileged).plan(sharing).has_value();
}

Status link_shared_paths(ReleasesFolder& folder, const ContentId& id, const Sharing& sharing,
                         Restore restore) {
  return SharedLinker(folder, id, restore).run(sharing);
}

void warn_of_lost_links(const ReleasesFolder& folder, const ContentId& earlier, const ContentId& id,
                        const std::vector<fs::path>& ended) {
  std::error_code ignored;
  for (const fs::path& path : find_symlinks(folder, folder.path_of(earlier)).value_or({}))
    if (std::ranges::count(ended, path) == 0 && is_linked(folder, folder.path_of(earlier), path) &&
        !fs::equivalent(folder.path_of(id) / path, folder.shared() / path, ignored))
      net::log_warn("this release does not use ", (folder.shared() / path).string(),
                    " as the last one did; to link it, deploy it again with --shared ",
                    path.string());
}

}  // namespace p2p::release
