#include "storage/download/store.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <set>
#include <string_view>
#include <utility>

#include "absl/hash/hash.h"
#include "absl/strings/str_cat.h"
#include "base/check.h"
#include "base/hex_id.h"
#include "base/units.h"
#include "content/hash_chunks.h"
#include "content/zeros.h"
#include "crypto/digest.h"
#include "os/disk_space.h"
#include "os/mounts.h"
#include "storage/download/journal.h"
#include "storage/download/partial_folder.h"
#include "storage/download/store_impl.h"
#include "storage/download/target_folders.h"
#include "storage/download/target_probe.h"
#include "storage/files/holes.h"
#include "storage/files/placeholders.h"
#include "storage/files/project_groups.h"
#include "storage/files/sync_set.h"
#include "storage/records/url_copy.h"
#include "storage/reuse/earlier_download.h"
#include "storage/reuse/shared_files.h"
#include "storage/update/surplus.h"
#include "storage/update/target_hashes.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

Error appeared(const fs::path& target) {
  return exists_error(target.string() +
                      " was created during the fetch; choose another target with -o");
}

Error unlocked(const fs::path& target) {
  return exists_error(Cause::kInUse, target.string(),
                      " is being fetched by another process, and its file system has no locks");
}

// Only from Linux 5.8 on does syncfs() say that something could not be written (syncfs(2)).
bool syncfs_tells_errors() {
  utsname system{};
  unsigned major = 0, minor = 0;
  return uname(&system) == 0 && std::sscanf(system.release, "%u.%u", &major, &minor) == 2 &&
         std::pair(major, minor) >= std::pair(5u, 8u);
}

// What a volume is filled with: the first components of all paths.
std::set<std::string, std::less<>> top_names(const Manifest& manifest) {
  std::set<std::string, std::less<>> names;
  for (const Entry& entry : manifest.entries) {
    const std::string_view first = std::string_view(entry.path).substr(0, entry.path.find('/'));
    if (!names.contains(first)) names.emplace(first);
  }
  return names;
}

std::size_t checksum_of(ByteView bytes) { return absl::Hash<std::string_view>()(text_of(bytes)); }

bool has_holes(const struct stat& status) { return status.st_blocks * S_BLKSIZE < status.st_size; }

// A plain fetch into a volume, and an update by version 0.2, stage under the real names.
void rename_staged(const Manifest& manifest, const Manifest& staged, const Fd& data) {
  FolderCursor cursor(data.get());
  for (std::size_t i = 0; i < manifest.entries.size(); ++i)
    if (const Entry& entry = manifest.entries[i]; entry.is_file())
      renameat(cursor.open(folder_part(entry.path)), name_part(entry.path).c_str(), data.get(),
               staged.entries[i].path.c_str());
}

// Since the plan was made. The update would then change a backup, or open the folder again.
bool is_moved_or_closed(const UpdatePlan& plan) {
  struct stat named = {}, opened = {};
  const bool is_in_place = stat(plan.target().c_str(), &named) == 0 &&
                           fstat(plan.root().get(), &opened) == 0 &&
                           named.st_ino == opened.st_ino && named.st_dev == opened.st_dev;
  if (!is_in_place) return true;
  if (is_left_to_its_owner("", opened)) return false;

  const Metadata* const top = plan.folders().front().metadata;
  return top != nullptr && (top->mode & ~opened.st_mode & (S_IRWXG | S_IRWXO)) != 0;
}

// Of a target to which nothing is added.
Status check_new_place(const fs::path& target, Manifest::Root root, bool overwrite) {
  P2P_ASSIGN(const Standing standing,
             look_at_target(AT_FDCWD, target.string(), target, root, overwrite));
  if (std::error_code ignored; standing != Standing::kVolume)
    return fs::is_directory(fs::symlink_status(target, ignored)) ? probe_replacement(target)
                                                                 : Status();
  const Fd volume = open_folder(target);
  if (!volume) return system_error("open the folder", target, errno);
  const std::string partial = PartialFolder::name_for(target.filename().string());
  // What a crash left half filled is looked at once it is taken back.
  const bool is_begun = faccessat(volume.get(), partial.c_str(), F_OK, 0) == 0;
  return is_begun ? Status() : check_empty(volume, partial, target);
}

// This user could never remove such a folder after a swap.
bool has_foreign_update(const fs::path& target) {
  const Fd folder(open(target.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  return folder &&
         std::ranges::any_of(list_folder(folder, {}).value_or({}), [&](const Listed& each) {
           return PartialFolder::is_name_of_one(each.name) &&
                  faccessat(folder.get(), each.name.c_str(), R_OK, 0) != 0;
         });
}

bool is_finished_file(const struct stat& status, const Entry& entry, const Placement& placement) {
  if (!S_ISREG(status.st_mode) || status.st_nlink != 1) return false;
  if (static_cast<std::uint64_t>(status.st_size) != entry.size_bytes) return false;
  if ((status.st_mode & 07777) != finished_mode(entry, status.st_mode)) return false;
  return !placement.allocates || !has_holes(status);
}

}  // namespace

// Everything of open() that may leave a partial folder behind.
Status Store::Impl::prepare() {
  if (is_volume && !adds) {
    P2P_ASSIGN(const bool was_filling, partial.was_filling(content));
    if (was_filling) P2P_TRY(take_back());
  }
  // Again: the one who held the lock before us may just have put it there.
  P2P_TRY(check_target());
  if (!update) P2P_TRY(choose());
  find_links();
  // A volume must be as private as the content before anything is moved into it.
  if (is_volume && restores())
    P2P_TRY(TargetFolders({{"", &manifest->archive->folders.front()}}, parent.get(), target,
                          restore_job)
                .prepare(false));
  P2P_TRY(partial.claim(content, options.keeps_links));
  if (options.edition != 0) P2P_TRY(partial.claim_edition(options.edition));
  P2P_TRY(check_names());
  P2P_TRY(probe_file_system(partial, *manifest,
                            update ? entries_to_stage(*update) : chosen_entries(), restore_job,
                            target));
  if (restores() && (update || !options.placement.access.inherits)) remove_acls(partial.fd().get());
  // After a failed sync, hashing proves nothing about the disk, and a blob has no other evidence.
  if (!options.resumes || (options.proofs && partial.may_be_unsynced())) P2P_TRY(partial.clear());
  if (options.proofs) {
    P2P_ASSIGN(Fd file, open_beneath(partial.fd().get(), PartialFolder::kJournal, O_RDWR | O_CREAT,
                                     0600, partial.path()));
    proof_journal.emplace(std::move(file), partial.path() / PartialFolder::kJournal, content);
  }
  P2P_ASSIGN(bool found, open_data());
  if (found && staged_manifest != manifest) rename_staged(*manifest, *staged_manifest, data);
  P2P_ASSIGN(const std::vector<Digest> carried, take_earlier_files());
  EarlierVersion earlier(partial, *manifest, *staged_manifest);
  earlier.take_files();
  found |= earlier.has_taken_files() || !carried.empty();
  if (found && options.keeps_links)
    P2P_TRY(files->keep_shared(absl::StrCat(is_folder() ? "../" : "", PartialFolder::kOld)));
  else if (found && manifest->archive)
    P2P_TRY(staged_tree().reopen(links));
  P2P_TRY(found ? find_resumed(carried, earlier) : check_space(Bitfield(zeros.size())));
  earlier_version = EarlierVersion::opener(partial);
  if (staged_manifest != manifest && resumes_by_hashes())
    save_staged_paths(data, *manifest, Bitfield(zeros.size(), true) -= update->present());
  return access(options.salvage.c_str(), F_OK) == 0 ? salvage() : Status();
}

void Store::Impl::find_links() {
  // Only the staged files of a folder's update are hidden from open_staged().
  if (!restores() || (options.is_read_by_name && !update)) return;
  const std::vector<std::size_t> first_names = first_chosen_names(*manifest, chosen_entries());
  links = hard_links_of(
      *manifest, [&](std::size_t entry) { return chosen(entry) ? first_names[entry] : entry; });
  twins = twin_chunks(*manifest, links);
}

bool Store::Impl::has_twin_on_disk(ChunkIndex chunk) const {
  const auto twin = twins.find(chunk);
  return twin != twins.end() && checksums[twin->second] != 0 &&
         manifest->chunk_hashes[twin->second] == manifest->chunk_hashes[chunk];
}

// Returns the hashes of the chunks that those files complete, or nothing.
Result<std::vector<Digest>> Store::Impl::take_earlier_files() {
  std::vector<Digest> hashes;
  const bool has_objects = options.ids && options.proofs && is_folder() && zeros.size() > 1;
  if (auto earlier = has_objects ? earlier_download(partial) : std::nullopt)
    P2P_SET(hashes, take_files({content, {}, staged_manifest, options.ids, {*std::move(earlier)}},
                               partial, options.resume_job.stop));
  if (!resumes_by_hashes()) P2P_TRY(partial.remove_entry(PartialFolder::kEarlier));
  // The list only saves downloads.
  if (has_objects)
    (void)save_objects(partial, content, {manifest, options.ids}, staged_manifest != manifest);
  return hashes;
}

Status Store::Impl::salvage() {
  const auto damaged =
      FileSet::open(manifest, options.salvage,
                    options.salvage_dereferences ? FileSet::Mode::kFollow : FileSet::Mode::kRead,
                    options.salvage_parts);
  if (!damaged) return {};
  const Layout layout = manifest->layout();
  Bytes bytes;
  for (ChunkIndex i = resumed.next_clear(0); i < resumed.size(); i = resumed.next_clear(i + 1)) {
    if (options.resume_job.stop.stop_requested()) return interrupted_error("interrupted");
    if (const auto& only = options.salvage_only; only && (i >= only->size() || !only->test(i)))
      continue;
    bytes.resize(layout.length_of(i));
    if (!(*damaged)->read(i, 0, bytes) || chunk_digest(bytes) != manifest->chunk_hashes[i])
      continue;
    P2P_TRY(files->write(i, bytes));
    resumed.set(i);
  }
  return {};
}

Status Store::Impl::check_names() const {
  // For many entries, the probe costs less than the search.
  constexpr std::size_t kManyEntries = 10'000;
  if (manifest->entries.size() >= kManyEntries && !options.tells_names_apart &&
      partial.tells_names_apart().value_or(false))
    return {};
  const auto [first, second] = first_colliding_paths(*manifest);
  if (first.empty() && second.empty()) return {};
  const auto& test = options.tells_names_apart;
  const Result<bool> apart =
      test ? Result<bool>(test(partial.path())) : partial.tells_names_apart();
  if (!apart) {
    // A full disk has no space for the probe, but existing data means that it passed before.
    const bool passed = apart.error().code == ErrorCode::kDiskFull &&
                        faccessat(partial.fd().get(), PartialFolder::kData, F_OK, 0) == 0;
    return passed ? Status() : apart.error();
  }
  if (*apart) return {};
  return malformed_error("the file system of ", target.string(), " cannot hold both '", first,
                         "' and '", second,
                         "'; fetch to a file system that distinguishes these names");
}

// Opens what there is of the data, and tells whether there is any.
Result<bool> Store::Impl::open_data() {
  const int folder = partial.fd().get();
  bool found;
  if (is_folder()) {
    found = mkdirat(folder, PartialFolder::kData, 0777) != 0;
    if (found && errno != EEXIST) return system_error("create", partial.data_path(), errno);
    P2P_ASSIGN(data, open_beneath(folder, PartialFolder::kData, O_RDONLY | O_DIRECTORY, 0,
                                  partial.path()));
  } else {
    const Opened file = try_open_beneath(folder, PartialFolder::kData, O_RDONLY, 0);
    found = file.error_number != ENOENT;
    if (found && !file.fd) return open_error(partial.data_path(), file.error_number);
  }
  P2P_ASSIGN(Fd root, duplicate(staged_root(), shown_staged_root()));
  files = FileSet::open_at(staged_manifest, std::move(root), PartialFolder::kData,
                           partial.data_path(), FileSet::Mode::kWrite);
  files->follow_links(links);
  if (options.drops_written_pages) files->drop_written_pages();
  return found;
}

Status Store::Impl::check_owners() const {
  if (!manifest->archive || restore_job.restore != Restore::kAll || geteuid() == 0) return {};
  for (const auto* all : {&manifest->archive->entries, &manifest->archive->folders})
    for (const Metadata& each : *all)
      if (each.uid != geteuid())
        return usage_error("--same-owner needs root: ", manifest->name, " has files owned by uid ",
                           each.uid);
  return {};
}

// `stored`: the chunks that take space in the partial folder already.
std::uint64_t Store::Impl::missing_bytes(Bitfield stored) const {
  Bitfield lacking = part                          ? part->chunks(*manifest)
                     : options.selected.size() > 0 ? options.selected
                                                   : Bitfield(zeros.size(), true);
  HardLinks further_names = links;
  if (update) {
    // A new name may be that of a file which stays.
    if (restores())
      further_names =
          hard_links_of(*manifest, [&](std::size_t entry) { return update->first_name(entry); });
    std::vector<bool> staged = entries_to_stage(*update);
    for (const auto& [name, first] : further_names) staged[name] = false;
    lacking -= update->present();
    lacking |= Part{staged}.chunks(*manifest);
  }
  if (!options.placement.allocates) stored |= zeros;
  lacking -= stored;
  return bytes_of_chunks(manifest->layout(), lacking) -
         linked_bytes(*manifest, further_names, lacking);
}

Status Store::Impl::check_space(Bitfield stored) const {
  if (!options.checks_space) return {};
  const std::uint64_t missing = missing_bytes(std::move(stored));
  // The rest of an earlier version only saves downloads, so it is the first to go.
  if (const auto disk = disk_space_at(partial.path()); disk && missing > disk->free_bytes)
    P2P_TRY(partial.remove_entry(PartialFolder::kEarlier));
  if (options.make_space) options.make_space(target, missing);
  struct statvfs space {};
  // Where the file system does not say, the writes will tell.
  if (fstatvfs(partial.fd().get(), &space) != 0 || space.f_blocks == 0) return {};
  const std::uint64_t free = std::uint64_t{space.f_bavail} * space.f_frsize;
  if (missing <= free) return {};
  return disk_full_error("no space for ", target.string(), ": ", format_bytes(missing),
                         " more is needed and ", format_bytes(free),
                         " is free; free some space and run the same command again");
}

Status Store::Impl::find_resumed(const std::vector<Digest>& carried,
                                 const EarlierVersion& earlier) {
  const ChunkIndex count = manifest->layout().chunk_count();
  P2P_ASSIGN(const FileSet::OnDisk found, files->look_at_disk());
  P2P_TRY(check_space(found.any));
  if (options.shared) P2P_TRY(adopt(options.shared->hashes, found));
  P2P_TRY(adopt(carried, found));
  if (proof_journal) return resume_blob(found);
  Bitfield trusted(count);
  if (auto journal = decode_journal(partial.read_journal(), content, count))
    trusted = std::move(*journal);
  // What is not in the journal may still have been written before a crash: it is hashed. What is
  // not all there need not be, whatever the journal says: somebody has cut it off since.
  const bool unsynced = partial.may_be_unsynced();
  // Before 0.8, each name had its own staged file, and the journal does not tell the version.
  std::vector<bool> is_linked(manifest->entries.size());
  for (const auto& [name, first] : links) is_linked[name] = is_linked[first] = true;
  const Bitfield linked_chunks = Part{is_linked}.chunks(*manifest);
  Bitfield unsure(count);
  for (ChunkIndex i = found.whole.next_set(0); i < count; i = found.whole.next_set(i + 1)) {
    if (resumed.test(i)) continue;
    if (trusted.test(i) && found.any.test(i))
      (options.trusts_journal && !linked_chunks.test(i) ? resumed : unsure).set(i);
    else if (!unsynced && (trusted.test(i) || found.any.test(i)))
      unsure.set(i);  // after a failed sync it is fetched again
  }
  P2P_ASSIGN(const Bitfield good,
             check_readable_chunks(*manifest, *files, unsure, options.resume_job));
  resumed |= good;
  if (!earlier.has_taken_files()) return {};
  earlier.give_back(Bitfield(found.any) -= resumed);
  return check_space(found.any);
}

Status Store::Impl::adopt(const std::vector<Digest>& hashes, const FileSet::OnDisk& found) {
  for (ChunkIndex i = 0; i < hashes.size(); ++i) {
    if (hashes[i] == Digest() || !found.whole.test(i)) continue;
    if (proof_journal && options.proofs->vouch(i, hashes[i]))
      P2P_TRY(proof_journal->write(i, *options.proofs->find(i)));
    resumed.set(i);
  }
  return {};
}

// Returns `suspicion` unless the chunks are intact. Without a lock, a fetch on another host may
// even have replaced the folder, so the data is opened by its path.
Status Store::Impl::verify_staged(Bitfield chunks, const Error& suspicion) {
  if ((chunks -= zeros).none()) return {};
  const auto staged = FileSet::open(staged_manifest, partial.data_path(), FileSet::Mode::kRead);
  if (!staged) return suspicion;
  (*staged)->follow_links(links);
  const Layout layout = manifest->layout();
  Bytes bytes;
  for (ChunkIndex i = chunks.next_set(0); i < chunks.size(); i = chunks.next_set(i + 1)) {
    bytes.resize(layout.length_of(i));
    const Status read = (*staged)->read(i, 0, bytes);
    if (!read && read.error().code != ErrorCode::kCorrupt && read.error().cause != Cause::kNotFound)
      return read;
    const Digest known = hash_of(i);
    const bool is_intact = known != Digest()
                               ? chunk_digest(bytes) == known
                               : checksums[i] == 0 || checksums[i] == checksum_of(bytes);
    if (!read || !is_intact) return suspicion;
  }
  return {};
}

// Zero for a chunk of a blob, unless the store has its proof.
Digest Store::Impl::hash_of(ChunkIndex chunk) const {
  return options.proofs ? options.proofs->find(chunk).value_or(ProvenChunk()).digest
                        : manifest->chunk_hashes[chunk];
}

// Once somebody has deleted the partial folder, a system error would not tell the user what to do.
Status Store::Impl::unless_removed(Status outcome) const {
  struct stat status {};
  const Fd& folder = data ? data : partial.fd();
  // Some file systems report a link count of 0 for every folder.
  if (outcome || outcome.error().cause != Cause::kNotFound || fstat(folder.get(), &status) != 0 ||
      status.st_nlink > 0)
    return outcome;
  return changed_during_fetch(partial.path());
}

// Files that other programs have left in the data, such as an editor's backups, are not delivered.
Status Store::Impl::remove_strays(const Fd& root, const fs::path& shown) const {
  P2P_ASSIGN(const Surplus strays, find_surplus(*manifest, {}, {}, root, shown));
  FolderCursor cursor(root.get());
  for (std::string_view path : strays.all) {
    path.remove_suffix(path.ends_with('/') ? 1 : 0);
    P2P_TRY(
        remove_tree_at(cursor.open(folder_part(path)), name_part(path), shown / folder_part(path)));
  }
  return {};
}

Status Store::Impl::resume_blob(const FileSet::OnDisk& found) {
  Bitfield recorded = found.whole;
  for (ChunkIndex i = recorded.next_set(0); i < recorded.size(); i = recorded.next_set(i + 1))
    if (resumed.test(i) || !proof_journal->read(i)) recorded.reset(i);
  return hash_readable_chunks(
      manifest->layout(), *files, recorded, options.resume_job,
      [this](ChunkIndex chunk, const Digest& digest) {
        const auto proven = proof_journal->read(chunk);
        if (proven && proven->digest == digest && options.proofs->restore(chunk, *proven))
          resumed.set(chunk);
      });
}

Status Store::Impl::sync_data(const Bitfield* chunks) {
  const Status done =
      update && is_finished ? sync_staged(*update, staged_tree()) : try_sync_data(chunks);
  if (done || partial.note_unsynced()) return done;
  return done.error().reworded(
      done.error().message,
      "; written data may be lost, and the journal could not be updated; remove ",
      partial.path().string(), " before fetching again");
}

Status Store::Impl::try_sync_data(const Bitfield* chunks) const {
  if (is_folder()) {
    if (chunks != nullptr && chunks_in_few_files(*manifest, *chunks) == *chunks)
      return files->sync(*chunks);
    if (is_verified) {
      SyncSet all;
      all.add("");
      for (std::size_t i = 0; i < manifest->entries.size(); ++i)
        if (chosen(i)) all.add_with_parents(staged_manifest->entries[i].path);
      if (!all.needs_file_system()) return all.sync(data.get(), partial.data_path());
    }
    // One call for the file system, however many thousand files have been written.
    P2P_TRY(sync_file_system(partial.fd().get(), partial.path()));
    return syncfs_tells_errors() ? Status() : files->check_written();
  }
  const Opened file = try_open_beneath(partial.fd().get(), PartialFolder::kData, O_RDONLY, 0);
  if (file.error_number == ENOENT) return {};  // nothing has been written yet
  if (!file.fd) return open_error(partial.data_path(), file.error_number);
  return sync_fd(file.fd.get(), partial.data_path());
}

// Most files have been made by their writes as they are to be, and need not be opened again.
Status Store::Impl::finish_file(int root, Looker& looker, const Entry& entry) {
  P2P_ASSIGN(const FileStatus status, looker.look(entry.path));
  if (status && is_finished_file(*status, entry, options.placement)) return {};
  return repair_file(root, entry);
}

Status Store::Impl::repair_file(int root, const Entry& entry) {
  const fs::path shown = is_folder() ? partial.data_path() / entry.path : partial.data_path();
  // Files with content have been made by their writes; the others are made now.
  if (entry.size_bytes == 0 && is_folder())
    P2P_TRY(make_folders_beneath(root, entry.path, false, partial.data_path()));
  const int create = entry.size_bytes == 0 ? O_CREAT : 0;
  const Opened file = try_open_beneath(root, entry.path, O_RDWR | create, 0666);
  const auto bytes = static_cast<std::uint64_t>(file.status.st_size);
  if (file.error_number == ENOENT || (file.fd && bytes < entry.size_bytes))
    return changed_during_fetch(shown);
  if (!file.fd) return open_error(shown, file.error_number);
  if (bytes > entry.size_bytes &&
      ftruncate(file.fd.get(), static_cast<off_t>(entry.size_bytes)) != 0)
    return system_error("truncate", shown, errno);
  if (options.placement.allocates && has_holes(file.status))
    if (const int failure = try_allocate(file.fd.get(), entry.size_bytes); failure != 0)
      return system_error("allocate", shown, failure);
  return finish_mode(file, entry, restore_job, shown);
}

Status Store::Impl::finish_link(int root, const Entry& entry) const {
  const fs::path shown = partial.data_path();
  P2P_TRY(make_folders_beneath(root, entry.path, false, shown));
  const std::string name = name_part(entry.path);
  FolderCursor cursor(root);
  const int folder = cursor.open(folder_part(entry.path));
  if (folder < 0) return open_error(shown / folder_part(entry.path), errno);
  // One that a crashed commit made may be there; anything else is not ours to have.
  P2P_TRY(remove_tree_at(folder, name, (shown / entry.path).parent_path()));
  if (symlinkat(entry.target.c_str(), folder, name.c_str()) != 0)
    return system_error("create the symlink", shown / entry.path, errno);
  return {};
}

std::vector<bool> Store::Impl::chosen_entries() const {
  return part ? part->chosen : std::vector<bool>(manifest->entries.size(), true);
}

StagedTree Store::Impl::staged_tree() {
  return {*staged_manifest, staged_root().get(), shown_staged_root(), restore_job};
}

Status Store::Impl::finish_entries(const std::vector<bool>& staged, const Bitfield& written) {
  const Status stamps = partial.is_exclusive() ? files->check_written_stamps() : unlocked(target);
  // Only once, since the following steps change the files.
  if (!stamps && !is_verified) P2P_TRY(verify_staged(written, stamps.error()));
  is_verified = true;
  // Then the writes have left each plain file as it should be, which saves a stat() of each.
  const bool is_fresh = stamps && partial.is_new() && !is_shared && !options.placement.allocates;
  if (!is_shared && !zeros.none()) {
    Bitfield holes = Part{staged}.chunks(*manifest), others = holes;
    others -= zeros;
    P2P_TRY(files->write_zeros(holes -= others));
  }
  if (!is_folder()) {
    Entry single = manifest->entries.front();
    single.path = PartialFolder::kData;
    return linked || files->is_shared(0) || !staged.front()
               ? Status()
               : repair_file(partial.fd().get(), single);
  }
  const int root = data.get();
  if (!update) P2P_TRY(remove_strays(data, partial.data_path()));
  if (part && !update) P2P_TRY(remove_others(root, partial.data_path()));
  Looker looker(root, partial.data_path());
  for (std::size_t i = 0, file = 0; i < manifest->entries.size(); ++i) {
    const Entry& entry = staged_manifest->entries[i];
    const bool is_own_file = entry.is_file() && !files->is_shared(file++) && !linked;
    if (!staged[i] || links.contains(i)) continue;
    const bool is_final = is_fresh && entry.kind == Entry::Kind::kFile && entry.size_bytes > 0;
    if (is_own_file && !is_final) P2P_TRY(finish_file(root, looker, entry));
    if (entry.kind == Entry::Kind::kEmptyFolder)
      P2P_TRY(make_folders_beneath(root, entry.path, true, partial.data_path()));
  }
  // Links last: nothing is ever written where one could redirect it.
  for (std::size_t i = 0; i < manifest->entries.size(); ++i)
    if (manifest->entries[i].kind == Entry::Kind::kSymlink && staged[i])
      P2P_TRY(finish_link(root, staged_manifest->entries[i]));
  return {};
}

// Completes each file that an update replaces with the chunks that its old version has.
Status Store::Impl::stage_update(const Store& store) {
  // An agent downloads the parts of a kept file that it has found damaged.
  Bitfield written(zeros.size());
  for (ChunkIndex i = 0; options.placement.url_copy && i < checksums.size(); ++i)
    if (checksums[i] != 0) written.set(i);
  P2P_TRY(update->decide(store, written));
  std::vector<bool> staged = entries_to_stage(*update);
  for (std::size_t i = 0; restores() && i < staged.size(); ++i)
    if (update->first_name(i) != i) staged[i] = false;  // it becomes a hard link
  const Bitfield chunks = Part{staged}.chunks(*manifest);
  const Layout layout = manifest->layout();
  Bytes bytes;
  for (ChunkIndex i = chunks.next_set(0); i < chunks.size(); i = chunks.next_set(i + 1)) {
    if (!update->present().test(i) || zeros.test(i)) continue;
    bytes.resize(layout.length_of(i));
    if (!present_files->read(i, 0, bytes) || chunk_digest(bytes) != manifest->chunk_hashes[i])
      return changed_during_update(present_files->path_of(i));
    P2P_TRY(files->write(i, bytes));
  }
  return finish_entries(staged,
                        (Part{chosen_entries()}.chunks(*manifest) -= update->present()) |= chunks);
}

Status Store::Impl::restore_staged() {
  StagedTree staged = staged_tree();
  if (!restores()) return {};
  if (update) return finish_staged(*update, staged);
  const std::vector<bool> entries = chosen_entries();
  const std::vector<std::size_t> first_names = first_chosen_names(*manifest, entries);
  P2P_TRY(staged.restore_all([&](std::size_t i) {
    return entries[i] && first_names[i] == i &&
           manifest->entries[i].kind != Entry::Kind::kEmptyFolder;
  }));
  for (std::size_t i = 0; i < entries.size(); ++i)
    if (entries[i] && first_names[i] != i)
      P2P_TRY(staged.link(i, staged.root(), staged.path_of(first_names[i])));
  P2P_TRY(
      keep_project_groups(staged.root(), *manifest, entries, restore_job.project_groups, target));
  // Moving a folder needs write permission for it.
  return TargetFolders(folders_of(*manifest, entries, restore_job.restore), staged.root(),
                       partial.data_path(), restore_job)
      .finish(true);
}

Status Store::Impl::finish_staging(const Store& store) {
  if (!is_finished) {
    const Part chosen{chosen_entries()};
    P2P_TRY(update ? stage_update(store) : finish_entries(chosen.chosen, chosen.chunks(*manifest)));
    if (part && !update) P2P_TRY(note_ends());
  }
  if (update || restores()) {
    // Files that are read-only or hard-linked cannot be opened for writing.
    P2P_ASSIGN(Fd root, duplicate(staged_root(), partial.path()));
    const std::unique_lock lock(files_mutex);
    files = FileSet::open_at(staged_manifest, std::move(root), PartialFolder::kData,
                             partial.data_path(), FileSet::Mode::kRead);
    files->follow_links(links);
    is_finished = true;
    // A file whose owner may not read it cannot be opened for its sync afterwards.
    if (!is_folder() && !update) P2P_TRY(sync_data());
    P2P_TRY(restore_staged());
    if (!is_folder() && !update) return {};
  }
  return sync_data();
}

Status Store::Impl::open_target_folders(const Fd& root, std::vector<ContentFolder> folders) {
  P2P_ASSIGN(target_root, duplicate(root, target));
  target_folders.emplace(std::move(folders), target_root.get(), target, restore_job);
  return {};
}

bool Store::Impl::has_outdated_part_record() const {
  const auto old = PartRecord::find(target);
  return old && (!part || old->content != content);
}

Status Store::Impl::record_placed(std::vector<FileEvidence> verified,
                                  const std::vector<FileStamp>& now) const {
  wait_until_writes_show(now);
  if (const auto& copy = options.placement.url_copy) return copy->record(*manifest, verified, now);
  if (const auto records = open_target_hashes(
          target, *manifest, options.part.value_or(PartPatterns()), options.placement))
    (void)records->save(record_of_placed(*manifest, std::move(verified), now,
                                         update ? update->no_xattrs_before_ns() : 0));
  return {};
}

Status Store::Impl::place_update() {
  if (options.placement.access.keeps_top && is_folder() && is_moved_or_closed(*update))
    return changed_during_update(target);
  P2P_TRY(update->review_surplus());
  // A staged file that has been moved could be created again, with holes where the journal has
  // data.
  P2P_TRY(partial.remove_journal());
  std::unique_lock lock(files_mutex);
  const std::vector<bool> staged = entries_to_stage(*update);
  P2P_ASSIGN(auto written, files->take_stamps(&staged));
  // libfuse deletes an open file even if the rename that was to replace it fails.
  present_files->keep_no_descriptors();
  files->keep_no_descriptors();  // BeeGFS moves no open file
  P2P_TRY(apply_update(*update, staged_tree(), *target_folders, restore_job, mover));
  mover.restamp(written);
  P2P_ASSIGN(auto stamps, placed_stamps(*update, *present_files));
  P2P_ASSIGN(auto verified, check_kept_files(*update, std::exchange(written, {}), stamps));
  if (has_outdated_part_record()) {
    const bool is_inside = is_mount_point(AT_FDCWD, target);
    const fs::path folder = is_inside ? target : target.parent_path() / ".";
    P2P_TRY(PartRecord::remove(open_folder(folder), target_name, folder));
  }
  // The descriptors of `present_files` may be those of replaced files.
  P2P_ASSIGN(Fd root, duplicate(update->root(), target));
  files = FileSet::open_at(manifest, std::move(root), target_name, target, FileSet::Mode::kRead);
  files->expect(evidence_of_looks(stamps));
  present_files.reset();
  proof_journal.reset();
  placed = true;
  lock.unlock();  // the record may wait for the file clock
  return record_placed(std::move(verified), stamps);
}

// Leaves `parent` closed if there is nothing to do, so that the target may be read-only.
Status Store::Impl::open_update() {
  // `deploy` and `follow` rely on the name of a release's folder.
  std::error_code ignored;
  const fs::path real = fs::canonical(target, ignored);
  if (const auto release = id_of_hex<ContentId>(real.filename().string());
      release && release != content && real.parent_path().filename() == "releases")
    return exists_error(target.string(),
                        " is a release of another content, managed by `p2p deploy` or `p2p "
                        "follow`; use those to install the new version");
  P2P_ASSIGN(update, UpdatePlan::make(manifest, target, options));
  if (!update->root()) return appeared(target);
  present_files = update->take_files();
  if (!update->part().all()) part = update->part();
  resumed |= update->present();
  mount = present_files->mount();
  // The lock of a folder must not depend on the path by which it is reached. But a plain fetch may
  // have left its data in a volume.
  const auto has_partial = [this](const std::string& name) {
    return faccessat(update->root().get(), PartialFolder::name_for(name).c_str(), F_OK, 0) == 0;
  };
  if (is_folder() && !(is_mount_point(update->root().get()) && has_partial(target_name)))
    partial_name = PartialFolder::kUpdateName;
  const bool has_leftovers =
      has_partial(partial_name) || has_partial(PartialFolder::with_user(partial_name)) ||
      (is_folder() && has_trash(update->root().get())) || !update->surplus().placeholders.empty();
  if (update->lines().empty() && !has_outdated_part_record() && !has_leftovers)
    return end_unchanged();
  if (is_folder()) staged_manifest = with_staged_names(*manifest);
  P2P_TRY(open_target_folders(update->root(), update->folders()));
  if (is_folder()) P2P_TRY(target_folders->open_for_change(""));
  P2P_ASSIGN(parent, duplicate(update->root(), target));
  return {};
}

Status Store::Impl::end_unchanged() {
  if (options.placement.url_copy) {
    P2P_ASSIGN(const auto now, present_files->take_stamps(&update->part().chosen));
    P2P_ASSIGN(const auto verified,
               check_kept_files(*update, std::vector<FileStamp>(now.size()), now));
    P2P_TRY(record_placed(verified, now));
  }
  PartialFolder::remove_abandoned_beside(target);
  files = std::move(present_files);
  placed = true;
  return {};
}

// Deletions come last, unless the new files fit only in the space that they free.
Status Store::Impl::free_space_for_update() {
  constexpr std::uint64_t kRecordBytes = std::uint64_t{64} * 1024;  // of the partial folder
  if (update->surplus().all.empty()) return {};
  const std::uint64_t needed = missing_bytes(Bitfield(zeros.size()));
  if (options.make_space) options.make_space(target, needed);
  const auto disk = disk_space_at(target);
  if (!disk || (needed + kRecordBytes <= disk->free_bytes && partial.fd())) return {};
  P2P_ASSIGN(const std::uint64_t freeable, surplus_bytes(*update));
  if (needed > disk->free_bytes + freeable) return {};
  P2P_TRY(update->review_surplus());
  P2P_TRY(delete_surplus(*update, *target_folders));
  update->on_surplus_deleted();
  return sync_file_system(parent.get(), target);  // some file systems free blocks lazily
}

Status Store::Impl::check_target() const {
  if (adds || update) return {};
  if (is_volume) return check_empty(parent, PartialFolder::name_for(target_name), target);
  P2P_ASSIGN(const Standing standing,
             look_at_target(parent.get(), target_name, target, manifest->root, options.overwrite));
  return standing == Standing::kVolume ? Status(appeared(target)) : Status();
}

// One after another: a volume's own folder stays. Who looks at it meanwhile sees a part; after a
// crash all of it is taken back first.
Status Store::Impl::fill_volume() {
  P2P_TRY(check_target());
  P2P_TRY(partial.note_filling(true));
  for (const std::string& name : top_names(*manifest)) {
    if (move_to(data.get(), parent.get(), name) == 0) continue;
    // The volume's own stands for the content's empty one, and else makes way for it.
    if (errno == EEXIST && name == kLostAndFound) {
      if (std::error_code ignored; fs::is_empty(partial.data_path() / name, ignored)) continue;
      unlinkat(parent.get(), name.c_str(), AT_REMOVEDIR);
      if (move_to(data.get(), parent.get(), name) == 0) continue;
    }
    const int why = errno;
    P2P_TRY(take_back());
    return why == EEXIST ? appeared(target / name)
                         : system_error("move into place", target / name, why);
  }
  return {};
}

int Store::Impl::move_to(int from, int to, const std::string& name) {
  return rename_without_replacing(from, name.c_str(), to, name.c_str());
}

Status Store::Impl::take_back() const {
  const Fd from(
      openat(partial.fd().get(), PartialFolder::kData, O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!from) return errno == ENOENT ? Status() : system_error("open", partial.data_path(), errno);
  // What was never moved is still there, and something else may have its name in the volume.
  for (const std::string& name : top_names(*manifest))
    if (move_to(parent.get(), from.get(), name) != 0 && errno != EEXIST && errno != ENOENT)
      return system_error("undo the move of", target / name, errno);
  return partial.note_filling(false);
}

Status Store::Impl::move_into_place() {
  if (adds) return add_to_target();
  if (is_volume) return fill_volume();
  P2P_TRY(check_target());
  if (options.overwrite && has_foreign_update(target) && is_folder()) return overwrite_in_place();
  const int from = partial.fd().get();
  const char* name = target_name.c_str();
  if (renameat2(from, PartialFolder::kData, parent.get(), name, RENAME_NOREPLACE) == 0) return {};
  if (errno == EEXIST) {
    if (!options.overwrite) return appeared(target);
    P2P_TRY(partial.note_replacing());
    if (renameat2(from, PartialFolder::kData, parent.get(), name, RENAME_EXCHANGE) == 0) return {};
  }
  const bool lacks_flags = errno == EINVAL || errno == ENOSYS || errno == EOPNOTSUPP;
  const bool may_need_copy = errno == EXDEV || errno == EBUSY;
  if (lacks_flags || may_need_copy) return move_by_steps();
  return system_error("move into place", target, errno);
}

// As near to the renames above as can be had.
Status Store::Impl::move_by_steps() {
  const int from = partial.fd().get();
  const char* name = target_name.c_str();
  P2P_ASSIGN(const FileStatus there, stat_at(parent.get(), target_name, target.parent_path()));
  if (there && !options.overwrite) return appeared(target);
  if (!there && !is_folder()) {
    // A link replaces nothing, whoever comes between. Not all file systems have it.
    if (linkat(from, PartialFolder::kData, parent.get(), name, 0) == 0)
      return remove_tree_at(from, PartialFolder::kData, partial.path());
    if (errno == EEXIST) return appeared(target);
  }
  // A file takes a file's place in one step; else the old one goes aside first.
  const bool aside = there && (is_folder() || S_ISDIR(there->st_mode));
  if (!aside && !is_folder())
    return mover.move({from, PartialFolder::kData}, {parent.get(), name},
                      FileMover::Existing::kReplace, target);
  if (aside) {
    P2P_TRY(partial.remove_entry(PartialFolder::kOld));
    if (renameat(parent.get(), name, from, PartialFolder::kOld) != 0)
      return errno == EXDEV && is_folder() ? overwrite_in_place()
                                           : system_error("replace", target, errno);
  }
  if (renameat(from, PartialFolder::kData, parent.get(), name) == 0) return {};
  const int why = errno;
  if (aside && renameat(from, PartialFolder::kOld, parent.get(), name) != 0)
    return io_error("cannot move ", target.string(), " into place; the previous target is now at ",
                    (partial.path() / PartialFolder::kOld).string());
  if (why == EEXIST || why == ENOTEMPTY || why == ENOTDIR || why == EISDIR) return appeared(target);
  return system_error("move into place", target, why);
}

// For a folder that cannot be moved away, such as the top of a quota project.
Status Store::Impl::overwrite_in_place() {
  P2P_SET(old_target,
          open_beneath(parent.get(), target_name, O_RDONLY | O_DIRECTORY, 0, target.parent_path()));
  const std::vector<ContentFolder> folders =
      folders_of(*manifest, chosen_entries(), restore_job.restore);
  P2P_TRY(open_target_folders(old_target, folders));
  P2P_TRY(partial.remove_journal());
  P2P_TRY(move_entries(FileMover::Existing::kReplace));

  for (const ContentFolder& folder : folders) P2P_TRY(target_folders->open_for_change(folder.path));
  P2P_TRY(remove_strays(old_target, target));
  return remove_others(old_target.get(), target);
}

// Moves the data, and the reads with it.
Status Store::Impl::place() {
  // All that can fail comes before the move. Descriptors of a folder stay good over it.
  P2P_ASSIGN(auto stamps, files->take_stamps(part ? &part->chosen : nullptr));
  const Fd& place = adds ? old_target : is_folder() && !is_volume ? data : parent;
  if (adds || restores())
    P2P_TRY(
        open_target_folders(place, folders_of(*manifest, chosen_entries(), restore_job.restore)));
  P2P_ASSIGN(Fd root, duplicate(place, target));
  const std::unique_lock lock(files_mutex);
  files->keep_no_descriptors();  // BeeGFS moves no open file
  // Of a target that is replaced the record comes after that: what stands there must never be taken
  // for what was fetched.
  const fs::path beside = record_folder();
  P2P_ASSIGN(const FileStatus old, stat_at(parent.get(), target_name, beside));
  if (!adds)
    P2P_TRY(part && !old ? record.save(parent, target_name, beside)
                         : PartRecord::remove(parent, target_name, beside));
  P2P_TRY(move_into_place());

  if (old_target && !adds) P2P_SET(root, duplicate(old_target, target));
  auto at_target =
      FileSet::open_at(manifest, std::move(root), target_name, target, FileSet::Mode::kRead);
  mover.restamp(stamps);
  at_target->expect(evidence_of_looks(stamps));
  if (!adds && part && old) P2P_TRY(record.save(parent, target_name, beside));
  const Placement& how = options.placement;
  const bool needs_record = how.updates || how.url_copy || how.records_hashes;
  // The rename of a folder changes no file in it.
  const bool is_renamed_folder = is_folder() && !is_volume && !old_target;
  if (needs_record && is_renamed_folder && !how.url_copy)
    P2P_TRY(record_placed(evidence_of_own_writes(stamps), stamps));
  else if (needs_record)
    if (auto now = at_target->take_stamps(part ? &part->chosen : nullptr))
      P2P_TRY(record_placed(evidence_of_own_writes(stamps), *now));
  at_target->release_folder();
  files = std::move(at_target);
  proof_journal.reset();
  placed = true;
  return {};
}

Status Store::Impl::open_parent() {
  find_old_target();
  if (!adds) P2P_TRY(check_new_place(target, manifest->root, options.overwrite));
  is_volume = is_folder() && is_mount_point(AT_FDCWD, target);
  const fs::path folder = record_folder().empty() ? fs::path(".") : record_folder();
  parent = open_folder(folder);
  if (!parent) return system_error("open the folder", folder, errno);
  mount = mount_of_descriptor(parent.get());
  // A part of a volume comes into it file by file, as what is added to it later.
  if (is_volume && options.part && !adds) {
    P2P_ASSIGN(old_target, duplicate(parent, target));
    adds = true;
  }
  return {};
}

bool Store::is_updated(const fs::path& target, const Placement& placement) {
  struct stat status {};
  return placement.updates && lstat(target.c_str(), &status) == 0;
}

Status Store::check_place(const fs::path& target, Manifest::Root root, bool overwrite) {
  if (!overwrite) P2P_TRY(PartRecord::check_readable(target));
  // What is there may be a part of the content: open() knows.
  if (!overwrite && root == Manifest::Root::kFolder && PartRecord::find(target)) return {};
  return check_new_place(target, root, overwrite);
}

Store::Store(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
Store::~Store() = default;

Result<std::unique_ptr<Store>> Store::open(std::shared_ptr<const Manifest> manifest,
                                           const ContentId& content, const fs::path& target,
                                           const StoreOptions& options) {
  auto impl = std::make_unique<Impl>();
  impl->staged_manifest = impl->manifest = std::move(manifest);
  impl->content = content;
  impl->options = options;
  impl->target = target;
  impl->partial_name = impl->target_name = target.filename().string();
  if (impl->target_name.empty() || impl->target_name == "." || impl->target_name == "..")
    return usage_error("'", target.string(), "' is not a valid file or folder name");
  if (!options.overwrite) P2P_TRY(PartRecord::check_readable(target));
  impl->restore_job.restore = options.placement.restore;
  impl->restore_job.policy = options.placement.access;
  impl->restore_job.project_groups = options.placement.project_groups;
  impl->resumed = impl->zeros = zero_chunks(*impl->manifest);
  impl->synced = Bitfield(impl->zeros.size());
  impl->checksums = std::vector<std::atomic<std::size_t>>(impl->zeros.size());
  P2P_TRY(impl->check_owners());
  if (const auto& copy = options.placement.url_copy)
    P2P_TRY(copy->check_not_overtaken(options.overwrite));
  const bool updates = is_updated(target, options.placement);
  // Only an update can skip entries.
  if (!updates && !options.placement.skipped.empty()) return changed_during_update(target);
  P2P_TRY(updates ? impl->open_update() : impl->open_parent());
  if (impl->placed) return std::unique_ptr<Store>(new Store(std::move(impl)));
  fs::path parent = updates ? impl->update->shown_root() : impl->record_folder();
  if (parent.empty()) parent = ".";
  impl->restore_job.file_system = FileSystem::at(parent);
  const auto lock = [&]() -> Status {
    P2P_ASSIGN(impl->partial,
               PartialFolder::open(impl->parent, parent, impl->partial_name, target));
    impl->bypassed_partial = impl->partial.bypassed();
    return {};
  };
  const Status locked = lock();
  if (updates && (locked || locked.error().code == ErrorCode::kDiskFull))
    P2P_TRY(impl->free_space_for_update());
  if (!locked) P2P_TRY(locked.error().code == ErrorCode::kDiskFull ? lock() : locked);
  if (!updates && !impl->partial.is_new() && options.placement.access.inherits) {
    // The staged files must not keep access that the folder has withdrawn since.
    P2P_ASSIGN(const Inheritance then, inheritance_of(impl->partial.fd().get(), parent));
    P2P_ASSIGN(const Inheritance now, inheritance_of(impl->parent.get(), parent));
    if (then != now) {
      P2P_TRY(impl->partial.remove());
      impl->partial = PartialFolder();
      P2P_TRY(lock());
    }
  }
  if (Status ready = impl->prepare(); !ready) {
    // Nothing is left of a fetch that never began; what went wrong is said already.
    if (impl->partial.is_new()) (void)impl->partial.remove();
    return std::move(ready).error();
  }
  return std::unique_ptr<Store>(new Store(std::move(impl)));
}

const Bitfield& Store::resumed() const { return impl_->resumed; }
const Bitfield& Store::zeros() const { return impl_->zeros; }
const UpdatePlan* Store::update() const { return impl_->update.get(); }
OpenOldSources Store::earlier_version() const { return impl_->earlier_version; }
const MountPoint& Store::mount() const { return impl_->mount; }
Status Store::discard() { return impl_->parent ? impl_->partial.remove() : Status(); }

Status Store::forget(const Bitfield& chunks) {
  return impl_->proof_journal && impl_->proof_journal->erase(chunks) ? Status() : discard();
}

bool Store::contradicts_shared() const {
  const auto& shared = impl_->options.shared;
  for (std::size_t i = 0, file = 0; shared && i < shared->index.size(); ++i)
    if (impl_->manifest->entries[i].is_file() && !impl_->files->is_shared(file++) &&
        shared->has_exactly(i))
      return true;
  return false;
}

std::optional<UpdateCounts> Store::updated() const {
  return impl_->update ? std::optional(impl_->update->counts()) : std::nullopt;
}

std::vector<std::string> Store::notes() const {
  std::vector<std::string> notes;
  if (impl_->restore_job.file_system.lacks_modes)
    notes.push_back("the file system of " + impl_->target.string() +
                    " refuses to change modes, so programs are not executable");
  if (impl_->restore_job.file_system.lacks_xattrs)
    notes.push_back("the file system of " + impl_->target.string() +
                    " cannot store the content's extended attributes; skipping them");
  if (impl_->restore_job.lacks_acls)
    notes.push_back("an ACL in " + impl_->target.string() +
                    " has ids that are unknown here, so stricter modes replace it in new files");
  if (!impl_->bypassed_partial.empty())
    notes.push_back("another user's unfinished download stays in " +
                    impl_->bypassed_partial.string() + ", until that user resumes or removes it");
  if (impl_->restore_job.lacks_ownership)
    notes.push_back("other users' files and folders in " + impl_->target.string() +
                    " keep their times and modes");
  return notes;
}

const fs::path& Store::target() const { return impl_->target; }

Status Store::write_chunk(ChunkIndex chunk, ByteView verified_bytes) {
  const std::shared_lock lock(impl_->files_mutex);
  // A duplicate that comes in after the end: the same bytes are in place already.
  if (impl_->placed || impl_->is_finished || impl_->zeros.test(chunk)) return {};
  if (!impl_->has_twin_on_disk(chunk))
    P2P_TRY(impl_->unless_removed(impl_->files->write(chunk, verified_bytes)));
  impl_->checksums[chunk] = impl_->hash_of(chunk) == Digest() ? checksum_of(verified_bytes) : 1;
  if (!impl_->proof_journal) return {};
  const auto proven = impl_->options.proofs->find(chunk);
  return proven ? impl_->proof_journal->write(chunk, *proven) : Status();
}

Status Store::read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const {
  if (impl_->zeros.test(chunk)) {
    std::ranges::fill(out, 0);
    return {};
  }
  const std::shared_lock lock(impl_->files_mutex);
  const bool is_present = impl_->present_files && impl_->update->present().test(chunk);
  return (is_present ? impl_->present_files : impl_->files)->read(chunk, offset, out);
}

Fd Store::open_staged() const {
  if (impl_->staged_manifest != impl_->manifest) return {};
  return Fd(
      openat(impl_->partial.fd().get(), PartialFolder::kData, O_PATH | O_NOFOLLOW | O_CLOEXEC));
}

Bitfield chunks_in_few_files(const Manifest& manifest, const Bitfield& chunks) {
  const Layout layout = manifest.layout();
  Bitfield few = chunks;
  std::uint64_t end = 0;
  std::size_t files = 0;
  ChunkIndex next = chunks.next_set(0);
  for (const Entry& entry : manifest.entries) {
    const auto first = layout.chunk_at(end);
    end += entry.size_bytes;
    if (next < first) next = chunks.next_set(first);
    if (entry.size_bytes == 0 || layout.offset_of(next) >= end || ++files <= kMaxSyncedFiles)
      continue;
    for (; next < few.size(); next = few.next_set(next)) few.reset(next);
    break;
  }
  return few;
}

Status Store::checkpoint(const Bitfield& verified) {
  P2P_CHECK(verified.size() == impl_->manifest->layout().chunk_count());
  if (impl_->placed) return {};
  // The journal speaks only of the partial folder. Earlier versions would look for the zeros there.
  Bitfield staged = verified;
  staged -= impl_->zeros;
  if (impl_->update) staged -= impl_->update->present();
  Bitfield added = staged;
  P2P_TRY(impl_->sync_data(&(added -= impl_->synced)));
  impl_->synced = staged;
  if (impl_->proof_journal) return impl_->proof_journal->sync();
  return impl_->unless_removed(
      impl_->partial.write_journal(encode_journal(impl_->content, staged)));
}

Status Store::evict(const Bitfield& chunks) {
  P2P_CHECK(!impl_->placed && chunks.size() == impl_->resumed.size());
  Bitfield kept = impl_->resumed -= chunks;
  kept -= impl_->zeros;
  impl_->resumed |= impl_->zeros;
  // The journal must forget the chunks before their data goes. If it cannot be rewritten it is
  // removed, which only makes open() hash the data. A blob's data is always hashed.
  if (!impl_->proof_journal && !checkpoint(kept)) P2P_TRY(impl_->partial.remove_journal());
  P2P_ASSIGN(const bool punched, impl_->files->keep_only(kept));
  if (!punched) return evict(Bitfield(kept.size(), true));  // removes files, and needs no holes
  // The sync also makes the freed blocks available on file systems that free them lazily.
  Status journaled = impl_->sync_data();
  if (journaled) journaled = checkpoint(kept);
  return journaled || journaled.error().code == ErrorCode::kDiskFull ? Status() : journaled;
}

Status Store::commit() {
  if (!impl_->parent) return {};  // all is done
  if (!impl_->placed) {
    P2P_TRY(impl_->unless_removed(impl_->finish_staging(*this)));
    P2P_TRY(impl_->unless_removed(impl_->update ? impl_->place_update() : impl_->place()));
  }
  P2P_TRY(sync_fd(impl_->parent.get(), impl_->record_folder()));
  // With --overwrite the old target is in there.
  if (Status removed = impl_->partial.remove(); !removed)
    return removed.error().reworded(impl_->target.string(), " is complete and in place, but ",
                                    removed.error().message);
  if (impl_->update) PartialFolder::remove_abandoned_beside(impl_->target);
  // After the removal, which changes the time of a target that holds the partial folder.
  if (impl_->target_folders) P2P_TRY(impl_->target_folders->finish(false));
  impl_->target_folders.reset();
  impl_->target_root = Fd();
  // It may be served for years, and needs none of these for that.
  impl_->old_target = Fd();
  impl_->partial = PartialFolder();
  impl_->data = Fd();
  impl_->parent = Fd();
  return {};
}

}  // namespace p2p
