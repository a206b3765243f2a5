#include "copy/location.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>

#include "absl/strings/str_cat.h"
#include "content/path_rules.h"
#include "os/disk_space.h"
#include "os/file_system.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "storage/download/partial_folder.h"
#include "storage/files/file_evidence.h"
#include "storage/files/folders.h"
#include "storage/files/groups.h"

namespace p2p::copy {
namespace {

namespace fs = std::filesystem;

constexpr std::size_t kSampledPaths = 64;

// Updates and scans skip such a name.
std::string marker_name(std::uint64_t id) { return PartialFolder::name_for(absl::StrCat(id)); }

bool may_be_on_disk(const fs::path& path, const std::string& disk) {
  return disk.empty() || disk == kSharedDisk || disk_id(path) == kSharedDisk ||
         disk_id(path) == disk;
}

// Certain only if both are on local disks.
bool may_be(const fs::path& path, std::uint64_t inode, const std::string& disk = "") {
  struct stat status {};
  return stat(path.c_str(), &status) == 0 && status.st_ino == inode && may_be_on_disk(path, disk);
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

// Without inode numbers, a folder with the same path and files must count as `inner`.
bool is_backed_by(const Seeding& inner, const fs::path& outer) {
  const auto is_it = [&](const fs::path& path) {
    if (may_be(path, inner.inode, inner.disk)) return true;

    const bool lacks_inodes = inner.hides_inode || FileSystem::at(path).is_unknown();
    return lacks_inodes && count_in(path, inner.sample) == inner.sample.size() &&
           !inner.sample.empty();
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

void describe_groups(const Manifest& content, Seeding& source) {
  source.groups = group_names(content);
  for (const auto* list : {&content.archive->folders, &content.archive->entries})
    for (const Metadata& each : *list) {
      const std::uint32_t exclusive = each.mode & ~with_group_as_others(each.mode);
      if (exclusive != 0) source.favored_groups.insert(each.gid);
      if ((exclusive & S_IRGRP) != 0) source.project_groups.insert(*source.groups.find(each.gid));
    }
}

}  // namespace

std::string own_home() {
  const char* const home = std::getenv("HOME");
  return home != nullptr ? home : "";
}

fs::path expand_home(const std::string& path, const std::string& home) {
  if (!home.empty() && (path == "~" || path.starts_with("~/"))) return home + path.substr(1);
  return path.empty() ? "." : path;
}

Seeding locate(const fs::path& path, Seeding at) {
  struct stat status {};
  stat(path.c_str(), &status);
  at.path = path;
  at.inode = status.st_ino;
  at.mode = status.st_mode & 07777;
  at.group = status.st_gid;
  at.ctime_ns = stamp_of(status).ctime_ns;
  at.disk = disk_id(path);
  at.backing = backing_path(path);
  at.hides_inode = FileSystem::at(path).is_unknown();
  return at;
}

void sample_paths(const Manifest& content, Seeding& source) {
  const std::string& name = source.name;
  source.sample = source.nested = {};
  const std::size_t all = source.is_folder ? content.entries.size() : 0;
  for (std::size_t i = 0, count = std::min(all, kSampledPaths); i < count; ++i)
    source.sample.push_back(content.entries[i * all / count].path);
  for (const Entry& entry : content.entries)
    if (source.nested.size() < kSampledPaths && entry.path.starts_with(name + "/") &&
        !std::ranges::binary_search(content.entries, entry.path.substr(name.size() + 1), {},
                                    &Entry::path))
      source.nested.push_back(entry.path);
}

Seeding describe_source(const fs::path& path, const std::string& name, const Manifest& content) {
  Seeding source{{}, name, content.root == Manifest::Root::kFolder, content.layout().total_bytes};
  sample_paths(content, source);
  if (source.is_folder && content.archive)
    source.plain_mode = restorable(content.archive->folders[0], true, Restore::kUnprivileged).mode;
  if (content.archive) describe_groups(content, source);
  source.home = own_home();
  source = locate(path, std::move(source));
  if (!content.archive) source.mode = ACCESSPERMS;  // only an archive's mode closes an existing top
  return source;
}

std::size_t count_in(const fs::path& folder, const std::vector<std::string>& paths) {
  std::error_code ignored;
  return std::size_t(std::ranges::count_if(paths, [&](const std::string& each) {
    return fs::exists(fs::symlink_status(folder / each, ignored));
  }));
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

  const auto contains_source = [&] {
    return !seen_in.empty() || is_backed_by(source, target.path) ||
           (is_beside && is_within(source.path, target.path));
  };
  if (deletes && contains_source())
    return refuse(" contains the source, which this would delete; name another path");
  return {};
}

int set_unnoticed_folder(const fs::path& path, bool is_present) {
  const fs::path folder = path.parent_path();
  struct stat before {};
  if (stat(folder.c_str(), &before) != 0) return errno;
  const bool is_unlocked =
      (before.st_mode & S_IWUSR) == 0 && chmod(folder.c_str(), before.st_mode | S_IWUSR) == 0;
  const int why = (is_present ? mkdir(path.c_str(), 0700) : rmdir(path.c_str())) == 0 ? 0 : errno;
  if (is_unlocked) chmod(folder.c_str(), before.st_mode);
  if (why == 0)
    utimensat(AT_FDCWD, folder.c_str(), std::array{before.st_atim, before.st_mtim}.data(), 0);
  return why;
}

Status set_marker(const fs::path& folder, std::uint64_t id, bool is_present) {
  const int why = set_unnoticed_folder(folder / marker_name(id), is_present);
  // Another host that shares the folder may be replacing it.
  return why == 0 || why == ENOENT ? Status() : system_error("write to", folder, why);
}

Marker find_marker(Marker marker) {
  const std::string name = marker_name(marker.id);
  fs::path at = marker.folder;
  while (!at.empty() && !may_exist(at / name)) at = at.has_relative_path() ? at.parent_path() : "";
  const auto has_it = [&](const fs::path& path) { return count_in(path, {name}) > 0; };
  marker.folder = at.empty() ? find_backing(marker.backing, marker.folder, has_it) : at;
  return marker;
}

}  // namespace p2p::copy
