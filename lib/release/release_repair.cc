#include "release/release_repair.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "base/counted.h"
#include "crypto/digest.h"
#include "crypto/keys.h"
#include "net/log.h"
#include "os/remove_tree.h"
#include "os/state_file.h"
#include "storage/download/target_folders.h"

namespace p2p::release {
namespace {

namespace fs = std::filesystem;

// The bytes that a file has in a chunk.
struct Span {
  const ReleaseFile* file;
  off_t in_file;
  std::size_t in_chunk, bytes;
};

std::vector<Span> spans_of(const InstalledFiles& installed, const Layout& layout,
                           ChunkIndex chunk) {
  const std::uint64_t begin = layout.offset_of(chunk), end = layout.end_of(chunk);
  std::vector<Span> spans;
  auto file = std::ranges::upper_bound(installed.files, begin, {}, &ReleaseFile::offset) - 1;
  for (; file != installed.files.end() && file->offset < end; ++file) {
    const std::uint64_t from = std::max(begin, file->offset);
    const std::uint64_t to =
        std::min(end, file->offset + installed.manifest->entries[file->entry].size_bytes);
    if (from < to)
      spans.push_back({&*file, static_cast<off_t>(from - file->offset), from - begin, to - from});
  }
  return spans;
}

Digest hash_of(ByteView chunk) { return Hasher().update(chunk).finish(); }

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

ReleaseRepair::ReleaseRepair(ReleasesFolder folder, const ContentId& id, InstalledFiles installed)
    : folder_(std::move(folder)),
      id_(id),
      installed_(std::move(installed)),
      wanted_(manifest()->entries.size()),
      needed_(manifest()->layout().chunk_count()),
      staging_(folder_.beside(id_, absl::StrCat("repair-", absl::Hex(random_seed())))) {}

// What is left of the staging folder is deleted with the release.
ReleaseRepair::~ReleaseRepair() { (void)remove_tree(staging_); }

Result<ReleaseRepair::Pointer> ReleaseRepair::of_missing(const ReleasesFolder& folder,
                                                         const ContentId& id) {
  return open(folder, id,
              [](const ReleaseFile& file) { return file.change == FileChange::kMissing; });
}

Result<ReleaseRepair::Pointer> ReleaseRepair::of_empty(const ReleasesFolder& folder,
                                                       const ContentId& id,
                                                       const std::vector<std::size_t>& entries) {
  return open(folder, id, [&](const ReleaseFile& file) {
    return std::ranges::binary_search(entries, file.entry);
  });
}

Result<ReleaseRepair::Pointer> ReleaseRepair::open(
    const ReleasesFolder& folder, const ContentId& id,
    const std::function<bool(const ReleaseFile&)>& is_wanted) {
  P2P_ASSIGN(const auto manifest, load_release_manifest(folder, id));
  if (!manifest) return system_error("find", folder.manifest_of(id), ENOENT);
  P2P_ASSIGN(InstalledFiles installed,
             InstalledFiles::compare(folder.path_of(id), manifest,
                                     load_stamps(folder, id, *manifest).value_or({})));

  const Pointer repair(new ReleaseRepair(folder, id, std::move(installed)));
  for (const ReleaseFile& file : repair->installed_.files) {
    repair->wanted_[file.entry] = is_wanted(file);
    if (repair->wanted_[file.entry] && manifest->entries[file.entry].size_bytes > 0)
      file.mark_chunks(repair->needed_);
  }

  repair->root_fd_ = open_folder(repair->root_);
  if (!repair->root_fd_) return system_error("open the folder", repair->root_, errno);
  if (mkdir(repair->staging_.c_str(), S_IRWXU) != 0)
    return system_error("create", repair->staging_, errno);
  repair->staging_fd_ = open_folder(repair->staging_);
  if (!repair->staging_fd_) return system_error("open the folder", repair->staging_, errno);
  return repair;
}

std::string ReleaseRepair::describe() const {
  const auto first = std::ranges::find(wanted_, true);
  if (first == wanted_.end()) return "no file";

  const auto more = static_cast<std::size_t>(std::count(first + 1, wanted_.end(), true));
  const Entry& entry = manifest()->entries[static_cast<std::size_t>(first - wanted_.begin())];
  return (root_ / entry.path).string() + (more == 0 ? "" : " and " + counted(more, "more file"));
}

// ---- the data ----

Status ReleaseRepair::take_from_folders(const std::vector<fs::path>& releases) {
  const std::vector<Digest>& hashes =
      installed_.record ? installed_.record->chunk_hashes : manifest()->chunk_hashes;
  Bytes bytes;
  for (const fs::path& path : releases) {
    const Fd other = open_folder(path);
    for (ChunkIndex chunk = needed_.next_set(0); other && chunk < needed_.size();
         chunk = needed_.next_set(chunk + 1)) {
      const auto is_found = [&](bool distrusts_changed) {
        return assemble(chunk, other.get(), distrusts_changed, bytes) &&
               hash_of(bytes) == hashes[chunk];
      };
      if (is_found(false) || is_found(true)) P2P_TRY(stage(chunk, bytes));
    }
  }
  return {};
}

// Reads a chunk as the record has hashed it. The other release supplies the absent files, and with
// `distrusts_changed` also those whose stamps have changed.
bool ReleaseRepair::assemble(ChunkIndex chunk, int other_release, bool distrusts_changed,
                             Bytes& bytes) const {
  const Layout layout = manifest()->layout();
  bytes.assign(layout.length_of(chunk), 0);
  return std::ranges::all_of(spans_of(installed_, layout, chunk), [&](const Span& span) {
    const ReleaseFile& file = *span.file;
    if (file.change == FileChange::kRecorded) return true;

    const bool is_own = distrusts_changed ? file.change == FileChange::kNone : file.is_present();
    const Opened opened = try_open_beneath(is_own ? root_fd_.get() : other_release,
                                           manifest()->entries[file.entry].path, O_RDONLY, 0);
    return opened.fd &&
           try_read_all(opened.fd.get(), &bytes[span.in_chunk], span.bytes, span.in_file) == 0;
  });
}

Status ReleaseRepair::take_from(ByteSource& content) {
  const Layout layout = manifest()->layout();
  Bytes bytes;
  for (ChunkIndex chunk = needed_.next_set(0); chunk < needed_.size();
       chunk = needed_.next_set(chunk + 1)) {
    bytes.resize(layout.length_of(chunk));
    P2P_TRY(read_blocking(content, layout.offset_of(chunk), bytes));
    if (hash_of(bytes) != manifest()->chunk_hashes[chunk])
      return corrupt_error("chunk ", chunk, " does not match its hash");
    P2P_TRY(stage(chunk, bytes));
  }
  return {};
}

Status ReleaseRepair::stage(ChunkIndex chunk, ByteView verified) {
  for (const Span& span : spans_of(installed_, manifest()->layout(), chunk)) {
    if (!wanted_[span.file->entry]) continue;
    P2P_ASSIGN(const Opened staged, open_staged(*span.file));
    P2P_TRY(
        write_all(staged.fd.get(), &verified[span.in_chunk], span.bytes, span.in_file, staging_));
  }
  needed_.reset(chunk);
  return {};
}

Result<Opened> ReleaseRepair::open_staged(const ReleaseFile& file) const {
  const std::string name = std::to_string(file.entry);
  Opened staged = try_open_beneath(staging_fd_.get(), name, O_WRONLY | O_CREAT,
                                   manifest()->archive ? 0600 : 0666);
  if (!staged.fd) return open_error(staging_ / name, staged.error_number);
  return staged;
}

// ---- the release ----

Status ReleaseRepair::apply(Restore restore) {
  P2P_CHECK(has_all_data());
  const Status placed = place_all(restore);
  placed ? record_stamps() : undo();
  return placed;
}

Status ReleaseRepair::place_all(Restore restore) {
  // The folders that are still there keep the permissions that a hook has given them.
  std::vector<ContentFolder> absent;
  for (const ContentFolder& each : folders_of(*manifest(), wanted_, restore)) {
    P2P_TRY(remove_symlink(std::string(each.path)));
    if (may_exist(root_ / each.path)) continue;
    absent.push_back(each);
    steps_.push_back({std::string(each.path)});
  }

  RestoreJob job{.restore = restore, .file_system = FileSystem::at(root_)};
  job.private_owner = private_owner_in(folder_.path(), restore);
  TargetFolders folders(absent, root_fd_.get(), root_, job);
  P2P_TRY(folders.prepare(false));
  FolderCursor parents(root_fd_.get());
  for (const ContentFolder& each : absent) {
    P2P_ASSIGN(const int created, folders.open_for_change(each.path));
    P2P_TRY(
        inherit_owner(parents.open(folder_part(each.path)), created, restore, root_ / each.path));
  }

  // A power cut must leave neither a file without its data, nor a current release without the file.
  P2P_TRY(sync_file_system(staging_fd_.get(), staging_));
  for (const ReleaseFile& file : installed_.files) {
    if (!wanted_[file.entry]) continue;
    const std::string& path = manifest()->entries[file.entry].path;
    P2P_ASSIGN(const int parent, folders.open_for_change(folder_part(path)));
    P2P_TRY(remove_symlink(path));
    P2P_TRY(place(file, parent, job));
  }
  P2P_TRY(folders.finish(false));
  return sync_file_system(root_fd_.get(), root_);
}

Status ReleaseRepair::remove_symlink(const std::string& path) {
  if (path.empty()) return {};
  P2P_ASSIGN(const FileStatus status, Looker(root_fd_.get(), root_).look(path));
  if (!status || !S_ISLNK(status->st_mode)) return {};

  std::error_code failure;
  const fs::path target = fs::read_symlink(root_ / path, failure);
  if (failure) return system_error("read the symlink", root_ / path, failure.value());
  P2P_TRY(unlink_beneath(root_fd_.get(), path, root_));
  steps_.push_back({path, target, status->st_uid, status->st_gid});
  return {};
}

Status ReleaseRepair::place(const ReleaseFile& file, int parent, RestoreJob job) {
  const Entry& entry = manifest()->entries[file.entry];
  const fs::path shown = root_ / entry.path;
  P2P_ASSIGN(const Opened staged, open_staged(file));
  P2P_TRY(inherit_owner(parent, staged.fd.get(), job.restore, shown));

  job.keeps_access = false;
  const auto& archive = manifest()->archive;
  P2P_TRY(archive ? restore_metadata(staged.fd.get(), archive->entries[file.entry], job, shown)
                  : finish_mode(staged, entry, job, shown));

  if (rename_without_replacing(staging_fd_.get(), std::to_string(file.entry).c_str(), parent,
                               name_part(entry.path).c_str()) != 0)
    return system_error("create", shown, errno);
  steps_.push_back({entry.path});
  return {};
}

// A file that a hook has removed stays marked, since the hashes of its chunks lack it.
void ReleaseRepair::record_stamps() {
  if (!installed_.record) return;
  Looker release(root_fd_.get(), root_);
  bool has_changed = false;
  for (std::size_t i = 0; i < installed_.files.size(); ++i) {
    const ReleaseFile& file = installed_.files[i];
    if (!wanted_[file.entry] || file.change != FileChange::kMissing) continue;
    if (const auto status = release.look(manifest()->entries[file.entry].path); status && *status) {
      installed_.record->files[i] = FileEvidence::of_own_write(stamp_of(**status));
      has_changed = true;
    }
  }
  if (has_changed) save_stamps(folder_, id_, *installed_.record);
}

void ReleaseRepair::undo() {
  for (; !steps_.empty(); steps_.pop_back())
    if (const Status undone = take_back(steps_.back()); !undone)
      net::log_warn(undone.error().message);
}

Status ReleaseRepair::take_back(const Step& step) const {
  FolderCursor cursor(root_fd_.get());
  const int parent = cursor.open(folder_part(step.path));
  const std::string name = name_part(step.path);
  if (step.link_target.empty()) {
    const bool is_gone = parent < 0 || unlinkat(parent, name.c_str(), 0) == 0 ||
                         unlinkat(parent, name.c_str(), AT_REMOVEDIR) == 0 || errno == ENOENT;
    return is_gone ? Status() : system_error("remove", root_ / step.path, errno);
  }

  if (parent < 0 || symlinkat(step.link_target.c_str(), parent, name.c_str()) != 0)
    return system_error("restore the symlink", root_ / step.path, errno);
  if (geteuid() == 0 &&
      fchownat(parent, name.c_str(), step.link_owner, step.link_group, AT_SYMLINK_NOFOLLOW) != 0)
    return system_error("set the owner of", root_ / step.path, errno);
  return {};
}

}  // namespace p2p::release
