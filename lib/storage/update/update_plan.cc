#include "storage/update/update_plan.h"

#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <map>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "content/file_cuts.h"
#include "content/hash_chunks.h"
#include "content/path_rules.h"
#include "content/private_entries.h"
#include "content/repeats.h"
#include "content/unmatched_patterns.h"
#include "os/mounts.h"
#include "os/on_threads.h"
#include "os/state_file.h"
#include "storage/download/place.h"
#include "storage/download/staged_tree.h"
#include "storage/files/change_times.h"
#include "storage/files/groups.h"
#include "storage/files/metadata.h"
#include "storage/files/placeholders.h"
#include "storage/records/suspects.h"
#include "storage/records/url_copy.h"
#include "storage/reuse/planner.h"
#include "storage/scan/scan.h"
#include "storage/scan/source_excludes.h"
#include "storage/update/deletion_rule.h"
#include "storage/update/target_hashes.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

// The search for moved files lists the whole target again. That pays if this much is missing.
constexpr std::uint64_t kMinRelistedBytes = std::uint64_t{4} * 1024 * 1024;
// It also pays if files with new paths, such as renamed bundles, have this much for each entry.
constexpr std::uint64_t kMinNewBytesPerEntry = 1024;

// `files` needs only its root and entries.
Result<std::vector<OldSource>> open_as_older(Manifest files, const fs::path& target) {
  std::uint64_t bytes = 0;
  for (const Entry& entry : files.entries)
    if ((bytes += entry.size_bytes) > kMaxContentBytes)
      return limit_error(target.string(), " is larger than ", kMaxContentBytes, " bytes");
  if (bytes == 0) return std::vector<OldSource>();

  files.chunk_bytes = pick_chunk_bytes(bytes);
  if (files.root == Manifest::Root::kFolder)
    files.cuts = cut_at_files(files.entries, files.chunk_bytes);
  files.chunk_hashes.resize(files.layout().chunk_count());

  const auto listing = std::make_shared<const Manifest>(std::move(files));
  P2P_ASSIGN(auto opened, FileSet::open(listing, target, FileSet::Mode::kRead));
  opened
      ->keep_no_descriptors();  // libfuse would delete an open file even if its replacement failed
  return std::vector{OldSource{listing->layout(), std::move(opened), listing}};
}

bool has_size(const struct stat& status, const Entry& entry) {
  return S_ISREG(status.st_mode) && static_cast<std::uint64_t>(status.st_size) == entry.size_bytes;
}

bool exceeds(const struct stat& status, Audience limit) {
  return (status.st_mode & ACCESSPERMS & ~permissions_of(limit)) != 0;
}

Error too_open(const fs::path& path, Audience audience) {
  return exists_error(path.string(), " is private at the source, but ",
                      audience == Audience::kGroup ? "its group" : "all users",
                      " can read it here; nothing was changed. Pass --private keep to close such "
                      "paths, or --private open if none of the source's private files is a secret");
}

bool links_to(int folder, const std::string& name, const std::string& target) {
  std::string text(target.size() + 1, '\0');
  const ssize_t length = readlinkat(folder, name.c_str(), text.data(), text.size());
  return length == static_cast<ssize_t>(target.size()) && text.starts_with(target);
}

bool leads_to_itself(const fs::path& link, const fs::path& target) {
  std::error_code ignored;
  const fs::path end = link.parent_path() / (target.has_filename() ? target : target.parent_path());
  return end.filename() == link.filename() &&
         fs::equivalent(end.parent_path(), link.parent_path(), ignored);
}

bool can_replace_colleagues_file(const fs::path& file) {
  const fs::path folder = file.parent_path() / ".";
  struct stat status {};
  return stat(folder.c_str(), &status) == 0 &&
         (status.st_uid == geteuid() ||
          ((status.st_mode & S_ISVTX) == 0 && euidaccess(folder.c_str(), W_OK) == 0));
}

Error differs(const fs::path& path) {
  return exists_error(path.string() + " already exists, and differs; pass --update to replace it");
}

// Whether existing files and folders keep their groups and ACLs, which then gain no access.
bool keeps_groups(const Placement& how) { return how.restore == Restore::kUnprivileged; }

void leave_out(const EntryRanges& ranges, const Manifest& manifest, Part& part) {
  for (const auto& [first, end] : ranges)
    for (std::size_t i = first; i < std::min(end, part.chosen.size()); ++i) {
      if (!part.chosen[i]) continue;
      part.chosen[i] = false;
      --part.entries;
      part.bytes -= manifest.entries[i].size_bytes;
    }
}

std::pair<dev_t, ino_t> inode_of(const struct stat& status) {
  return {status.st_dev, status.st_ino};
}

// Whether only the mode of an archive's top folder keeps other users from one of its files.
bool relies_on_top(Manifest manifest) {
  manifest.archive->folders.front() = {.mode = ACCESSPERMS};
  const std::vector<bool> is_private = private_entries(manifest);
  for (std::size_t i = 0; i < is_private.size(); ++i)
    if (manifest.entries[i].is_file() && !is_private[i]) return true;
  return false;
}

// Whether the archive's mode lets all users enter a subfolder that they could not enter before.
bool opens_subfolder(const std::filesystem::path& target, const ContentFolder& folder) {
  if (folder.metadata == nullptr || folder.path.empty()) return false;

  struct stat status {};
  if (lstat((target / folder.path).c_str(), &status) != 0 || !S_ISDIR(status.st_mode)) return false;
  return (folder.metadata->mode & ~status.st_mode & S_IXOTH) != 0;
}

}  // namespace

Result<std::unique_ptr<UpdatePlan>> UpdatePlan::make(std::shared_ptr<const Manifest> manifest,
                                                     const fs::path& target,
                                                     const StoreOptions& options) {
  std::unique_ptr<UpdatePlan> plan(new UpdatePlan);
  plan->manifest_ = std::move(manifest);
  const Manifest& content = *plan->manifest_;
  plan->layout_ = content.layout();
  plan->placement_ = options.placement;
  plan->rules_ = {options.placement.access, options.placement.restore, getegid()};
  plan->restores_ = content.archive && options.placement.restore != Restore::kNothing;
  if (plan->restores_) plan->rules_.groups = match_own_groups(options.placement.source_groups);
  const UrlCopy* const copy = options.placement.url_copy.get();
  const PartPatterns& patterns = plan->patterns_ =
      copy != nullptr ? copy->patterns() : options.part.value_or(PartPatterns());
  P2P_ASSIGN(plan->part_, copy != nullptr    ? copy->missing_in(content)
                          : patterns.empty() ? whole_part(content)
                                             : choose_part(content, patterns));
  leave_out(options.placement.skipped, content, plan->part_);
  plan->first_names_ = first_chosen_names(content, plan->part_.chosen);
  if (plan->restores_)
    plan->links_ = hard_links_of(
        content, [&](std::size_t i) { return plan->part_.chosen[i] ? plan->first_names_[i] : i; });
  plan->starts_ = entry_offsets(content);
  plan->began_ns_ = file_clock_ns();
  P2P_TRY(plan->open_root(target));
  std::vector<std::string> typed = copy != nullptr ? copy->objects().unmatched : patterns.except;
  for (const SourceExclude& each : options.placement.excludes) typed.push_back(each.pattern);
  P2P_TRY(check_excludes(typed, exclude_top(target, content.name), plan->whole_source()));
  auto records =
      open_target_hashes(target, content, options.part.value_or(PartPatterns()), options.placement);
  const auto record = records && !options.placement.rehashes ? records->load() : std::nullopt;
  const HashRecord* const known = record ? &*record : nullptr;

  // The search for the surplus cannot use several threads, so it runs beside the other.
  const bool deletes =
      options.placement.deletes && content.root == Manifest::Root::kFolder && plan->root_;
  Status looked;
  Result<Surplus> surplus = Surplus();
  for_each_index(0, deletes ? 2 : 1, [&](std::size_t job) {
    if (job == 0) looked = plan->look_at_entries(known);
    if (job == 1) surplus = plan->search_surplus();
    return true;
  });
  P2P_TRY(looked);
  P2P_TRY(plan->look_at_folders());
  P2P_SET(plan->surplus_, std::move(surplus));
  P2P_TRY(plan->plan_access());
  // --overwrite makes a new copy, so the top folder's mark counts.
  if (options.overwrite && options.placement.private_entries != PrivateEntries::kOpen &&
      has_private_top(content)) {
    plan->folders_.front().limit = mark_of_folder(content, 0);
    plan->other_lines_.push_back({Change::kMetadata, "./", "mode"});
  }
  const bool counts_gone = copy != nullptr && options.placement.max_deletes != UINT64_MAX;
  P2P_TRY(check_deletions(plan->whole_source(), plan->surplus_.all,
                          counts_gone ? copy->deleted() : 0, options.placement, target));
  P2P_TRY(plan->check_obstacles());
  P2P_TRY(plan->hash_files(records ? &*records : nullptr, known, options.resume_job));
  P2P_TRY(plan->hash_other_names(options.resume_job));
  plan->mark_missing_chunks();
  plan->choose_first_names();
  if (plan->undecided_chunks().none()) plan->settle_links();
  P2P_TRY(plan->check_obstacles());
  return plan;
}

// The content of a URL may have only the objects that the target lacks.
const Manifest& UpdatePlan::whole_source() const {
  const UrlCopy* const copy = placement_.url_copy.get();
  return copy != nullptr && copy->objects().manifest ? *copy->objects().manifest : *manifest_;
}

Result<Surplus> UpdatePlan::search_surplus() const {
  const UrlCopy* const copy = placement_.url_copy.get();
  SurplusRules rules{patterns_, copy != nullptr ? copy->objects().unmatched : patterns_.except};
  if (!placement_.deletes_excluded) rules.excludes = manifest_->excludes;

  P2P_ASSIGN(Surplus surplus, find_surplus(whole_source(), rules, root_, target_));
  spare_extensions(surplus, *manifest_, placement_.spared_extensions);
  if (copy != nullptr && copy->deletable()) spare_new_paths(surplus, *copy->deletable());
  return surplus;
}

bool UpdatePlan::may_leak() const {
  return std::ranges::any_of(entries_, [](const Found& each) {
    return each.change == Change::kUndecided && each.access.audiences.is_wider_at_target();
  });
}

void UpdatePlan::on_surplus_deleted() {
  for (std::string& path : std::exchange(surplus_.all, {}))
    other_lines_.push_back({Change::kDelete, std::move(path), ""});
}

// Without the file, a resumed update would not know its ACL, or that it was more closed.
std::vector<std::size_t> UpdatePlan::outdated_files() const {
  std::vector<std::size_t> files;
  for (std::size_t i = 0; i < entries_.size(); ++i) {
    const Entry& entry = manifest_->entries[i];
    const struct stat& status = found(i);
    if (change_of(i) != Change::kReplace || entry.size_bytes == 0 || !S_ISREG(status.st_mode))
      continue;
    const bool keeps_audience = restores_ || audience_of(status) <= entry.audience;
    const std::string path = shown_root_ / path_of(i);
    if (status.st_nlink == 1 && keeps_audience && present_share(i) == 0 &&
        lgetxattr(path.c_str(), kAccessAcl, nullptr, 0) < 0)
      files.push_back(i);
  }
  std::ranges::stable_sort(files, std::greater(),
                           [&](std::size_t i) { return found(i).st_blocks; });
  return files;
}

Status UpdatePlan::review_surplus() {
  if (surplus_.all.empty()) return {};
  P2P_ASSIGN(Surplus now, search_surplus());
  std::ranges::sort(surplus_.all);
  spare_new_paths(now, surplus_.all);
  surplus_.all = std::move(now.all);
  return check_obstacles();
}

Permissions UpdatePlan::permissions_of(std::size_t entry) const {
  const Metadata& archived = manifest_->archive->entries[entry];
  const struct stat& status = found(entry);
  if (!S_ISREG(status.st_mode)) return {archived};

  const Metadata metadata{status.st_mode & 07777, status.st_uid, status.st_gid};
  Permissions permissions = permissions_for(
      archived, {ExistingEntry::Kind::kFile, metadata, entries_[entry].has_acl}, rules_);
  if (is_top_file()) permissions.metadata.mode &= with_execute_for_readers(metadata.mode) | 07700;
  return permissions;
}

Metadata UpdatePlan::metadata_of(std::size_t entry) const { return permissions_of(entry).metadata; }

bool UpdatePlan::has_own_permissions() const {
  for (std::size_t i = 0; i < entries_.size(); ++i) {
    if (!S_ISREG(found(i).st_mode)) continue;
    const bool has_other_owner =
        found(i).st_uid != geteuid() && placement_.restore != Restore::kAll;
    if (has_other_owner || found(i).st_gid != getegid() || entries_[i].has_acl) return true;

    const bool has_own_mode =
        restores_ ? opens(i) : (found(i).st_mode & (S_IROTH | S_IXUSR)) != S_IROTH;
    if (has_own_mode) return true;
  }
  return has_own_folder_;
}

// Whether the archive's mode lets all users read a file that they could not read before.
bool UpdatePlan::opens(std::size_t entry) const {
  const bool restores_mode = restores_ && !placement_.only_adds && part_.chosen[entry];
  if (!restores_mode || is_top_file()) return false;
  if (!S_ISREG(found(entry).st_mode) || !manifest_->entries[entry].is_file()) return false;
  return (manifest_->archive->entries[entry].mode & ~found(entry).st_mode & S_IROTH) != 0;
}

std::vector<std::string> UpdatePlan::unused_pattern_notes() const {
  std::map<std::string, PartPatterns> by_flag;
  for (const std::string& pattern : surplus_.unused_patterns) {
    const auto exclude = std::ranges::find(placement_.excludes, pattern, &SourceExclude::pattern);
    if (exclude == placement_.excludes.end())
      by_flag["--except"].except.push_back(pattern);
    else if (exclude->may_be_typo)
      by_flag["--exclude"].except.push_back(pattern);
  }

  std::vector<std::string> notes;
  for (const auto& [flag, patterns] : by_flag)
    for (const std::string& warning : UnmatchedPatterns(patterns).warnings(target_, flag.c_str()))
      notes.push_back(warning + ", so it protects nothing from --delete");
  return notes;
}

std::vector<std::string> UpdatePlan::notes() const {
  std::vector<std::string> all = surplus_.notes, opened, withheld = withheld_, disabled, wider,
                           closed;
  for (const std::string& note : unused_pattern_notes()) all.push_back(note);
  for (std::size_t i = 0; i < entries_.size(); ++i) {
    if (entries_[i].access.audiences.is_wider_at_target())
      wider.push_back(shown_root_ / path_of(i));
    if (restores_ && !placement_.only_adds && part_.chosen[i] && S_ISREG(found(i).st_mode) &&
        audience_with(S_IROTH, manifest_->archive->entries[i].mode) > audience_of(found(i)))
      closed.push_back(shown_root_ / path_of(i));
    if (opens(i)) opened.push_back(shown_root_ / path_of(i));
    if (!keeps_groups(placement_) || !part_.chosen[i] || !S_ISREG(found(i).st_mode)) continue;
    if (restores_ && !placement_.only_adds && permissions_of(i).withheld != Withheld::kNothing)
      withheld.push_back(shown_root_ / path_of(i));
    if (!restores_ && rules_.policy.guards_files &&
        manifest_->entries[i].kind == Entry::Kind::kFile && (found(i).st_mode & S_IXUSR) != 0)
      disabled.push_back(shown_root_ / path_of(i));
  }
  // A folder's mode also protects the files that only the target has.
  const bool restores_folders = placement_.restore != Restore::kNothing && !placement_.only_adds;
  for (const ContentFolder& folder : folders_)
    if (restores_folders && opens_subfolder(target_, folder))
      opened.push_back(shown_root_ / folder.path);
  const auto note = [&](const std::vector<std::string>& paths, const char* text) {
    const std::string more =
        paths.size() > 1 ? absl::StrCat(" and ", paths.size() - 1, " more") : "";
    if (!paths.empty()) all.push_back(paths.front() + more + text);
  };
  note(opened, " will be readable by all users, as in the source");
  note(closed, " will be closed to users who can read it now, as in the source");
  note(withheld,
       " will not get the source's group permissions, because of another group or an ACL");
  note(narrowed_, " will be private, as at the source, in a folder that more users can read");
  note(wider,
       ": private at the source, but more users can read it here; pass --private keep to close it");
  note(disabled, " will no longer be executable, since the source is not");
  if (closed_top_note_) all.push_back(*closed_top_note_);
  return all;
}

const std::string& UpdatePlan::path_of(std::size_t entry) const {
  return manifest_->root == Manifest::Root::kFile ? name_ : manifest_->entries[entry].path;
}

// The user has named the target, so a symlink to a folder is followed here, and nowhere below.
Status UpdatePlan::open_root(const fs::path& target) {
  target_ = shown_root_ = target;
  file_system_ = FileSystem::at(target);
  if (manifest_->root == Manifest::Root::kFile) {
    shown_root_ = target.parent_path();
    name_ = target.filename().string();
    if (is_mount_point(AT_FDCWD, target))
      mounts_.emplace_back(name_);
    else
      P2P_TRY(look_at_target(AT_FDCWD, target.string(), target, manifest_->root, true));
  }
  root_ = open_folder(shown_root_.empty() ? "." : shown_root_);
  if (!root_ && errno == ENOTDIR)
    return exists_error(target.string() +
                        " is not a folder, but the content is; choose another target with -o, or "
                        "replace it with --overwrite instead of --update");
  if (!root_) return errno == ENOENT ? Status() : system_error("open", shown_root_, errno);
  if (name_.empty()) mounts_ = list_mounts_beneath(root_.get()).value_or(mounts_);
  return {};
}

bool UpdatePlan::is_mounted_over(std::string_view path) const {
  return std::ranges::any_of(mounts_, [&](const fs::path& mount) {
    return path == mount.native() || is_below(path, mount.native());
  });
}

Status UpdatePlan::look_at_entries(const HashRecord* known) {
  const FilesWithoutXattrs plain(known);
  entries_.resize(manifest_->entries.size());
  const auto look = [&](std::size_t first, std::size_t end) -> Status {
    FolderCursor cursor(root_.get());
    for (std::size_t i = first; i < end; ++i) {
      if (manifest_->entries[i].kind == Entry::Kind::kEmptyFolder) continue;
      // The other files count only for the chunks that they share with chosen ones.
      const Status looked = look_at_entry(cursor, i, plain);
      if (part_.chosen[i])
        P2P_TRY(looked);
      else
        entries_[i].change = Change::kNone;
    }
    return {};
  };
  P2P_TRY(in_batches(entries_.size(), look));

  looked_ns_ = file_clock_ns();
  const bool has_ctimes =
      mounts_.empty() && !file_system_.is_unknown() && !file_system_.has_lower_layers;
  if (restores_ && has_ctimes && std::ranges::none_of(entries_, &Found::has_xattrs))
    no_xattrs_before_ns_ = settled_before_ns(began_ns_);
  return {};
}

// Leaves kNone for a file whose bytes may be right.
Status UpdatePlan::look_at_entry(FolderCursor& cursor, std::size_t index,
                                 const FilesWithoutXattrs& plain) {
  const Entry& entry = manifest_->entries[index];
  const std::string& path = path_of(index);
  const std::string name = name_part(path);
  Found& found = entries_[index];
  found.change = Change::kAdd;
  if (!root_) return {};
  const int folder = cursor.open(folder_part(path));
  if (folder < 0 || fstatat(folder, name.c_str(), &found.status, AT_SYMLINK_NOFOLLOW) != 0)
    return is_missing_or_other(errno) ? Status() : system_error("stat", shown_root_ / path, errno);
  found.change = Change::kReplace;
  const bool keeps_acl = keeps_groups(placement_) && (restores_ || rules_.policy.inherits);
  const bool needs_xattrs = (restores_ || keeps_acl) && S_ISREG(found.status.st_mode);
  found.has_xattrs =
      needs_xattrs && !plain.contains(stamp_of(found.status)) &&
      !lacks_xattrs(shown_root_.empty() ? path : absl::StrCat(shown_root_.native(), "/", path));
  if (keeps_acl && found.has_xattrs) {
    P2P_ASSIGN(const std::string acl, read_acl(folder, name, shown_root_ / path));
    found.has_acl = !acl.empty();
  }
  if (entry.is_file() ? !has_size(found.status, entry) : !links_to(folder, name, entry.target))
    return {};
  if (restores_) {
    const bool opens = entry.is_file() && (found.has_xattrs || !is_own_and_readable(found.status));
    const Opened file = opens ? try_open_beneath(folder, name, O_RDONLY, 0) : Opened();
    if (opens && !file.fd) return {};
    P2P_ASSIGN(const Metadata metadata,
               read_metadata(file.fd.get(), found.status, opens ? fs::path(path) : fs::path()));
    found.difference =
        metadata_difference(metadata_of(index), metadata, false, placement_.restore, file_system_);
  } else if (entry.is_file() &&
             (entry.kind == Entry::Kind::kExecutable) != ((found.status.st_mode & S_IXUSR) != 0)) {
    found.difference = "mode";
  }
  if (placement_.only_adds) found.difference.clear();
  found.change = Change::kNone;
  return {};
}

Status UpdatePlan::look_at_folders() {
  FolderCursor cursor(root_.get());
  for (const ContentFolder& folder : folders_of(*manifest_, part_.chosen, placement_.restore)) {
    if (is_mounted_over(folder.path)) continue;
    folders_.push_back(folder);
    const std::string shown = folder.path.empty() ? "./" : std::string(folder.path) + "/";
    const int fd = root_ ? cursor.open(folder.path) : -1;
    struct stat status {};
    if (fd < 0 && (!root_ || is_missing_or_other(errno))) {
      P2P_ASSIGN(
          const FileStatus other,
          root_ ? Looker(root_.get(), target_).look(std::string(folder.path)) : FileStatus());
      if (other && placement_.only_adds) return differs(target_ / folder.path);
      other_lines_.push_back({other ? Change::kReplace : Change::kAdd, shown, ""});
      continue;
    }
    if (fd < 0 && folder.path == kLostAndFound) continue;
    if (fd < 0 || fstat(fd, &status) != 0) return system_error("stat", target_ / shown, errno);
    has_own_folder_ |=
        status.st_gid != getegid() || (!restores_ && (status.st_mode & S_IXOTH) == 0);
    if (placement_.only_adds) folders_.back().metadata = nullptr;
    if (folders_.back().metadata != nullptr)
      P2P_TRY(plan_metadata(folders_.back(), fd, status, shown));
  }
  return {};
}

// Nothing for a path on another file system, which the update does not change.
std::optional<PathAccess> UpdatePlan::plan_access(
    std::string_view path, Audience mark, std::optional<Audience> existing,
    const std::map<std::string_view, FolderAccess>& folders) {
  const auto folder = folders.find(folder_part(path));
  if (folder == folders.end()) return std::nullopt;

  const PathAccess access =
      decide_access(mark, existing, folder->second, placement_.private_entries);
  if (!existing && access.limit > folder->second.audiences.target)
    narrowed_.push_back(shown_root_ / path);
  return access;
}

// Replaces the marks of folders_ by their limits.
Status UpdatePlan::plan_access() {
  if (!root_ || !has_private_marks(*manifest_)) return {};
  std::map<std::string_view, FolderAccess> folders;
  P2P_SET(folders[""].audiences.target, audience_within(shown_root_.empty() ? "." : shown_root_));
  P2P_SET(folders[""].has_chosen_group, has_chosen_group(root_.get(), shown_root_));

  FolderCursor cursor(root_.get());
  for (ContentFolder& folder : folders_) {
    const Audience mark = std::exchange(folder.limit, Audience::kEverybody);
    if (folder.path.empty()) continue;
    struct stat status {};
    const int fd = cursor.open(folder.path);
    const bool exists = fd >= 0 && fstat(fd, &status) == 0;
    const auto existing = exists ? std::optional(audience_of(status)) : std::nullopt;
    const auto access = plan_access(folder.path, mark, existing, folders);
    if (!access) continue;

    folder.limit = access->limit;
    FolderAccess& own = folders[folder.path] = folders.at(folder_part(folder.path));
    own.audiences = access->audiences;
    if (exists) P2P_SET(own.has_chosen_group, has_chosen_group(fd, target_ / folder.path));
    if (exceeds(status, folder.limit))
      other_lines_.push_back({Change::kMetadata, std::string(folder.path) + "/", "mode"});
  }

  for (std::size_t i = 0; i < entries_.size(); ++i) {
    const Entry& entry = manifest_->entries[i];
    if (!part_.chosen[i] || !entry.is_file()) continue;
    Found& found = entries_[i];
    const bool exists = S_ISREG(found.status.st_mode);
    const auto existing = exists ? std::optional(audience_of(found.status)) : std::nullopt;
    found.access =
        plan_access(path_of(i), entry.audience, existing, folders).value_or(PathAccess());
    if (exists && exceeds(found.status, found.access.limit) && !placement_.only_adds)
      found.difference = "mode";
  }
  return {};
}

// Replaces the archive's metadata of an existing folder by the metadata that it is to get.
Status UpdatePlan::plan_metadata(ContentFolder& folder, int fd, const struct stat& status,
                                 const std::string& shown) {
  using Kind = ExistingEntry::Kind;
  const bool is_left = is_left_to_its_owner(folder.path, status);
  ExistingEntry existing{folder.path.empty() ? Kind::kTopFolder : Kind::kFolder};
  P2P_SET(existing.metadata, read_metadata(is_left ? -1 : fd, status, target_ / shown));
  existing.has_acl = std::ranges::count(existing.metadata.xattrs, kAccessAcl, &Xattr::name) > 0;

  auto [wanted, withheld] = permissions_for(*folder.metadata, existing, rules_);
  if (withheld == Withheld::kClosedTop)
    closed_top_note_ = absl::StrFormat(
        "%s stays more closed than its source (mode %o, not %o), since an existing top folder "
        "gains no permissions; run chmod on it to open it",
        target_.string(), wanted.mode, folder.metadata->mode);
  if (is_left && folder.path.empty() && !relies_on_top(*manifest_)) folder.metadata = nullptr;
  if (is_left) return {};

  if (withheld == Withheld::kForeignGroupOrAcl) withheld_.push_back(target_ / folder.path);
  has_own_folder_ |= existing.has_acl || fgetxattr(fd, "system.posix_acl_default", nullptr, 0) > 0;
  if (wanted != *folder.metadata) folder.metadata = &kept_.emplace_back(std::move(wanted));

  std::string difference = metadata_difference(*folder.metadata, existing.metadata, true,
                                               placement_.restore, file_system_);
  if (!difference.empty())
    other_lines_.push_back({Change::kMetadata, shown, std::move(difference)});
  return {};
}

// Calls each(entry, offset in its file, offset in the chunk, bytes).
template <typename Each>
void UpdatePlan::for_files_in(ChunkIndex chunk, Each each) const {
  const std::uint64_t from = layout_.offset_of(chunk), to = from + layout_.length_of(chunk);
  auto entry =
      static_cast<std::size_t>(std::ranges::upper_bound(starts_, from) - starts_.begin()) - 1;
  for (std::uint64_t at = from; at < to; ++entry) {
    const std::uint64_t end = std::min(to, starts_[entry + 1]);
    if (end > at) each(entry, at - starts_[entry], at - from, end - at);
    at = end;
  }
}

// Whether the target's files are long enough to hash the chunk.
bool UpdatePlan::has_bytes_in(ChunkIndex chunk, const HardLinks& links) const {
  bool has_all = manifest_->chunk_hashes[chunk] != Digest();  // unknown for a new blob
  for_files_in(
      chunk, [&](std::size_t entry, std::uint64_t offset, std::uint64_t, std::uint64_t bytes) {
        const struct stat& status = found(links.contains(entry) ? links.at(entry) : entry);
        has_all &= S_ISREG(status.st_mode) && stamp_of(status).size_bytes >= offset + bytes;
      });
  return has_all;
}

std::string UpdatePlan::explain_rehash(const HashRecord* known, bool has_records) const {
  if (placement_.rehashes) return "this was asked for";
  if (!has_records) return "the state folder, which keeps the hashes, cannot be used";
  if (known == nullptr) return "the state folder has no hashes for this disk, path and chunk size";

  std::uint64_t unchanged = 0;
  for (const MovedRange& range : unchanged_.ranges) unchanged += range.bytes;
  if (unchanged > part_.bytes / 2)
    return "its files are unchanged, but their chunks have moved; --chunking files avoids that";
  return "its files have other times or inodes than when they were last hashed, or have changed in "
         "the last two seconds";
}

Status UpdatePlan::hash_files(const PlaceRecords* records, const HashRecord* known,
                              const HashJob& job) {
  const ChunkIndex count = layout_.chunk_count();
  present_ = Bitfield(count);
  if (!root_) return {};
  P2P_ASSIGN(Fd root, duplicate(root_, shown_root_));
  files_ = FileSet::open_at(manifest_, std::move(root), name_, target_, FileSet::Mode::kRead);
  std::vector<FileEvidence> seen;
  Looks looks{{}, FileEvidence::skip_hash_at(target_)};  // with the content's sizes
  const LowerLayers lower = LowerLayers::at(target_);
  seen.reserve(entries_.size());
  looks.files.reserve(entries_.size());
  for (std::size_t i = 0; i < entries_.size(); ++i) {
    const Entry& entry = manifest_->entries[i];
    if (!entry.is_file()) continue;
    seen.push_back(FileEvidence::of_look(stamp_of(found(i))));
    const bool is_reliable =
        has_size(found(i), entry) && !evidence(i).is_none() &&
        !lower.may_contain(stamp_of(found(i))) &&
        (!is_mounted_over(path_of(i)) || !FileSystem::at(shown_root_ / path_of(i)).is_unknown());
    looks.files.push_back(is_reliable ? evidence(i) : FileEvidence::none(entry.size_bytes));
  }
  HashRecord record{
      layout_.chunk_bytes, {}, std::vector<Digest>(count), layout_.cuts, no_xattrs_before_ns_};
  Bitfield unhashed = part_.chunks(*manifest_);
  for (ChunkIndex i = unhashed.next_set(0); i < count; i = unhashed.next_set(i + 1))
    if (!has_bytes_in(i, {})) unhashed.reset(i);
  const std::uint64_t readable_bytes = bytes_of_chunks(layout_, unhashed);
  if (known != nullptr) {
    unchanged_ = {id_of_hashes(known->chunk_hashes), unchanged_files(*known, looks)};
    record.chunk_hashes =
        carried_hashes(layout_, unchanged_.ranges, known->layout(), known->chunk_hashes);
    records->fill_in(record.chunk_hashes, unhashed, layout_, looks);
    for (ChunkIndex i = 0; i < count; ++i)
      if (record.chunk_hashes[i] != Digest()) unhashed.reset(i);
  }
  if (readable_bytes >= kMinRecordedBytes &&
      bytes_of_chunks(layout_, unhashed) > readable_bytes - readable_bytes / 10)
    why_rehashed_ = absl::StrCat("hashed all of ", target_.string(), " again, because ",
                                 explain_rehash(known, records != nullptr));

  HardLinks linked = links_;
  std::erase_if(linked, [&](const auto& each) {
    const struct stat &name = found(each.first), &first = found(each.second);
    return name.st_nlink < 2 || inode_of(name) != inode_of(first) ||
           !stamp_of(name).is_untouched_since(stamp_of(first));
  });
  const TwinChunks twins = take_twins(unhashed, twin_chunks(*manifest_, linked));
  P2P_TRY(
      hash_chunks(layout_, *files_, unhashed, job, [&](ChunkIndex i, const Result<Digest>& hash) {
        if (hash) record.chunk_hashes[i] = *hash;
        return true;
      }));
  for (const auto& [twin, original] : twins)
    record.chunk_hashes[twin] = record.chunk_hashes[original];
  hashed_ = Bitfield(count);
  for (ChunkIndex i = 0; i < count; ++i) {
    if (record.chunk_hashes[i] == Digest()) continue;
    hashed_.set(i);
    if (record.chunk_hashes[i] == manifest_->chunk_hashes[i]) present_.set(i);
  }
  files_->expect(std::move(seen));
  record.files = std::move(looks.files);
  // Before the new hashes are saved, since those are right.
  if (placement_.rehashes) {
    Bitfield differing = hashed_;
    differing -= present_;
    // An object that is a suspect loses its record, and may have to be downloaded again. So
    // decide() finds out which file of a shared chunk differs.
    for (ChunkIndex i = differing.next_set(0); placement_.url_copy && i < count;
         i = differing.next_set(i + 1))
      for_files_in(i, [&](std::size_t, std::uint64_t, std::uint64_t, std::uint64_t bytes) {
        if (bytes < layout_.length_of(i)) differing.reset(i);
      });
    report_suspects(files_->suspects_in(differing));
    if (records != nullptr) records->remove_contradicted(record);
  }
  // The commit saves a record too, so a little hashing is not worth one of many files.
  const bool is_worth_saving =
      present_.all() || entries_.size() < kMinEntriesForOneLook ||
      bytes_of_chunks(layout_, unhashed) > entries_.size() * sizeof(FileStamp);
  if (!unhashed.none() && is_worth_saving && records != nullptr) (void)records->save(record);
  return {};
}

// The share of the file's chunks that are present. The file must not be empty.
double UpdatePlan::present_share(std::size_t entry) const {
  const auto [first, end] = layout_.chunks_touching(starts_[entry], starts_[entry + 1]);
  ChunkIndex present = 0;
  for (ChunkIndex i = first; i < end; ++i) present += present_.test(i);
  return static_cast<double>(present) / (end - first);
}

// For each name that lacks its bytes, the name of its file that most likely has them. A mere guess
// must not spoil a chunk that is present.
HardLinks UpdatePlan::find_stand_ins() const {
  std::map<std::size_t, std::vector<std::size_t>> groups;
  for (const auto& [name, first] : links_)
    if (manifest_->entries[name].size_bytes > 0)
      groups.try_emplace(first, 1, first).first->second.push_back(name);

  HardLinks stand_ins;
  for (const auto& [first, names] : groups) {
    const auto rank = [&](std::size_t name) {
      return has_size(found(name), manifest_->entries[name]) ? present_share(name) : -1;
    };
    const std::size_t best = std::ranges::max(names, {}, rank);
    const double likelihood = rank(best);
    if (likelihood < 0) continue;

    for (const std::size_t name : names) {
      if (inode_of(found(name)) == inode_of(found(best))) continue;
      const double own = present_share(name);
      const bool is_worse = likelihood == 1 ? own < 1 : own == 0 && rank(name) < likelihood;
      if (is_worse) stand_ins[name] = best;
    }
  }
  return stand_ins;
}

Status UpdatePlan::hash_other_names(const HashJob& job) {
  const HardLinks stand_ins = root_ ? find_stand_ins() : HardLinks();
  if (stand_ins.empty()) return {};
  files_->follow_links(stand_ins);

  Bitfield unhashed(present_.size());
  for (const auto& [name, stand_in] : stand_ins) {
    if (entries_[name].change == Change::kNone) entries_[name].change = Change::kReplace;
    for (auto [i, end] = layout_.chunks_touching(starts_[name], starts_[name + 1]); i < end; ++i)
      if (!present_.test(i) && has_bytes_in(i, stand_ins)) unhashed.set(i);
  }

  for (const auto& [twin, original] : take_twins(unhashed, twin_chunks(*manifest_, stand_ins)))
    if (present_.test(original) &&
        manifest_->chunk_hashes[twin] == manifest_->chunk_hashes[original])
      present_.set(twin);
  return hash_chunks(layout_, *files_, unhashed, job,
                     [&](ChunkIndex i, const Result<Digest>& hash) {
                       if (hash && *hash == manifest_->chunk_hashes[i]) present_.set(i);
                       return true;
                     });
}

// The names of a file become links to one that may stay, so that its data is not copied. If none
// does, they become links to the first one, under which the data is staged.
void UpdatePlan::choose_first_names() {
  const auto may_stay = [&](std::size_t entry) {
    return change_of(entry) != Change::kAdd && change_of(entry) != Change::kReplace;
  };
  // The kernel may refuse a link to another user's file.
  const auto can_link = [&](std::size_t entry) {
    return may_stay(entry) && !is_left_to_its_owner("", found(entry));
  };
  std::map<std::size_t, std::size_t> kept;  // by the first name
  for (const auto& [name, first] : links_)
    if (!may_stay(first) && can_link(name)) kept.try_emplace(first, name);
  for (const auto& [name, first] : links_)
    first_names_[name] = first_names_[first] = kept.contains(first) ? kept.at(first) : first;
}

// With --only or --except, a chunk that spans a selected file and an omitted one cannot be hashed
// here, so each run downloads it.
void UpdatePlan::mark_missing_chunks() {
  for (ChunkIndex i = present_.next_clear(0); i < present_.size(); i = present_.next_clear(i + 1))
    for_files_in(i, [&](std::size_t entry, std::uint64_t, std::uint64_t, std::uint64_t bytes) {
      Change& change = entries_[entry].change;
      if (!part_.chosen[entry] || change == Change::kAdd || change == Change::kReplace) return;
      change =
          hashed_.test(i) && bytes == layout_.length_of(i) ? Change::kReplace : Change::kUndecided;
    });
}

Bitfield UpdatePlan::undecided_chunks() const {
  Bitfield chunks(present_.size());
  for (ChunkIndex i = present_.next_clear(0); i < present_.size(); i = present_.next_clear(i + 1))
    for_files_in(i, [&](std::size_t entry, std::uint64_t, std::uint64_t, std::uint64_t) {
      if (entries_[entry].change == Change::kUndecided) chunks.set(i);
    });
  return chunks;
}

// A file that cannot be read is replaced.
bool UpdatePlan::has_bytes(std::size_t entry, std::uint64_t offset, ByteView bytes) const {
  const Opened file = try_open_beneath(root_.get(), path_of(entry), O_RDONLY, 0);
  Bytes there(bytes.size());
  return file.fd &&
         try_read_all(file.fd.get(), there.data(), there.size(), static_cast<off_t>(offset)) == 0 &&
         std::equal(there.begin(), there.end(), bytes.begin());
}

Status UpdatePlan::decide(const ChunkReader& content, const Bitfield& at_hand) {
  Bitfield chunks = undecided_chunks();
  if (!at_hand.none()) chunks |= at_hand;
  if (chunks.none()) return {};
  Bytes chunk;
  Status read, kept;
  std::vector<FileStamp> suspects;
  const FileIds ids =
      placement_.url_copy && !at_hand.none() ? placement_.url_copy->ids_in(*manifest_) : nullptr;
  std::size_t proven = SIZE_MAX;  // the last entry that has matched the origin's checksum
  for (ChunkIndex i = chunks.next_set(0); read && i < chunks.size(); i = chunks.next_set(i + 1)) {
    chunk.clear();
    for_files_in(
        i, [&](std::size_t entry, std::uint64_t offset, std::uint64_t at, std::uint64_t bytes) {
          const bool is_kept =
              entries_[entry].change == Change::kNone && !at_hand.none() && at_hand.test(i);
          if (entries_[entry].change != Change::kUndecided && !is_kept) return;
          if (chunk.empty()) {
            chunk.resize(layout_.length_of(i));
            read = content.read(i, 0, chunk);
          }
          if (!read || has_bytes(entry, offset, ByteView(chunk).subspan(at, bytes))) return;
          const Opened file = try_open_beneath(root_.get(), path_of(entry), O_RDONLY, 0);
          // The damage may be in an unverified copy of the agent.
          if (is_kept && ids && (entry == proven || has_checksum(file, (*ids)[entry], {}))) {
            proven = entry;
            return;
          }
          entries_[entry].change = Change::kReplace;
          if (is_kept)
            kept = corrupt_error((shown_root() / path_of(entry)).string(),
                                 " is corrupt; run the same command again to repair it");
          const bool is_reported = hashed_.test(i) && !placement_.url_copy;
          if (is_kept || (placement_.rehashes && !is_reported))
            suspects.push_back(stamp_of(file.status));
        });
  }
  report_suspects(suspects);
  P2P_TRY(read ? kept : read);
  for (Found& found : entries_)
    if (found.change == Change::kUndecided) found.change = Change::kNone;
  return end_decisions();
}

void UpdatePlan::decide_file(std::size_t entry, bool is_equal) {
  entries_[entry].change = is_equal ? Change::kNone : Change::kReplace;
}

Status UpdatePlan::end_decisions() {
  settle_links();
  return check_obstacles();
}

// Once the bytes of all files are known to be right or wrong.
void UpdatePlan::settle_links() {
  choose_first_names();
  struct Inode {
    std::size_t first_name;
    nlink_t names = 0;  // that stay with it
  };
  std::map<std::pair<dev_t, ino_t>, Inode> shared;
  // sshfs gives each name its own inode, and even a folder only one link.
  std::error_code ignored;
  const bool is_best_effort = restores_ && rules_.policy.is_best_effort,
             is_unknown = is_best_effort && file_system_.is_unknown(),
             hides_links = is_unknown && fs::hard_link_count(target_, ignored) == 1;
  for (std::size_t i = 0; restores_ && i < entries_.size(); ++i) {
    Found& found = entries_[i];
    if (!part_.chosen[i] || !manifest_->entries[i].is_file() || found.change != Change::kNone)
      continue;
    const Found& first = entries_[first_names_[i]];
    const bool may_be_linked =
        inode_of(first.status) == inode_of(found.status) ||
        (hides_links && (found.status.st_mode & 07777) == metadata_of(i).mode);
    if (first.change != Change::kNone || !may_be_linked) {
      found.change = Change::kReplace;
    } else if (found.status.st_nlink > 1) {
      Inode& inode = shared.try_emplace(inode_of(found.status), Inode{i}).first->second;
      if (inode.first_name == first_names_[i])
        ++inode.names;
      else
        found.change = Change::kReplace;
    }
  }
  // A change of metadata in place would also reach the file's other names, as in a snapshot.
  for (std::size_t i = 0; i < entries_.size(); ++i) {
    Found& found = entries_[i];
    if (!part_.chosen[i] || found.change != Change::kNone || found.difference.empty()) continue;
    const auto inode = shared.find(inode_of(found.status));
    const nlink_t names = inode == shared.end() ? 1 : inode->second.names;
    // Only its owner can change a file's mode, but a colleague may replace the file.
    const bool may_replace = is_best_effort && !is_unknown && placement_.deletes;
    const mode_t mode = found.status.st_mode;
    const bool cannot_run = manifest_->entries[i].kind == Entry::Kind::kExecutable &&
                            (mode & (S_IXUSR | S_IWGRP)) == S_IWGRP && !file_system_.is_unknown() &&
                            can_replace_colleagues_file(shown_root_ / path_of(i));
    const bool replaces =
        is_left_to_its_owner("", found.status) &&
        (cannot_run || (may_replace && !is_tolerable_mode(mode, metadata_of(i).mode)));
    found.change = found.status.st_nlink > names || replaces ? Change::kReplace : Change::kMetadata;
  }
  choose_first_names();
}

Status UpdatePlan::check_obstacles() const {
  for (std::size_t i = 0; i < entries_.size(); ++i) {
    const Found& found = entries_[i];
    if (found.change == Change::kNone || found.change == Change::kUndecided) continue;
    const std::string& path = path_of(i);
    if (placement_.only_adds && found.change != Change::kAdd) return differs(shown_root_ / path);
    const bool has_new_bytes =
        found.change == Change::kReplace && manifest_->entries[i].size_bytes > 0;
    if (has_new_bytes && found.access.audiences.is_wider_at_target())
      return too_open(shown_root_ / path, found.access.audiences.target);
    if (is_mounted_over(path))
      return exists_error((shown_root_ / path).string(),
                          " must change, but another file system is mounted there; unmount it",
                          name_.empty() ? ", or exclude it with --except" : "");
    if (rules_.policy.guards_files && found.change == Change::kReplace &&
        leads_to_itself(shown_root_ / path, manifest_->entries[i].target))
      return usage_error((shown_root_ / path).string(),
                         " would be replaced by a symlink to itself; exclude it, or pass -L");
    if (!S_ISDIR(found.status.st_mode)) continue;
    if (std::error_code failure; fs::is_empty(shown_root_ / path, failure) ||
                                 failure == std::errc::no_such_file_or_directory)
      continue;
    if (std::ranges::count(surplus_.all, path + "/") == 0 &&
        !is_empty_but_for_placeholders(root_.get(), path))
      return exists_error(
          (shown_root_ / path).string(),
          " is a non-empty folder where the content has a file or symlink; move it away",
          placement_.deletes ? "" : ", or pass --delete");
  }
  return {};
}

std::vector<UpdatePlan::Line> UpdatePlan::lines() const {
  std::vector<Line> lines = other_lines_;
  for (std::size_t i = 0; i < entries_.size(); ++i)
    if (const Found& found = entries_[i]; found.change != Change::kNone)
      lines.push_back({found.change, path_of(i),
                       found.change == Change::kMetadata    ? found.difference
                       : found.change == Change::kUndecided ? "same size, not compared"
                                                            : ""});
  for (const std::string& path : surplus_.all) lines.push_back({Change::kDelete, path, ""});
  std::ranges::sort(lines, {}, &Line::path);
  return lines;
}

UpdateCounts UpdatePlan::counts() const {
  UpdateCounts counts;
  for (const Line& line : lines()) {
    counts.added += line.change == Change::kAdd ? 1 : 0;
    counts.replaced += line.change == Change::kReplace ? 1 : 0;
    counts.metadata += line.change == Change::kMetadata ? 1 : 0;
    counts.unverified += line.change == Change::kUndecided ? 1 : 0;
    counts.deleted += line.change == Change::kDelete ? 1 : 0;
  }
  return counts;
}

std::optional<ProvenRanges> UpdatePlan::proven_ranges() const {
  const ByteRuns present = runs_of_chunks(layout_, present_);
  std::vector<MovedRange> ranges;
  for (const MovedRange& range : unchanged_.ranges)
    for (const ByteRun& run : runs_touching(present, {range.offset, range.bytes}))
      ranges.push_back(range.clipped(run.offset, run.end()));
  if (ranges.empty()) return std::nullopt;

  std::ranges::stable_sort(ranges, std::greater(), &MovedRange::bytes);
  ranges.resize(std::min(ranges.size(), kMaxProvenRanges));
  std::ranges::sort(ranges, {}, &MovedRange::offset);
  return ProvenRanges{unchanged_.earlier, std::move(ranges)};
}

OpenOldSources UpdatePlan::older_version(const Bitfield& missing, bool with_kept) const {
  // Files that are to be deleted may all have been renamed.
  const bool has_older =
      (placement_.deletes && !is_top_file()) ||
      std::ranges::any_of(entries_, [](const Found& each) { return each.status.st_mode != 0; });
  if (!root_ || !has_older || (!with_kept && missing.none())) return nullptr;

  const ByteRuns missing_runs = runs_of_chunks(layout_, missing);
  const std::vector<std::uint64_t> starts = entry_offsets(*manifest_);
  std::uint64_t new_bytes = 0;
  for (std::size_t i = 0; i < entries_.size(); ++i)
    if (entries_[i].status.st_mode == 0 && part_.chosen[i])
      new_bytes += manifest_->entries[i].size_bytes;
  const bool relists =
      with_kept || manifest_->root == Manifest::Root::kFile ||
      bytes_of_runs(missing_runs) >= kMinRelistedBytes ||
      new_bytes >= std::max(kMinMissingBytes, entries_.size() * kMinNewBytesPerEntry);
  std::vector<std::string> kept;  // sorted
  Manifest others{Manifest::Root::kFolder, "older"};
  for (std::size_t i = 0; !with_kept && i < entries_.size(); ++i) {
    const Entry& entry = manifest_->entries[i];
    const Found& found = entries_[i];
    const bool stays = (found.change == Change::kNone || found.change == Change::kMetadata) &&
                       runs_touching(missing_runs, {starts[i], entry.size_bytes}).empty();
    if (stays && relists) kept.push_back(entry.path);
    const bool is_older = !stays && !relists && S_ISREG(found.status.st_mode) && part_.chosen[i];
    if (is_older && (!placement_.deletes_before || may_exist(target_ / entry.path)))
      others.entries.push_back(
          {Entry::Kind::kFile, entry.path, static_cast<std::uint64_t>(found.status.st_size)});
  }
  if (!relists) return std::bind_front(open_as_older, std::move(others), target_);

  return
      [kept = std::move(kept), target = target_,
       patterns = name_.empty() ? patterns_ : PartPatterns()]() -> Result<std::vector<OldSource>> {
        P2P_ASSIGN(const Listing listing, list_path(target, {patterns.except}));
        P2P_ASSIGN(PartFilter filter, PartFilter::parse(patterns));
        Manifest listed = *listing.manifest;
        std::erase_if(listed.entries, [&](const Entry& entry) {
          return std::ranges::binary_search(kept, entry.path) || !filter.selects(entry.path, false);
        });
        return open_as_older(std::move(listed), target);
      };
}

}  // namespace p2p
