#include "copy/target_choice.h"

#include <unistd.h>

#include <algorithm>

#include "copy/folder_level.h"
#include "copy/location.h"
#include "crypto/digest.h"
#include "os/disk_space.h"
#include "os/file_system.h"
#include "os/private_file.h"
#include "os/remove_tree.h"
#include "os/state_file.h"
#include "storage/download/partial_folder.h"
#include "storage/download/place.h"
#include "storage/files/file_evidence.h"
#include "storage/files/folders.h"
#include "storage/files/groups.h"

namespace p2p::copy {
namespace {

namespace fs = std::filesystem;

std::string update_partial() { return PartialFolder::name_for(PartialFolder::kUpdateName); }

// The engine would put the copy into a path that ends in "/", "." or "..".
Result<fs::path> with_own_name(const fs::path& given) {
  fs::path path = given.has_filename() ? given : given.parent_path();
  std::error_code failure;
  if (path.filename() == "." || path.filename() == "..") path = fs::canonical(path, failure);
  if (failure) return system_error("create", given, failure.value());
  return path;
}

LevelFacts probe_level(const Seeding& source, const fs::path& path) {
  using enum LevelFacts::Nested;
  using enum LevelFacts::Inner;
  const fs::path inner = path / source.name;
  LevelFacts facts{source.sample.size(), count_in(path, source.sample),
                   count_in(inner, source.sample)};

  std::error_code ignored;
  if (!source.nested.empty())
    facts.nested = count_in(path, source.nested) > 0 ? kAlsoAtPath : kOnlyInSource;
  if (may_exist(inner)) facts.inner = fs::is_directory(inner, ignored) ? kFolder : kOther;
  facts.path_has_source_name =
      typed_name(path) == source.name || fs::canonical(path, ignored).filename() == source.name;
  facts.path_has_entries = fs::is_directory(path, ignored) && !fs::is_empty(path, ignored);
  return facts;
}

LevelCommand::Effect effect_of(const FetchJob& job) {
  using enum LevelCommand::Effect;
  if (job.overwrite) return kOverwrites;
  if (job.placement.deletes) return kUpdatesAndDeletes;
  return job.placement.updates ? kUpdates : kOnlyAdds;
}

// Only a sample of the source's paths is known yet, so any other file may be deleted.
bool may_delete_files(const FetchJob& job, const fs::path& path) {
  Manifest known{Manifest::Root::kFolder};
  for (const std::string& each : job.source.sample) known.entries.push_back({.path = each});
  const auto surplus = find_surplus(known, {job.part}, open_folder(path), path);
  const auto is_file = [](const std::string& each) { return !each.ends_with('/'); };
  return !surplus || !surplus->notes.empty() || std::ranges::any_of(surplus->all, is_file);
}

// The whole tree is searched only if a refusal depends on that.
LevelVerdict find_level(const FetchJob& job, const fs::path& path) {
  const LevelVerdict verdict = judge_level({effect_of(job), job.is_copy_itself, job.has_slash},
                                           probe_level(job.source, path));
  const bool is_harmless = verdict == LevelVerdict::kTooHigh && !may_delete_files(job, path);
  return is_harmless ? LevelVerdict::kProceed : verdict;
}

FileSizes find_longer_copies(const FileSizes& files, const fs::path& place) {
  FileSizes longer;
  for (const auto& [path, bytes] : files) {
    struct stat copy {};
    if (lstat((path.empty() ? place : place / path).c_str(), &copy) != 0) continue;
    if (S_ISREG(copy.st_mode) && std::cmp_greater(copy.st_size, bytes))
      longer.emplace(path, copy.st_size);
  }
  return longer;
}

// An empty copy is the start of any file.
std::vector<OpenFile> find_copies(const std::vector<OpenFile>& files, const fs::path& place) {
  std::vector<OpenFile> copies;
  for (const OpenFile& file : files) {
    struct stat copy {};
    if (lstat((file.path.empty() ? place : place / file.path).c_str(), &copy) != 0) continue;
    if (S_ISREG(copy.st_mode) && copy.st_size > 0) copies.push_back(file);
  }
  return copies;
}

// A container may have a boot id of its own, and then looks like a clone of the source's machine.
bool may_overlap_in_container(FetchJob job, const TargetFacts& facts, const std::string& home) {
  if (!differ_only_in_boot(job.source.disk, facts.location.disk)) return false;
  job.source.disk = facts.location.disk;
  return job.source.inode == facts.location.inode ||
         !check_overlap(job, facts.place, facts.location, home, "");
}

Result<TargetFacts> probe_target(const FetchJob& job, const std::string& home,
                                 const std::string& seen_in) {
  const Seeding& source = job.source;
  std::error_code failure, ignored;
  TargetFacts facts{expand_home(job.path, home)};

  const bool names_folder = !facts.path.has_filename() || fs::is_directory(facts.path, ignored);
  facts.is_inside = !job.is_copy_itself && (source.is_folder || names_folder);
  P2P_SET(facts.place, facts.is_inside ? facts.path / source.name : with_own_name(facts.path));
  const fs::path& place = facts.place;

  // Under a folder that cannot be searched, a relative path still works.
  facts.absolute_place = fs::absolute(place, ignored);
  const fs::path real = fs::weakly_canonical(facts.absolute_place, ignored);
  facts.location = locate(real.empty() ? facts.absolute_place : real);

  facts.found = fs::symlink_status(place, failure);
  if (!fs::status_known(facts.found)) return system_error("stat", place, failure.value());
  facts.leads_to_folder = fs::is_directory(place, ignored);
  const Fd folder = fs::is_directory(facts.found) ? open_folder(place) : Fd();
  facts.is_empty_folder = folder && check_empty(folder, update_partial(), place);

  const fs::path marked = source.is_folder ? fs::path(seen_in) : seen_in / place.filename();
  facts.has_shown_marker = !seen_in.empty() && marked == source.path;
  facts.is_under_sudo = home != own_home();
  facts.starts_at_home = fs::equivalent(".", home, ignored);
  facts.longer_copies = find_longer_copies(source.round.half_saved, place);
  facts.longer_text = find_longer_copies(source.round.open_text, place);
  facts.open_copies = find_copies(source.round.open_files, place);
  facts.may_overlap_in_container = may_overlap_in_container(job, facts, home);
  facts.groups = match_own_groups(source.groups);
  facts.level = find_level(job, facts.path);
  return facts;
}

// A swap would replace the folder's mode, and cannot move a read-only folder.
bool must_keep_top_folder(const std::filesystem::path& folder, const Manifest& manifest) {
  struct stat top = {};
  if (lstat(folder.c_str(), &top) != 0 || !S_ISDIR(top.st_mode)) return false;
  if ((top.st_mode & S_IWUSR) == 0) return true;
  if (manifest.archive) return (top.st_mode & 07777) != manifest.archive->folders[0].mode;

  const auto file = metadata_of_new_file(open_folder(folder.parent_path() / ".").get());
  const mode_t new_mode = file ? with_execute_for_readers(file->mode) : ACCESSPERMS;
  return (new_mode & ~top.st_mode) != 0;
}

// Whether a swap would give all entries the primary group, which the existing ones have, with the
// source's modes.
bool suits_primary_group(const UpdatePlan& plan) {
  const auto& archive = plan.manifest().archive;
  if (!archive || plan.placement().restore == Restore::kAll) return true;

  const OwnGroups groups = match_own_groups(plan.placement().source_groups);
  const auto suits = [&, primary = getegid()](const Metadata& each) {
    const auto own = groups.find(each.gid);
    return own == groups.end() ? with_group_as_others(each.mode) == each.mode
                               : own->second == primary;
  };
  return std::ranges::all_of(archive->folders, suits) &&
         std::ranges::all_of(archive->entries, suits);
}

Status open_new_top(const Fd& top, const Seeding& source, const engine::Target& target) {
  const fs::path& place = *target.output;
  const Placement& how = target.placement;
  const RestoreJob job{.restore = how.restore, .groups = match_own_groups(how.source_groups)};
  // It has inherited what its parent decides.
  P2P_ASSIGN(const Heritage heritage, heritage_of(top.get(), how.access, place));
  P2P_ASSIGN(const bool keeps_bits,
             give_group(top.get(), "", {.mode = source.plain_mode, .gid = source.group}, heritage,
                        job, place));

  // The source's bits must not apply to the primary group until the update sets the owner.
  if (how.restore == Restore::kAll && fchown(top.get(), uid_t(-1), source.group) != 0)
    return system_error("set the group of", place, errno);
  const mode_t mode = keeps_bits ? source.plain_mode : with_group_as_others(source.plain_mode);
  fchmod(top.get(), mode | (heritage.group ? S_ISGID : 0));
  return {};
}

}  // namespace

Result<TargetChoice> choose_target(const FetchJob& job, const std::string& home,
                                   const std::string& seen_in) {
  P2P_ASSIGN(const TargetFacts facts, probe_target(job, home, seen_in));
  P2P_TRY(
      check_overlap(job, facts.place, facts.location, home, facts.has_shown_marker ? "" : seen_in));

  // Before any of several sources is written.
  if (!job.doubts.empty() && facts.leads_to_folder && (job.placement.deletes || job.overwrite))
    P2P_TRY(find_surplus({Manifest::Root::kFolder}, {.patterns = job.part, .doubts = job.doubts},
                         open_folder(facts.place), facts.place));

  P2P_ASSIGN(TargetChoice choice, decide_target(job, facts));

  std::error_code failure;
  if (!job.dry_run && facts.place.has_parent_path())
    fs::create_directories(facts.place.parent_path(), failure);
  if (failure) return system_error("create", facts.path, failure.value());
  return choice;
}

std::vector<OpenFile> hash_copies(std::vector<OpenFile> files, const fs::path& place) {
  constexpr std::uint64_t kBlockBytes = std::uint64_t{1} << 20;
  for (OpenFile& file : files) {
    const fs::path path = file.path.empty() ? place : place / file.path;
    const Fd copy(open(path.c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
    struct stat status {};
    if (!copy || fstat(copy.get(), &status) != 0 || std::cmp_greater(status.st_size, file.bytes))
      continue;
    file.bytes = static_cast<std::uint64_t>(status.st_size);

    Hasher hasher;
    Bytes block;
    std::uint64_t at = 0;
    for (; at < file.bytes; at += block.size()) {
      block.resize(std::min(kBlockBytes, file.bytes - at));
      if (try_read_all(copy.get(), block.data(), block.size(), static_cast<off_t>(at)) != 0) break;
      hasher.update(block);
    }
    if (at == file.bytes) file.hash = hasher.finish().hex();
  }
  return files;
}

Status prepare_round(const FetchJob& job, const engine::Target& target) {
  if (job.source.round.skipped.empty()) return {};

  const fs::path& place = *target.output;
  const fs::path earlier = place.parent_path() / PartialFolder::name_for(place.filename());
  Fd lock;
  if (std::error_code ignored; fs::is_directory(fs::symlink_status(earlier, ignored))) {
    auto locked = lock_file(earlier / "lock");
    if (!locked && locked.error().code == ErrorCode::kExists)
      return exists_error(Cause::kInUse, place.string(), " is being written by another process");
    if (locked) lock = *std::move(locked);
  }

  if (job.source.is_folder) {
    const bool is_new = mkdir(place.c_str(), 0700) == 0;
    if (!is_new && errno != EEXIST) return system_error("create", place, errno);
    // If this fails, as across file systems, the data is downloaded again.
    if (lock && rename(earlier.c_str(), (place / update_partial()).c_str()) == 0) lock = Fd();
    const Fd top(is_new ? open(place.c_str(), O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC) : -1);
    if (top) P2P_TRY(open_new_top(top, job.source, target));
  }
  return lock ? remove_tree(earlier) : Status();
}

engine::Target overwriting(const TargetChoice& choice, const UpdatePlan* plan) {
  engine::Target target = choice.target;
  const bool replaces_link = choice.link != TargetChoice::Link::kNone;
  struct stat parent = {};
  const bool changes_group = stat((target.output->parent_path() / ".").c_str(), &parent) == 0 &&
                             (parent.st_mode & S_ISGID) != 0 && parent.st_gid != getegid();
  if (plan != nullptr && !replaces_link && (changes_group || plan->has_own_permissions()))
    return target;
  if (plan != nullptr && must_keep_top_folder(*target.output, plan->manifest())) return target;
  if (plan != nullptr && !replaces_link && !suits_primary_group(*plan)) return target;

  target.overwrite = true;
  target.placement.updates = target.placement.deletes = false;
  if (plan != nullptr && !replaces_link) target.placement.access = kMirrorSource;
  return target;
}

bool has_wrong_modes(const UpdatePlan& plan) {
  const auto& archive = plan.manifest().archive;
  if (!archive) return false;
  const auto is_wrong = [&](const struct stat& found, const Metadata& wanted) {
    if (found.st_mode == 0) return false;  // it is missing

    const bool lacks_execute_bit = (wanted.mode & ~found.st_mode & S_IXUSR) != 0;
    const bool has_wrong_owner = plan.placement().restore == Restore::kAll &&
                                 (found.st_uid != wanted.uid || found.st_gid != wanted.gid);
    const bool exposes_private_data =
        (wanted.mode & S_IROTH) == 0 && (found.st_mode & ~wanted.mode & (S_IRGRP | S_IROTH)) != 0;
    return lacks_execute_bit || has_wrong_owner || exposes_private_data;
  };
  for (std::size_t i = 0; i < archive->entries.size(); ++i)
    if (plan.part().chosen[i] && plan.manifest().entries[i].kind != Entry::Kind::kEmptyFolder &&
        is_wrong(plan.found(i), archive->entries[i]))
      return true;
  for (const ContentFolder& folder : plan.folders()) {
    struct stat found {};
    if (folder.metadata == nullptr || stat((plan.target() / folder.path).c_str(), &found) != 0)
      continue;
    // Copies by 0.5.0 have kept the group of their top folder, and still count as equal.
    if (folder.path.empty()) found.st_gid = folder.metadata->gid;
    if (is_wrong(found, *folder.metadata)) return true;
  }
  return false;
}

Error explain_difference(const TargetChoice& choice, const UpdatePlan& plan) {
  const std::string place = plan.target();
  if (choice.identity == TargetChoice::Identity::kSource)
    return corrupt_error(place, " is the source itself, and has changed during the copy");
  if (const auto lock = lock_file(plan.target() / update_partial() / "lock");
      !lock && lock.error().code == ErrorCode::kExists)
    return exists_error(Cause::kInUse, place + " is being written by another process");
  return exists_error(place +
                      (has_wrong_modes(plan) ? " already exists, with other modes or owners; "
                                             : " already exists, and differs; ") +
                      (choice.link == TargetChoice::Link::kUnnamed
                           ? "it is a symlink, so name its target with -T to update that"
                           : "pass --update to replace the files that differ"));
}

}  // namespace p2p::copy
