#include "copy/target_choice.h"

#include <fnmatch.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "content/path_rules.h"
#include "copy/rsync_patterns.h"
#include "os/disk_space.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "storage/file_system_trust.h"
#include "storage/folders.h"
#include "storage/partial_folder.h"
#include "storage/place.h"

namespace p2p::copy {
namespace {

namespace fs = std::filesystem;

constexpr std::size_t kSampledPaths = 64;

std::string update_partial() { return PartialFolder::name_for(PartialFolder::kUpdateName); }

// The engine would put the copy into a path that ends in "/", "." or "..".
fs::path with_own_name(fs::path path, std::error_code& failure) {
  if (!path.has_filename()) path = path.parent_path();
  return path.filename() == "." || path.filename() == ".." ? fs::canonical(path, failure) : path;
}

// Updates and scans skip such a name.
std::string marker_name(std::uint64_t id) { return PartialFolder::name_for(absl::StrCat(id)); }

// Sets the fields that say where a real path is.
Seeding locate(const fs::path& path, Seeding at = {}) {
  struct stat status {};
  stat(path.c_str(), &status);
  at.path = path;
  at.inode = status.st_ino;
  at.mode = status.st_mode & 07777;
  at.ctime_ns = stamp_of(status).ctime_ns;
  at.disk = disk_id(path);
  at.backing = backing_path(path);
  at.hides_inode = is_on_unknown_file_system(path);
  return at;
}

// Certain only if both are on local disks.
bool may_be(const fs::path& path, std::uint64_t inode, const std::string& disk = "") {
  struct stat status {};
  return stat(path.c_str(), &status) == 0 && status.st_ino == inode &&
         (disk.empty() || disk == kSharedDisk || disk_id(path) == kSharedDisk ||
          disk_id(path) == disk);
}

// A folder may be mounted at several paths. Equal paths count even if they cannot be examined.
bool is_within(const fs::path& inner, const fs::path& outer) {
  std::error_code ignored;
  return inner == outer || fs::equivalent(inner, outer, ignored) ||
         (inner.has_relative_path() && is_within(inner.parent_path(), outer));
}

// A mount hides the parents of its folder, but they lead to it by some end of its backing path.
// Returns the first such path below `outer` that `is_it` accepts, or an empty one.
fs::path find_backing(std::string backing, const fs::path& outer, const auto& is_it) {
  std::error_code ignored;
  backing.erase(backing.find_last_not_of('/') + 1);
  for (std::size_t at = 0; (at = backing.find_first_of(":/", at) + 1) != 0;)
    if (fs::path path = outer / fs::path(backing.substr(at)).relative_path();
        fs::canonical(path, ignored) == path && is_it(path))
      return path;
  return {};
}

std::size_t count_in(const fs::path& folder, const std::vector<std::string>& paths) {
  std::error_code ignored;
  return std::size_t(std::ranges::count_if(paths, [&](const std::string& each) {
    return fs::exists(fs::symlink_status(folder / each, ignored));
  }));
}

// Without inode numbers, a folder with the same path and files must count as `inner`.
bool is_backed_by(const Seeding& inner, const fs::path& outer) {
  const auto is_it = [&](const fs::path& path) {
    return may_be(path, inner.inode, inner.disk) ||
           ((inner.hides_inode || is_on_unknown_file_system(path)) &&
            count_in(path, inner.sample) == inner.sample.size() && !inner.sample.empty());
  };
  return !find_backing(inner.backing, outer, is_it).empty();
}

// Without inode numbers, only a marker tells the home from a backup of it.
bool holds_mounted_home(const Seeding& target, const Seeding& home) {
  if (!target.hides_inode && !home.hides_inode) return false;
  const auto names = list_folder(open_folder(home.path), {});
  const auto is_it = [&](const fs::path& path) {
    if (!names || names->empty() || count_in(path, {names->back().name}) == 0) return false;
    const std::uint64_t id = random_seed();
    const bool is_seen =
        !set_marker(path, id, true) || may_exist(fs::path(home.path) / marker_name(id));
    (void)set_marker(path, id, false);
    return is_seen;
  };
  return is_it(target.path) || !find_backing(home.backing, target.path, is_it).empty();
}

Status check_overlap(const FetchJob& job, const fs::path& place, const Seeding& target,
                     const std::string& login_home, const std::string& seen_in) {
  std::error_code failure;
  const Seeding& source = job.source;
  const auto refuse = [&](const char* why) { return usage_error(place.string() + why); };
  const auto holds = [&](const fs::path& path) {
    const Seeding inner = locate(path);
    return is_within(path, target.path) || is_backed_by(inner, target.path) ||
           (may_be(target.path, inner.inode, inner.disk) && inner.ctime_ns == target.ctime_ns);
  };
  const bool deletes = source.is_folder && (job.overwrite || job.placement.deletes);
  for (const fs::path home : {login_home, own_home()})
    if (const fs::path real = fs::canonical(home, failure);
        deletes && home.is_absolute() &&
        (failure ? holds(home) : holds(real) || holds_mounted_home(target, locate(real))))
      return refuse(" contains the home folder, which this would delete; name another path");
  for (const auto& [path, inode] : job.namesakes)
    if (may_be(path, inode) && holds(path))
      return refuse(" contains another source, which this would change; name another path");
  const bool is_beside = may_be(source.path, source.inode, source.disk) &&
                         !fs::equivalent(target.path, source.path, failure);
  fs::path existing = target.path;
  while (existing.has_relative_path() && !may_exist(existing)) existing = existing.parent_path();
  if (is_below(seen_in, source.path) ||
      (is_beside &&
       (is_within(target.path, source.path) || is_backed_by(locate(existing), source.path))))
    return refuse(" is inside the source; name another path");
  if (deletes && (!seen_in.empty() || is_backed_by(source, target.path) ||
                  (is_beside && is_within(source.path, target.path))))
    return refuse(" contains the source, which this would delete; name another path");
  return {};
}

// Patterns are relative, so one that begins with the path of `folder` matches nothing, unless
// `tree` repeats that path. Returns the rest of such a pattern, or an empty string.
std::string after_path(const std::string& pattern, const std::string& folder,
                       const std::string& tree) {
  std::error_code ignored;
  const std::string path = expand_home(pattern), first = path.substr(0, path.find('/', 1) + 1);
  const bool may_be_glob = folder.starts_with(first) && !may_exist(tree + first);
  for (std::size_t at = 0; path.starts_with('/') && (at = path.find('/', at + 1)) != path.npos;)
    if (const std::string start = path.substr(0, at);
        (fs::equivalent(start, folder, ignored) && !fs::exists(tree + start, ignored)) ||
        (may_be_glob && fnmatch(start.c_str(), folder.c_str(), FNM_PATHNAME) == 0))
      return path.substr(at);
  return "";
}

Status check_protection(const FetchJob& job, const std::string& target) {
  if (!job.placement.deletes || !may_exist(target)) return {};
  for (const std::string& pattern : job.part.except)
    for (const std::string& folder : {target, job.source.path})
      if (const std::string rest = after_path(pattern, folder, target);
          rest.size() > 1 && (rest.find_first_of("*?[") != rest.npos || may_exist(target + rest)))
        return usage_error("the exclude '", pattern, "' would protect nothing; write '", rest, "'");
  return {};
}

// For rsync, "model/" means the files in that folder. Returns a warning, or an empty string.
Result<std::string> check_level(const FetchJob& job, const fs::path& path) {
  std::error_code ignored;
  const fs::path inner = path / job.source.name;
  const auto at_path = count_in(path, job.source.sample),
             at_inner = count_in(inner, job.source.sample);
  const auto refuse = [&](const fs::path& written, const fs::path& copy, const char* advice) {
    return usage_error("this would write ", written.string(), ", but the copy of ", job.source.name,
                       " seems to be ", copy.string(), "; this host was not changed. ", advice);
  };
  if (job.is_copy_itself) {
    // All files of the source may have new names, as checkpoints do.
    const bool has_only_namesake = at_path == 0 && job.source.nested.empty() &&
                                   !job.source.sample.empty() && fs::is_directory(inner, ignored);
    if ((job.overwrite || job.placement.deletes) && (at_inner > 2 * at_path || has_only_namesake))
      return refuse(path, inner, "Omit -T, or run the command once without deleting");
    return std::string();
  }
  if (job.has_slash && (job.overwrite || job.placement.deletes) &&
      count_in(path, job.source.nested) > 0)
    return refuse(inner, path, "Pass -T for that, or else omit the source's final slash");
  const bool has_same_name = typed_name(path) == job.source.name ||
                             fs::canonical(path, ignored).filename() == job.source.name;
  if (has_same_name && job.has_slash && !may_exist(inner) && fs::is_directory(path, ignored) &&
      !fs::is_empty(path, ignored) && job.placement.updates)
    return refuse(inner, path, "Pass -T for that, or else omit the source's final slash");
  if (at_path == 0 || (!has_same_name && !job.has_slash)) return std::string();
  if (at_path > at_inner && (has_same_name || 2 * at_path >= job.source.sample.size()))
    return refuse(inner, path, "Pass -T, with the path that is to be the copy");
  return absl::StrCat("writing ", inner.string(), ", and not the files of the same names in ",
                      path.string(), "; pass -T to update those");
}

// A source from `mktemp -d` is private, and would close a folder that others need.
Result<std::string> check_closing(const FetchJob& job, const fs::path& place, bool is_under_sudo) {
  struct stat found {};
  if (!(job.is_copy_itself || is_under_sudo) || !job.source.is_folder ||
      stat(place.c_str(), &found) != 0 || !S_ISDIR(found.st_mode) ||
      (found.st_mode & ~job.source.mode & (S_IXGRP | S_IXOTH)) == 0)
    return std::string();
  const std::string text = absl::StrFormat("%s to other users, since %s has the mode %o",
                                           place.string(), job.source.name, job.source.mode);
  if (!is_under_sudo && (found.st_mode & S_ISVTX) == 0) return "closing " + text;
  return usage_error("this would close ", text, "; nothing was changed. Run chmod on one of them");
}

}  // namespace

Result<Seeding> describe_source(const SeedJob& job, const Manifest& content) {
  P2P_ASSIGN(const fs::path real, real_path(expand_home(job.path)));
  for (const std::string& each : job.tree.excludes)
    if (const std::string rest = after_path(each, real, real); !rest.empty())
      if (const Entry* const entry = first_match(rest, content))
        return usage_error("the exclude '", each, "' does not exclude ", entry->path,
                           ", because patterns are relative to the source; write '", rest, "'");
  Seeding source{
      {}, content.name, content.root == Manifest::Root::kFolder, content.layout().total_bytes};
  const std::size_t all = source.is_folder ? content.entries.size() : 0;
  for (std::size_t i = 0, count = std::min(all, kSampledPaths); i < count; ++i)
    source.sample.push_back(content.entries[i * all / count].path);
  for (const Entry& entry : content.entries)
    if (source.nested.size() < kSampledPaths && entry.path.starts_with(content.name + "/") &&
        !std::ranges::binary_search(content.entries, entry.path.substr(content.name.size() + 1), {},
                                    &Entry::path))
      source.nested.push_back(entry.path);
  return locate(real, std::move(source));
}

Status set_marker(const fs::path& folder, std::uint64_t id, bool is_present) {
  const fs::path marker = folder / marker_name(id);
  // Another host that shares the folder may be replacing it.
  const auto unless_gone = [&](int why) {
    return why == 0 || why == ENOENT ? Status() : system_error("write to", folder, why);
  };
  struct stat before {};
  if (stat(folder.c_str(), &before) != 0) return unless_gone(errno);
  const bool is_unlocked =
      (before.st_mode & S_IWUSR) == 0 && chmod(folder.c_str(), before.st_mode | S_IWUSR) == 0;
  const int why =
      (is_present ? mkdir(marker.c_str(), 0700) : rmdir(marker.c_str())) == 0 ? 0 : errno;
  if (is_unlocked) chmod(folder.c_str(), before.st_mode);
  utimensat(AT_FDCWD, folder.c_str(), std::array{before.st_atim, before.st_mtim}.data(), 0);
  return unless_gone(why);
}

Marker find_marker(Marker marker) {
  const std::string name = marker_name(marker.id);
  fs::path at = marker.folder;
  while (!at.empty() && !may_exist(at / name)) at = at.has_relative_path() ? at.parent_path() : "";
  const auto has_it = [&](const fs::path& path) { return count_in(path, {name}) > 0; };
  marker.folder = at.empty() ? find_backing(marker.backing, marker.folder, has_it) : at;
  return marker;
}

std::string own_home() {
  const char* const home = std::getenv("HOME");
  return home != nullptr ? home : "";
}

fs::path expand_home(const std::string& path, const std::string& home) {
  if (!home.empty() && (path == "~" || path.starts_with("~/"))) return home + path.substr(1);
  return path.empty() ? "." : path;
}

Result<TargetChoice> choose_target(const FetchJob& job, const std::string& home,
                                   const std::string& seen_in) {
  std::error_code failure, ignored;
  const fs::path path = expand_home(job.path, home);
  const bool is_inside = !job.is_copy_itself && (job.source.is_folder || !path.has_filename() ||
                                                 fs::is_directory(path, ignored));
  const fs::path place = is_inside ? path / job.source.name : with_own_name(path, failure);
  // Under a folder that cannot be searched, a relative path still works.
  const fs::path absolute = fs::absolute(place, ignored),
                 real = fs::weakly_canonical(absolute, ignored);
  const Seeding here = locate(real.empty() ? absolute : real);
  const bool is_seen =
      !seen_in.empty() &&
      job.source.path == (job.source.is_folder ? fs::path(seen_in) : seen_in / place.filename());
  if (!failure) P2P_TRY(check_overlap(job, place, here, home, is_seen ? "" : seen_in));
  P2P_TRY(check_protection(job, here.path));
  P2P_ASSIGN(std::string warning, check_level(job, path));
  P2P_ASSIGN(const std::string closing, check_closing(job, place, home != own_home()));
  if (warning.empty() && (job.placement.updates || job.overwrite)) warning = closing;
  if (warning.empty() && place.is_relative() && !job.host.empty() &&
      !fs::equivalent(".", home, ignored))
    warning = "writing " + here.path + ", since the shell does not start in the home folder";
  if (!failure && !job.dry_run && place.has_parent_path())
    fs::create_directories(place.parent_path(), failure);
  if (failure) return system_error("create", path, failure.value());
  if (!job.source.is_folder && fs::is_directory(place, ignored))
    return exists_error(place.string() + " is a folder, which no file can replace");
  const fs::file_status found = fs::symlink_status(place, failure);
  if (!fs::status_known(found)) return system_error("stat", place, failure.value());

  TargetChoice choice{
      {.output = place, .placement = job.placement}, false, false, std::move(warning)};
  Placement& placement = choice.target.placement;
  placement.is_exact = placement.keeps_top = true;
  P2P_ASSIGN(placement.spared, rsync_readings(job.excludes, (job.has_slash && job.is_copy_itself) ||
                                                                    job.is_one_of_several
                                                                ? ""
                                                                : job.source.name));
  // A pattern may be meant for another source, so there is no warning if it matches nothing here.
  if (job.is_one_of_several)
    placement.spared.insert(placement.spared.end(), job.excludes.begin(), job.excludes.end());
  placement.restore = job.same_owner ? Restore::kAll : Restore::kUnprivileged;
  // Any user who can write to PATH could direct an update at any other folder.
  choice.replaces_link = fs::is_symlink(found);
  choice.is_symlink = is_inside && job.source.is_folder && fs::is_symlink(found);
  // Across network file systems, equal inode numbers prove little, and different ones nothing.
  const bool is_shared = here.disk == kSharedDisk || job.source.disk == kSharedDisk;
  const bool is_same =
      here.inode == job.source.inode &&
      (is_shared ? here.path == job.source.path && here.ctime_ns == job.source.ctime_ns
                 : here.disk == job.source.disk);
  const bool is_link = job.source.is_folder ? choice.is_symlink : choice.replaces_link;
  choice.is_source = !is_link && (is_seen || is_same);
  const bool may_lose_data =
      (placement.updates || job.overwrite) && !is_link &&
      (job.source.is_folder ? fs::is_directory(place, ignored) : fs::exists(found));
  if (is_shared && may_lose_data && !job.source.disk.empty())
    choice.to_mark = job.source.is_folder ? place : absolute.parent_path();
  if (job.source.is_folder) choice.backing = here.backing;
  if (choice.is_source) {
    choice.only_compares = placement.updates = true;
    placement.deletes = false;
    return choice;
  }
  if (!fs::exists(found) || (placement.updates && !choice.is_symlink)) return choice;
  const Fd folder = fs::is_directory(found) ? open_folder(place) : Fd();
  choice.only_compares = !folder || !check_empty(folder, update_partial(), place);
  placement.updates = true;
  placement.deletes |= job.overwrite && choice.only_compares;
  return choice;
}

engine::Target overwriting(const TargetChoice& choice, const UpdatePlan* plan) {
  engine::Target target = choice.target;
  struct stat parent = {}, top = {};
  const bool changes_group = stat((target.output->parent_path() / ".").c_str(), &parent) == 0 &&
                             (parent.st_mode & S_ISGID) != 0 && parent.st_gid != getegid();
  if (plan != nullptr && !choice.replaces_link && (changes_group || plan->has_own_permissions()))
    return target;
  if (plan != nullptr && plan->manifest().archive &&
      plan->manifest().root == Manifest::Root::kFolder &&
      lstat(target.output->c_str(), &top) == 0 && S_ISDIR(top.st_mode) &&
      ((top.st_mode & 07777) != plan->manifest().archive->folders[0].mode ||
       (top.st_mode & S_IWUSR) == 0))
    return target;
  target.placement = {target.placement.restore, target.placement.allocates};
  target.placement.is_exact = target.overwrite = true;
  target.placement.keeps_top = plan == nullptr || choice.replaces_link;  // inherits as a new copy
  return target;
}

bool has_wrong_modes(const UpdatePlan& plan) {
  const auto& archive = plan.manifest().archive;
  if (!archive) return false;
  const auto is_wrong = [&](const struct stat& found, const Metadata& wanted) {
    return (wanted.mode & ~found.st_mode & S_IXUSR) != 0 ||
           (plan.placement().restore == Restore::kAll &&
            (found.st_uid != wanted.uid || found.st_gid != wanted.gid)) ||
           ((wanted.mode & S_IROTH) == 0 &&
            (found.st_mode & ~wanted.mode & (S_IRGRP | S_IROTH)) != 0);
  };
  for (std::size_t i = 0; i < archive->entries.size(); ++i)
    if (plan.part().chosen[i] && plan.manifest().entries[i].kind != Entry::Kind::kEmptyFolder &&
        is_wrong(plan.found(i), archive->entries[i]))
      return true;
  for (const ContentFolder& folder : plan.folders())
    if (struct stat found{}; folder.metadata != nullptr &&
                             stat((plan.target() / folder.path).c_str(), &found) == 0 &&
                             is_wrong(found, *folder.metadata))
      return true;
  return false;
}

Error explain_difference(const TargetChoice& choice, const UpdatePlan& plan) {
  const std::string place = plan.target();
  if (choice.is_source)
    return corrupt_error(place, " is the source itself, and has changed during the copy");
  if (const auto lock = lock_file(plan.target() / update_partial() / "lock");
      !lock && lock.error().code == ErrorCode::kExists)
    return exists_error(Cause::kInUse, place + " is being written by another process");
  return exists_error(place +
                      (has_wrong_modes(plan) ? " already exists, with other modes or owners; "
                                             : " already exists, and differs; ") +
                      (choice.is_symlink
                           ? "it is a symlink, so name its target with -T to update that"
                           : "pass --update to replace the files that differ"));
}

}  // namespace p2p::copy
