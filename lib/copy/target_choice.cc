#include "copy/target_choice.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "copy/rsync_patterns.h"
#include "os/disk_space.h"
#include "os/private_file.h"
#include "os/state_file.h"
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

// A folder may be mounted at several paths.
bool is_within(const fs::path& inner, const fs::path& outer) {
  std::error_code ignored;
  return fs::equivalent(inner, outer, ignored) ||
         (inner.has_relative_path() && is_within(inner.parent_path(), outer));
}

bool is_on_this_disk(const std::string& path, std::uint64_t inode) {
  struct stat status {};
  return stat(path.c_str(), &status) == 0 && status.st_ino == inode;
}

Status check_overlap(const FetchJob& job, const fs::path& place, const std::string& login_home) {
  std::error_code ignored;
  const fs::path target = fs::weakly_canonical(fs::absolute(place, ignored), ignored);
  const auto refuse = [&](const char* why) { return usage_error(place.string() + why); };
  const bool deletes = job.source.is_folder && (job.overwrite || job.placement.deletes);
  if (target.empty()) return {};
  for (const std::string& home : {login_home, own_home()})
    if (const fs::path real = fs::canonical(home, ignored);
        deletes && !real.empty() && is_within(real, target))
      return refuse(" contains the home folder, which this would delete; name another path");
  for (const auto& [path, inode] : job.namesakes)
    if (is_on_this_disk(path, inode) && is_within(path, target))
      return refuse(" contains another source, which this would change; name another path");
  if (!is_on_this_disk(job.source.path, job.source.inode) ||
      fs::equivalent(target, job.source.path, ignored))
    return {};
  if (is_within(target, job.source.path)) return refuse(" is inside the source; name another path");
  if (deletes && is_within(job.source.path, target))
    return refuse(" contains the source, which this would delete; name another path");
  return {};
}

// For rsync, "model/" means the files in that folder. Returns a warning, or an empty string.
Result<std::string> check_level(const FetchJob& job, const fs::path& path) {
  std::error_code ignored;
  const auto count_at = [&](const fs::path& folder, bool of_nested = false) {
    return std::ranges::count_if(of_nested ? job.source.nested : job.source.sample,
                                 [&](const std::string& each) {
                                   return fs::exists(fs::symlink_status(folder / each, ignored));
                                 });
  };
  const fs::path inner = path / job.source.name;
  const auto at_path = count_at(path), at_inner = count_at(inner);
  const auto refuse = [&](const fs::path& written, const fs::path& copy, const char* advice) {
    return usage_error("this would write ", written.string(), ", but the copy of ", job.source.name,
                       " seems to be ", copy.string(), "; nothing was changed. ", advice);
  };
  if (job.is_copy_itself) {
    // All files of the source may have new names, as checkpoints do.
    const bool has_only_namesake = at_path == 0 && job.source.nested.empty() &&
                                   !job.source.sample.empty() && fs::is_directory(inner, ignored);
    if ((job.overwrite || job.placement.deletes) && (at_inner > 2 * at_path || has_only_namesake))
      return refuse(path, inner, "Omit -T, or run the command once without deleting");
    return std::string();
  }
  if (job.has_slash && (job.overwrite || job.placement.deletes) && count_at(path, true) > 0)
    return refuse(inner, path, "Pass -T for that, or else omit the source's final slash");
  const bool has_same_name = typed_name(path) == job.source.name ||
                             fs::canonical(path, ignored).filename() == job.source.name;
  if (has_same_name && job.has_slash && !may_exist(inner) && fs::is_directory(path, ignored) &&
      !fs::is_empty(path, ignored) && job.placement.updates)
    return refuse(inner, path, "Pass -T for that, or else omit the source's final slash");
  if (at_path == 0 || (!has_same_name && !job.has_slash)) return std::string();
  if (at_path > at_inner && (has_same_name || 2 * at_path >= std::ssize(job.source.sample)))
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

std::vector<std::string> sample_of(const Manifest& content) {
  std::vector<std::string> sample;
  const std::size_t all = content.root == Manifest::Root::kFolder ? content.entries.size() : 0,
                    count = std::min(all, kSampledPaths);
  for (std::size_t i = 0; i < count; ++i) sample.push_back(content.entries[i * all / count].path);
  return sample;
}

std::vector<std::string> nested_sample_of(const Manifest& content) {
  std::vector<std::string> sample;
  for (const Entry& entry : content.entries)
    if (sample.size() < kSampledPaths && entry.path.starts_with(content.name + "/") &&
        !std::ranges::binary_search(content.entries, entry.path.substr(content.name.size() + 1), {},
                                    &Entry::path))
      sample.push_back(entry.path);
  return sample;
}

std::string own_home() {
  const char* const home = std::getenv("HOME");
  return home != nullptr ? home : "";
}

fs::path expand_home(const std::string& path, const std::string& home) {
  if (!home.empty() && (path == "~" || path.starts_with("~/"))) return home + path.substr(1);
  return path.empty() ? "." : path;
}

Result<TargetChoice> choose_target(const FetchJob& job, const std::string& home) {
  std::error_code failure, ignored;
  const fs::path path = expand_home(job.path, home);
  const bool is_inside = !job.is_copy_itself && (job.source.is_folder || !path.has_filename() ||
                                                 fs::is_directory(path, ignored));
  const fs::path place = is_inside ? path / job.source.name : with_own_name(path, failure);
  if (!failure) P2P_TRY(check_overlap(job, place, home));
  P2P_ASSIGN(std::string warning, check_level(job, path));
  P2P_ASSIGN(const std::string closing, check_closing(job, place, home != own_home()));
  if (warning.empty() && (job.placement.updates || job.overwrite)) warning = closing;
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
  // Clones have the same inode at the same path, but each on a local disk of its own.
  const bool is_shared = is_on_network(place) || job.source.disk == "network";
  choice.is_source = !choice.is_symlink && is_on_this_disk(place, job.source.inode) &&
                     (is_shared ? fs::equivalent(place, job.source.path, ignored)
                                : disk_id(place) == job.source.disk) &&
                     (job.source.is_folder || !choice.replaces_link);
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
  if (plan != nullptr && !choice.replaces_link)
    for (std::size_t i = 0; i < plan->manifest().entries.size(); ++i)
      if (S_ISREG(plan->found(i).st_mode) && (plan->found(i).st_gid != getegid() || plan->opens(i)))
        return target;
  struct stat top {};
  if (plan != nullptr && !choice.is_symlink && plan->manifest().archive &&
      plan->manifest().root == Manifest::Root::kFolder &&
      lstat(target.output->c_str(), &top) == 0 && S_ISDIR(top.st_mode) &&
      ((top.st_mode & 07777) != plan->manifest().archive->folders[0].mode ||
       top.st_gid != getegid() || (top.st_mode & S_IWUSR) == 0))
    return target;
  target.placement = {target.placement.restore, target.placement.allocates};
  target.placement.is_exact = target.overwrite = true;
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
