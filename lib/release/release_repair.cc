#include "release/release_repair.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <utility>

#include "absl/strings/strip.h"
#include "base/counted.h"
#include "content/path_rules.h"
#include "content/private_entries.h"
#include "crypto/digest.h"
#include "crypto/keys.h"
#include "net/log.h"
#include "os/private_file.h"
#include "os/remove_tree.h"
#include "os/state_file.h"
#include "release/hook_changes.h"
#include "storage/files/groups.h"

namespace p2p::release {
namespace {

namespace fs = std::filesystem;

constexpr const char* kHookAdvice =
    "leave out --then, and do its work yourself, or deploy a new release";

Digest hash_of(ByteView chunk) { return Hasher().update(chunk).finish(); }

bool is_within_any(const std::string& path, const std::vector<fs::path>& tops) {
  return std::ranges::any_of(
      tops, [&](const fs::path& top) { return path == top || is_below(path, top.native()); });
}

Error hook_error(const std::string& files, const std::string& why, const std::string& advice) {
  return corrupt_error("--then has changed ", files, ", and must not run again until that is put ",
                       "back: ", why, ". To go on, ", advice);
}

// A hook may have given the release to the application's user, and does not run again.
Status inherit_owner(int parent, int fd, Restore restore, const fs::path& shown) {
  if (geteuid() != 0 || restore == Restore::kAll) return {};
  struct stat above {};
  if (fstat(parent, &above) != 0) return system_error("stat", shown.parent_path(), errno);
  if (above.st_uid == 0 || fchown(fd, above.st_uid, above.st_gid) == 0) return {};
  return is_refused_by_file_system(errno) ? Status()
                                          : system_error("set the owner of", shown, errno);
}

}  // namespace

Error edit_error(const ContentId& id, const std::string& files) {
  return corrupt_error("release ", id.short_hex(), " was edited after its installation: ", files,
                       ". Pass --overwrite to restore what was published, and to move the edits "
                       "aside");
}

ReleaseRepair::ReleaseRepair(ReleasesFolder folder, const ContentId& id, RepairOrder order,
                             InstalledFiles installed, ReleaseTree tree,
                             std::optional<PathRecord> record)
    : folder_(std::move(folder)),
      id_(id),
      order_(std::move(order)),
      installed_(std::move(installed)),
      tree_(std::move(tree)),
      record_(std::move(record)),
      staging_(folder_.beside(id_, absl::StrCat("repair-", absl::Hex(random_seed())))),
      aside_(folder_.beside(id_, absl::StrCat("replaced-", absl::Hex(random_seed())))) {}

// What is left of the staging folder is deleted with the release.
ReleaseRepair::~ReleaseRepair() { (void)remove_tree(staging_); }

// ---- the plan ----

Result<ReleaseRepair::Pointer> ReleaseRepair::plan(const ReleasesFolder& folder,
                                                   const ContentId& id, RepairOrder order) {
  // The saved originals show that some hook has changed files, but only the records say which.
  const bool needs_records = !order.then.empty() && may_exist(folder.originals(id));
  const auto records_error = [&](const Error& why) {
    return hook_error("files of " + folder.path_of(id).string(), why.message, kHookAdvice);
  };
  const auto manifest = load_release_manifest(folder, id);
  if (!manifest || !*manifest) {
    const Error why =
        manifest ? system_error("find", folder.manifest_of(id), ENOENT) : manifest.error();
    if (order.missing || !order.edited.empty()) return why;
    if (needs_records) return records_error(why);
    return Pointer();
  }

  if (const Status ended = needs_records ? end_interrupted_hook(folder, id) : Status(); !ended)
    return records_error(ended.error());
  P2P_ASSIGN(ReleaseTree tree, ReleaseTree::open(folder, id, **manifest));
  auto record = PathRecord::load(folder, id, tree).value_or({});
  if (needs_records && !record)
    return records_error(corrupt_error(folder.paths_of(id).string(), " is missing or damaged"));

  P2P_ASSIGN(InstalledFiles installed,
             InstalledFiles::compare(folder.path_of(id), *manifest,
                                     load_stamps(folder, id, **manifest).value_or({})));
  const Pointer repair(new ReleaseRepair(folder, id, std::move(order), std::move(installed),
                                         std::move(tree), std::move(record)));
  P2P_TRY(repair->choose_published_paths());
  P2P_TRY(repair->choose_changes_of_hook());
  if (repair->tasks_.empty()) return Pointer();
  P2P_TRY(repair->add_parents());

  const Status staged = repair->stage_originals();
  if (staged) return repair;
  const std::string changed = repair->describe(Reason::kHook);
  if (changed.empty() || staged.error().code == ErrorCode::kCorrupt) return staged.error();
  return hook_error(changed, staged.error().message, kHookAdvice);
}

void ReleaseRepair::add_task(std::size_t index, Reason reason) {
  Task task{reason, {tree_.paths[index].kind}};
  if (index >= tree_.first_entry)
    task.wanted.target = manifest()->entries[index - tree_.first_entry].target;
  task.needs_chunks = task.wanted.kind == PathKind::kFile;
  tasks_.try_emplace(index, std::move(task));
}

Status ReleaseRepair::choose_published_paths() {
  for (std::size_t i = 0; !order_.unshared.empty() && i < tree_.paths.size(); ++i)
    if (is_within_any(tree_.paths[i].name, order_.unshared)) add_task(i, Reason::kUnshared);
  for (const std::size_t entry : order_.edited) add_task(tree_.index_of(entry), Reason::kEdited);
  for (const std::size_t entry : order_.empty_files)
    if (const std::size_t i = tree_.index_of(entry);
        !is_within_any(tree_.paths[i].name, order_.shared))
      add_task(i, Reason::kEmptied);
  if (!order_.missing) return {};

  P2P_ASSIGN(const std::vector<std::size_t> missing, missing_entries(installed_, tree_, record_));
  for (const std::size_t entry : missing) add_task(tree_.index_of(entry), Reason::kMissing);
  return {};
}

Status ReleaseRepair::choose_changes_of_hook() {
  if (order_.then.empty() || !record_) return {};
  const Digest hook = hook_id(order_.then);
  Looker release(tree_.fd.get(), tree_.root);
  for (std::size_t i = 0; i < tree_.paths.size(); ++i) {
    const PathRecord::Path& path = record_->paths[i];
    const std::string& name = tree_.paths[i].name;
    if (std::ranges::count(path.hooks, hook) == 0 || is_within_any(name, order_.shared)) continue;

    P2P_ASSIGN(const PathState now, PathState::look(release, tree_.root, name));
    if (now.is_same(path.original)) continue;
    if (path.original.kind == PathKind::kOther)
      return hook_error(tree_.shown(i), "it was a special file", kHookAdvice);
    tasks_.try_emplace(i, Task{Reason::kHook, path.original, true});
  }
  return {};
}

// Adds the folders that are gone. A symlink that this hook has not made is never removed for it.
Status ReleaseRepair::add_parents() {
  std::map<std::string_view, std::size_t> folders;
  for (std::size_t i = 0; i < tree_.first_entry; ++i) folders[tree_.paths[i].name] = i;

  Looker release(tree_.fd.get(), tree_.root);
  for (const auto& [index, task] : std::map(tasks_)) {
    if (task.wanted.kind == PathKind::kAbsent) continue;
    for (std::string_view name = folder_part(tree_.paths[index].name); !name.empty();
         name = folder_part(name)) {
      const std::size_t parent = folders.at(name);
      const auto planned = tasks_.find(parent);
      if (planned != tasks_.end() && planned->second.wanted.kind == PathKind::kFolder) continue;
      P2P_ASSIGN(const PathState now, PathState::look(release, tree_.root, std::string(name)));
      if (now.kind == PathKind::kFolder) break;

      if (task.reason == Reason::kHook &&
          (now.kind != PathKind::kAbsent || planned != tasks_.end()))
        return hook_error(tree_.shown(index), tree_.shown(parent).string() + " is no folder",
                          absl::StrCat("move that away, or ", kHookAdvice));
      add_task(parent, task.reason);
    }
  }
  return {};
}

// The release gets a copy, since the next run of the hook may write to it. A link will do if the
// disk is full, which must not block a rollback.
Status ReleaseRepair::copy_original(std::size_t index, const Fd& saved, const Fd& staged) const {
  const std::string name = std::to_string(index);
  Status copied =
      copy_file_data(saved.get(), staged.get(), tasks_.at(index).wanted.stamp.size_bytes, staging_);
  if (copied || copied.error().code != ErrorCode::kDiskFull) return copied;

  const bool is_linked =
      unlinkat(staging_fd_.get(), name.c_str(), 0) == 0 &&
      linkat(originals_.get(), name.c_str(), staging_fd_.get(), name.c_str(), 0) == 0;
  return is_linked ? Status() : copied;
}

Status ReleaseRepair::stage_originals() {
  if (mkdir(staging_.c_str(), S_IRWXU) != 0) return system_error("create", staging_, errno);
  staging_fd_ = open_folder(staging_);
  if (!staging_fd_) return system_error("open the folder", staging_, errno);

  for (auto& [index, task] : tasks_) {
    if (task.wanted.kind != PathKind::kFile) continue;
    P2P_ASSIGN(const Opened staged, open_staged(index, O_WRONLY | O_CREAT));
    if (task.reason == Reason::kHook) {
      const FileStamp& stamp = task.wanted.stamp;
      const bool is_published = record_->paths[index].is_published;
      if (const Fd saved = open_original(originals_, index, stamp))
        P2P_TRY(copy_original(index, saved, staged.fd));
      else if (is_published)
        task.needs_chunks = true;
      else if (stamp.size_bytes > 0 || !stamp.exists())
        return hook_error(tree_.shown(index),
                          "its earlier state was not the published one, and no copy of it is left",
                          kHookAdvice);
    }
    if (task.needs_chunks) file_at(index).mark_chunks(needed_);
  }
  return {};
}

// Such as "/srv/app/releases/ID/cache/a and 2 more files". Empty if there is no such task.
std::string ReleaseRepair::describe(Reason reason, bool only_lacking) const {
  std::vector<std::size_t> found;
  for (const auto& [index, task] : tasks_) {
    if (task.reason != reason) continue;
    const bool is_lacking = task.needs_chunks && file_at(index).touches(needed_);
    // A folder is named only if no entry is.
    if (index >= tree_.first_entry && !found.empty() && found.back() < tree_.first_entry)
      found.clear();
    if (is_lacking || !only_lacking) found.push_back(index);
  }
  if (found.empty()) return "";
  return tree_.shown(found.front()).string() +
         (found.size() == 1 ? "" : " and " + counted(found.size() - 1, "more file"));
}

const ReleaseFile& ReleaseRepair::file_at(std::size_t index) const {
  return *std::ranges::lower_bound(installed_.files, index - tree_.first_entry, {},
                                   &ReleaseFile::entry);
}

const ReleaseRepair::Task* ReleaseRepair::task_of(const ReleaseFile& file) const {
  const auto found = tasks_.find(tree_.index_of(file.entry));
  return found == tasks_.end() ? nullptr : &found->second;
}

// ---- the data ----

// A chunk is verified by the manifest. The stamps' hash does too if the chunk's files that hooks
// have changed are not needed.
Status ReleaseRepair::take_from_folders(const std::vector<fs::path>& releases) {
  using enum InstalledFiles::Recorded;
  const auto is_needed_but_recorded = [this](const InstalledFiles::Span& span) {
    const Task* const task = task_of(*span.file);
    return task != nullptr && task->needs_chunks && span.file->change == FileChange::kRecorded;
  };

  Bytes bytes;
  for (const fs::path& path : releases) {
    const Fd other = open_folder(path);
    for (ChunkIndex chunk = needed_.next_set(0); chunk < needed_.size();
         chunk = needed_.next_set(chunk + 1)) {
      const auto is_found = [&](InstalledFiles::Recorded recorded, const Digest& hash) {
        return std::ranges::any_of(std::array{true, false}, [&](bool trusts_changed) {
          const auto source = [&](const ReleaseFile& file) {
            return open_source(file, other.get(), trusts_changed);
          };
          return installed_.assemble(layout_, chunk, recorded, source, bytes) &&
                 hash_of(bytes) == hash;
        });
      };

      const bool may_use_stamps =
          installed_.record &&
          std::ranges::none_of(installed_.spans_of(layout_, chunk), is_needed_but_recorded);
      if (may_use_stamps && is_found(kAsZeros, installed_.record->chunk_hashes[chunk]))
        P2P_TRY(stage(chunk, bytes));
      else if (is_found(kAsPublished, manifest()->chunk_hashes[chunk]))
        P2P_TRY(stage_published(chunk, bytes));
    }
  }
  return {};
}

// The likeliest place of a file's published bytes. A changed file may still begin with them.
Fd ReleaseRepair::open_source(const ReleaseFile& file, int other_release,
                              bool trusts_changed) const {
  const std::size_t index = tree_.index_of(file.entry);
  const auto open_in = [&](int release) {
    return release < 0 ? Fd() : try_open_beneath(release, tree_.paths[index].name, O_RDONLY, 0).fd;
  };
  if (file.change == FileChange::kNone) return open_in(tree_.fd.get());

  if (record_ && record_->paths[index].is_published)
    if (Fd saved = open_original(originals_, index, record_->paths[index].original.stamp))
      return saved;
  if (trusts_changed)
    for (const int release : {published_copy_.get(), tree_.fd.get()})
      if (Fd own = open_in(release)) return own;
  return open_in(other_release);
}

Status ReleaseRepair::take_from(ByteSource& content) {
  Bytes bytes;
  for (ChunkIndex chunk = needed_.next_set(0); chunk < needed_.size();
       chunk = needed_.next_set(chunk + 1)) {
    bytes.resize(layout_.length_of(chunk));
    P2P_TRY(read_blocking(content, layout_.offset_of(chunk), bytes));
    if (hash_of(bytes) != manifest()->chunk_hashes[chunk])
      return corrupt_error("chunk ", chunk, " does not match its hash");
    P2P_TRY(stage_published(chunk, bytes));
  }
  return {};
}

// Also renews the chunk's hash in the stamps, for the files as they will be after the repair.
Status ReleaseRepair::stage_published(ChunkIndex chunk, Bytes& verified) {
  P2P_TRY(stage(chunk, verified));
  if (!installed_.record) return {};

  for (const InstalledFiles::Span& span : installed_.spans_of(layout_, chunk)) {
    const Task* const task = task_of(*span.file);
    if (span.file->change == FileChange::kRecorded &&
        (task == nullptr || task->reason != Reason::kUnshared))
      std::fill_n(&verified[span.in_chunk], span.bytes, 0);
  }
  installed_.record->chunk_hashes[chunk] = hash_of(verified);
  return {};
}

Status ReleaseRepair::stage(ChunkIndex chunk, ByteView verified) {
  for (const InstalledFiles::Span& span : installed_.spans_of(layout_, chunk)) {
    const Task* const task = task_of(*span.file);
    if (task == nullptr || !task->needs_chunks) continue;
    P2P_ASSIGN(const Opened staged, open_staged(tree_.index_of(span.file->entry), O_WRONLY));
    P2P_TRY(
        write_all(staged.fd.get(), &verified[span.in_chunk], span.bytes, span.in_file, staging_));
  }
  needed_.reset(chunk);
  return {};
}

Result<Opened> ReleaseRepair::open_staged(std::size_t index, int flags) const {
  const std::string name = std::to_string(index);
  Opened staged =
      try_open_beneath(staging_fd_.get(), name, flags, (flags & O_CREAT) != 0 ? 0666 : 0);
  if (!staged.fd) return open_error(staging_ / name, staged.error_number);
  return staged;
}

bool ReleaseRepair::is_staged_same(std::size_t index) const {
  const auto staged = open_staged(index, O_RDONLY);
  const Opened present = try_open_beneath(tree_.fd.get(), tree_.paths[index].name, O_RDONLY, 0);
  return staged && present.fd && staged->status.st_size == present.status.st_size &&
         have_same_data(staged->fd.get(), present.fd.get(), stamp_of(present.status).size_bytes);
}

Error ReleaseRepair::lack_error(const Error& why) const {
  const std::string cause(absl::StripSuffix(why.message, "."));
  if (const std::string files = describe(Reason::kHook, true); !files.empty())
    return hook_error(files, "it could not be fetched: " + cause,
                      absl::StrCat("pass the link of release ", id_.short_hex(),
                                   " to `deploy release` while a seeder runs, or ", kHookAdvice));

  if (const std::string files = describe(Reason::kEdited, true); !files.empty())
    return corrupt_error("release ", id_.short_hex(),
                         " was written to after its installation: ", files,
                         ". The published version could not be fetched: ", cause,
                         ". Pass the release's link and --overwrite while a seeder runs");

  const std::string files = describe(Reason::kMissing, true) + describe(Reason::kUnshared, true);
  return why.reworded("release ", id_.short_hex(), " lacks ", files,
                      ", which could not be fetched: ", cause);
}

Status ReleaseRepair::check_edits() {
  for (auto& [index, task] : tasks_)
    if (task.reason == Reason::kEdited && task.needs_chunks && is_staged_same(index))
      task.reason = Reason::kIntact;

  const std::string edited = describe(Reason::kEdited);
  return edited.empty() || order_.overwrites ? Status() : edit_error(id_, edited);
}

// ---- the release ----

Status ReleaseRepair::apply(Restore restore) {
  P2P_CHECK(has_all_data());
  for (const Reason reason : {Reason::kMissing, Reason::kUnshared, Reason::kEdited})
    if (const std::string files = describe(reason); !files.empty())
      net::log_info("putting back ", files);
  const std::string changed = describe(Reason::kHook) + describe(Reason::kEmptied);
  if (!changed.empty()) net::log_info("restoring ", changed, ", since --then runs again");

  if (const Status placed = place_all(restore); !placed) {
    take_back(false);
    return changed.empty() ? placed : hook_error(changed, placed.error().message, kHookAdvice);
  }
  for (const Step& step : steps_)
    if (step.is_kept_aside)
      net::log_warn("moved the edited ", tree_.shown(step.index).string(), " to ",
                    step.displaced.string(), ", which is deleted with the release");
  record_result();
  return {};
}

// Sets `job` to restore all of a recorded state.
std::optional<Metadata> ReleaseRepair::metadata_of(std::size_t index, RestoreJob& job) const {
  const Task& task = tasks_.at(index);
  std::optional<Metadata> recorded = record_ ? record_->paths[index].access : std::nullopt;
  if (task.is_original) recorded = task.wanted.metadata;
  if (recorded) {
    job.restore = Restore::kAll;
    return recorded;
  }

  const auto& archive = manifest()->archive;
  if (!archive) return std::nullopt;
  return index < tree_.first_entry ? archive->folders[index + 1]
                                   : archive->entries[index - tree_.first_entry];
}

Status ReleaseRepair::place_all(Restore restore) {
  RestoreJob job{.restore = restore, .file_system = FileSystem::at(tree_.root)};
  job.groups = match_own_groups({});
  job.private_owner = private_owner_in(folder_.path(), restore);
  TargetFolders parents({}, tree_.fd.get(), tree_.root, job);
  auto marks = marks_below_top(*manifest());

  // A power cut must leave neither a file without its data, nor a current release without the file.
  P2P_TRY(sync_file_system(staging_fd_.get(), staging_));
  for (const auto& [index, task] : tasks_) {
    if (task.reason == Reason::kIntact) continue;
    const std::string& name = tree_.paths[index].name;
    Looker release(tree_.fd.get(), tree_.root);
    P2P_ASSIGN(const PathState now, PathState::look(release, tree_.root, name));
    if (now.kind != PathKind::kFile && now.is_same(task.wanted)) continue;

    P2P_ASSIGN(const int parent, parents.open_for_change(folder_part(name)));
    Step& step = steps_.emplace_back(Step{index});
    if (now.kind != PathKind::kAbsent) P2P_TRY(displace(step, parent, now));
    if (task.wanted.kind == PathKind::kAbsent) continue;
    P2P_TRY(place(index, parent, marks[name], job));
    step.is_placed = true;
  }
  P2P_TRY(parents.finish(false));

  // New folders get their times, and may become read-only, once their entries are there.
  FolderCursor folders(tree_.fd.get());
  for (auto step = steps_.rbegin(); step != steps_.rend(); ++step) {
    if (tasks_.at(step->index).wanted.kind != PathKind::kFolder) continue;
    RestoreJob own = job;
    std::optional<Metadata> metadata = metadata_of(step->index, own);
    if (!metadata) continue;

    const std::string& name = tree_.paths[step->index].name;
    const fs::path shown = tree_.shown(step->index);
    P2P_ASSIGN(const Heritage heritage, parents.heritage(folder_part(name)));
    const int folder = folders.open(name);
    P2P_ASSIGN(const bool keeps_bits, give_group(folder, "", *metadata, heritage, own, shown));
    if (!keeps_bits) metadata->mode = with_group_as_others(metadata->mode);
    P2P_TRY(restore_metadata(folder, *metadata, own, shown));
  }
  return sync_file_system(tree_.fd.get(), tree_.root);
}

// A file or symlink stays in place until place() replaces it, since an application may be running.
Status ReleaseRepair::displace(Step& step, int parent, const PathState& now) {
  const Task& task = tasks_.at(step.index);
  const std::string& path = tree_.paths[step.index].name;
  const bool is_hook_output = task.reason == Reason::kHook && now.kind != PathKind::kFolder &&
                              record_->paths[step.index].output.is_same_version(now.stamp);
  const bool is_known_link = now.kind == PathKind::kSymlink &&
                             (task.reason == Reason::kUnshared || task.reason == Reason::kEmptied);
  const bool is_spare = is_hook_output || is_known_link || is_staged_same(step.index);
  if (!is_spare && task.reason == Reason::kMissing && !order_.overwrites)
    return system_error("create", tree_.shown(step.index), EEXIST);

  fs::path to = staging_ / absl::StrCat("old-", step.index);
  if (!is_spare) {
    // The file may come from a private folder.
    P2P_TRY(make_folder(aside_, S_IRWXU));
    P2P_TRY(make_folders_beneath(open_folder(aside_).get(), path, false, aside_));
    to = aside_ / path;
  }

  const std::string name = name_part(path);
  const bool is_replaced_atomically =
      (task.wanted.kind == PathKind::kFile || task.wanted.kind == PathKind::kSymlink) &&
      linkat(parent, name.c_str(), AT_FDCWD, to.c_str(), 0) == 0;
  if (!is_replaced_atomically && renameat(parent, name.c_str(), AT_FDCWD, to.c_str()) != 0)
    return system_error("move", tree_.shown(step.index), errno);
  step.displaced = to;
  step.is_kept_aside = !is_spare;
  return {};
}

// A path gets its metadata before it gets its name, so that a kill leaves no wrong permissions.
Status ReleaseRepair::place(std::size_t index, int parent, Audience mark, RestoreJob job) {
  P2P_SET(job.has_chosen_group, has_chosen_group(parent, tree_.shown(index).parent_path()));
  const Audience limit = job.limit_for(mark);
  const Task& task = tasks_.at(index);
  const std::string staged = std::to_string(index);
  const int staging = staging_fd_.get();
  if ((task.wanted.kind == PathKind::kFolder &&
       mkdirat(staging, staged.c_str(), permissions_of(limit)) != 0) ||
      (task.wanted.kind == PathKind::kSymlink &&
       symlinkat(task.wanted.target.c_str(), staging, staged.c_str()) != 0))
    return system_error("create", staging_ / staged, errno);
  P2P_TRY(stage_metadata(index, parent, limit, job));

  if (renameat(staging, staged.c_str(), parent, name_part(tree_.paths[index].name).c_str()) != 0)
    return system_error("create", tree_.shown(index), errno);
  return {};
}

Status ReleaseRepair::stage_metadata(std::size_t index, int parent, Audience limit,
                                     RestoreJob job) {
  const Task& task = tasks_.at(index);
  const fs::path shown = tree_.shown(index);
  const std::optional<Metadata> metadata = metadata_of(index, job);
  if (task.wanted.kind == PathKind::kSymlink)
    return metadata ? restore_symlink_metadata(staging_fd_.get(), std::to_string(index), *metadata,
                                               job, shown)
                    : Status();

  job.keeps_access = task.wanted.kind == PathKind::kFolder;
  P2P_ASSIGN(const Opened staged,
             open_staged(index, O_RDONLY | (job.keeps_access ? O_DIRECTORY : 0)));
  // The next return then needs no peer.
  if (task.reason == Reason::kHook && task.needs_chunks && originals_)
    (void)save_original(originals_, index, task.wanted.stamp, staged.fd.get(), shown);

  P2P_TRY(inherit_owner(parent, staged.fd.get(), job.restore, shown));
  if (metadata) {
    P2P_TRY(restore_metadata(staged.fd.get(), *metadata, job, shown));
    P2P_ASSIGN(const Heritage heritage, heritage_of(parent, job.policy, shown.parent_path()));
    return give_group_and_limit(staging_fd_.get(), std::to_string(index), *metadata, heritage, job,
                                shown);
  }
  if (task.wanted.kind == PathKind::kFolder) {
    const bool is_private =
        limit != Audience::kEverybody || audience_of(staged.status) == Audience::kOwner;
    return is_private ? give_to_private_owner(staged.fd.get(), staged.status, job, shown)
                      : Status();
  }
  return finish_mode(staged, manifest()->entries[index - tree_.first_entry], limit, job, shown);
}

// A file that was restored for a hook stays marked in the stamps, since the hook changes it again.
void ReleaseRepair::record_result() {
  if (!installed_.record) return;
  Looker release(tree_.fd.get(), tree_.root);
  bool has_changed = false;
  for (std::size_t i = 0; i < installed_.files.size(); ++i) {
    ReleaseFile& file = installed_.files[i];
    const Task* const task = task_of(file);
    if (task == nullptr || task->is_for_hook()) continue;

    const auto status = release.look(tree_.paths[tree_.index_of(file.entry)].name);
    if (!status || !*status) continue;
    file.stamp = stamp_of(**status);
    installed_.trust(i);
    has_changed = true;
  }
  if (has_changed) warn_unless(save_stamps(folder_, id_, *installed_.record));
}

void ReleaseRepair::take_back(bool only_for_hook) {
  RestoreJob job;
  TargetFolders parents({}, tree_.fd.get(), tree_.root, job);
  const auto take_back_step = [&](const Step& step) -> Status {
    const std::string& path = tree_.paths[step.index].name;
    const std::string name = name_part(path);
    P2P_ASSIGN(const int parent, parents.open_for_change(folder_part(path)));

    if (step.is_placed && unlinkat(parent, name.c_str(), 0) != 0 &&
        unlinkat(parent, name.c_str(), AT_REMOVEDIR) != 0)
      return system_error("remove", tree_.shown(step.index), errno);
    if (!step.displaced.empty() &&
        renameat(AT_FDCWD, step.displaced.c_str(), parent, name.c_str()) != 0)
      return system_error("restore", tree_.shown(step.index), errno);
    return {};
  };

  for (; !steps_.empty(); steps_.pop_back())
    if (!only_for_hook || tasks_.at(steps_.back().index).is_for_hook())
      warn_unless(take_back_step(steps_.back()));
  (void)parents.finish(false);
}

}  // namespace p2p::release
