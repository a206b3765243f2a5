#include "copy/target_choice.h"

#include <algorithm>
#include <cstdlib>

#include "os/private_file.h"
#include "storage/folders.h"
#include "storage/partial_folder.h"
#include "storage/place.h"

namespace p2p::copy {
namespace {

namespace fs = std::filesystem;

std::string update_partial() { return PartialFolder::name_for(PartialFolder::kUpdateName); }

// The engine would put the copy into a path that ends in "/", "." or "..".
fs::path with_own_name(fs::path path, std::error_code& failure) {
  if (!path.has_filename()) path = path.parent_path();
  return path.filename() == "." || path.filename() == ".." ? fs::canonical(path, failure) : path;
}

bool is_within(const fs::path& inner, const fs::path& outer) {
  return std::mismatch(outer.begin(), outer.end(), inner.begin(), inner.end()).first == outer.end();
}

Status check_overlap(const FetchJob& job, const fs::path& place) {
  std::error_code ignored;
  const fs::path target = fs::weakly_canonical(fs::absolute(place, ignored), ignored);
  const auto refuse = [&](const char* why) {
    return Error{ErrorCode::kUsage, place.string() + why};
  };
  const bool deletes = job.source.is_folder && (job.overwrite || job.placement.deletes);
  if (target.empty()) return {};
  if (deletes && is_within(fs::canonical(expand_home("~"), ignored), target))
    return refuse(" contains the home folder, which this would delete; name another path");
  struct stat source {};
  if (stat(job.source.path.c_str(), &source) != 0 || source.st_ino != job.source.inode ||
      target == job.source.path)
    return {};
  if (is_within(target, job.source.path)) return refuse(" is inside the source; name another path");
  if (deletes && is_within(job.source.path, target))
    return refuse(" contains the source, which this would delete; name another path");
  return {};
}

}  // namespace

fs::path expand_home(const std::string& path) {
  const char* const home = std::getenv("HOME");
  if (home != nullptr && (path == "~" || path.starts_with("~/"))) return home + path.substr(1);
  return path.empty() ? "." : path;
}

std::string typed_name(const fs::path& source) {
  const fs::path name = (source.has_filename() ? source : source.parent_path()).filename();
  return name == "." || name == ".." ? "" : name;
}

Result<TargetChoice> choose_target(const FetchJob& job) {
  std::error_code failure, ignored;
  const fs::path path = expand_home(job.path);
  const bool is_inside = !job.is_copy_itself && (job.source.is_folder || !path.has_filename() ||
                                                 fs::is_directory(path, ignored));
  const fs::path place = is_inside ? path / job.source.name : with_own_name(path, failure);
  if (!failure) P2P_TRY(check_overlap(job, place));
  if (!failure && !job.dry_run && place.has_parent_path())
    fs::create_directories(place.parent_path(), failure);
  if (failure) return system_error("create", path, failure.value());
  if (!job.source.is_folder && fs::is_directory(place, ignored))
    return Error{ErrorCode::kExists, place.string() + " is a folder, which no file can replace"};
  const fs::file_status found = fs::symlink_status(place, failure);
  if (!fs::status_known(found)) return system_error("stat", place, failure.value());

  TargetChoice choice{{.output = place, .placement = job.placement}};
  Placement& placement = choice.target.placement;
  placement.is_exact = true;
  placement.restore = job.same_owner ? Restore::kAll : Restore::kUnprivileged;
  // Any user who can write to PATH could direct an update at any other folder.
  choice.is_symlink = is_inside && job.source.is_folder && fs::is_symlink(found);
  if (!fs::exists(found) || (placement.updates && !choice.is_symlink)) return choice;
  const Fd folder = fs::is_directory(found) ? open_folder(place) : Fd();
  choice.only_compares = !folder || !check_empty(folder, update_partial(), place);
  placement.updates = true;
  placement.deletes |= job.overwrite && choice.only_compares;
  return choice;
}

bool has_wrong_modes(const UpdatePlan& plan) {
  const auto& archive = plan.manifest().archive;
  if (!archive) return false;
  const auto is_wrong = [](const struct stat& found, const Metadata& wanted) {
    return (wanted.mode & ~found.st_mode & S_IXUSR) != 0 ||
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
  if (const auto lock = lock_file(plan.target() / update_partial() / "lock");
      !lock && lock.error().code == ErrorCode::kExists)
    return {ErrorCode::kExists, place + " is being written by another process", Cause::kInUse};
  return {ErrorCode::kExists,
          place +
              (has_wrong_modes(plan) ? " already exists, with other modes; "
                                     : " already exists, and differs; ") +
              (choice.is_symlink ? "it is a symlink, so name its target with -T to update that"
                                 : "pass --update or --overwrite")};
}

}  // namespace p2p::copy
