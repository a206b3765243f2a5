#include "storage/download/staging.h"

#include <fcntl.h>
#include <sys/statvfs.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>

#include "absl/hash/hash.h"
#include "absl/strings/str_cat.h"
#include "base/check.h"
#include "base/units.h"
#include "content/hash_chunks.h"
#include "crypto/digest.h"
#include "os/disk_space.h"
#include "storage/download/entry_finisher.h"
#include "storage/download/target_probe.h"
#include "storage/files/copy_chunks.h"
#include "storage/files/sync_set.h"
#include "storage/reuse/shared_files.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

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

std::size_t checksum_of(ByteView bytes) { return absl::Hash<std::string_view>()(text_of(bytes)); }

// A plain fetch into a volume, and an update by version 0.2, stage under the real names.
void rename_staged(const Manifest& manifest, const Manifest& staged, const Fd& data) {
  FolderCursor cursor(data.get());
  for (std::size_t i = 0; i < manifest.entries.size(); ++i)
    if (const Entry& entry = manifest.entries[i]; entry.is_file())
      renameat(cursor.open(folder_part(entry.path)), name_part(entry.path).c_str(), data.get(),
               staged.entries[i].path.c_str());
}

}  // namespace

void StoreJob::install_as_release(const fs::path& release) {
  options.placement.is_release = restore_job.ignores_private_top = true;
  if (!options.placement.private_entries) options.placement.private_entries = PrivateEntries::kKeep;
  restore_job.private_owner =
      private_owner_in(release.parent_path().parent_path(), restore_job.restore);
}

HardLinks StoreJob::links_among(const std::vector<bool>& chosen) const {
  if (!restores()) return {};
  const std::vector<std::size_t> firsts = first_chosen_names(*manifest, chosen);
  return hard_links_of(*manifest, [&](std::size_t i) { return chosen[i] ? firsts[i] : i; });
}

std::uint64_t SpaceNeed::bytes(const StoreJob& job, Bitfield stored) const {
  if (!job.options.placement.allocates) stored |= job.zeros;
  const Bitfield lacking = Bitfield(chunks) -= stored;
  return bytes_of_chunks(job.manifest->layout(), lacking) -
         linked_bytes(*job.manifest, further_names, lacking);
}

Staging::Staging(StoreJob& job)
    : job_(job),
      plan_{job.manifest},
      resumed_(job.zeros),
      synced_(job.zeros.size()),
      checksums_(job.zeros.size()) {}

Status Staging::lock(const Fd& parent, const fs::path& shown, const std::string& name) {
  partial_ = PartialFolder();
  P2P_SET(partial_, PartialFolder::open(parent, shown, name, job_.target));
  return {};
}

void Staging::open_placed(const Bitfield& present, std::shared_ptr<FileSet> files) {
  resumed_ |= present;
  on_placed(std::move(files));
}

Status Staging::check_file_system(const std::vector<bool>& created) {
  P2P_TRY(check_names());
  return probe_file_system(partial_, *job_.manifest, created, job_.restore_job, job_.target);
}

Status Staging::open(StagingPlan plan) {
  plan_ = std::move(plan);
  resumed_ |= plan_.present;
  twins_ = twin_chunks(*job_.manifest, plan_.links);
  P2P_TRY(partial_.claim(job_.content, job_.options.keeps_links));
  if (job_.options.edition != 0) P2P_TRY(partial_.claim_edition(job_.options.edition));
  P2P_TRY(check_file_system(plan_.created));
  if (job_.restores() && !plan_.inherits_acls) remove_acls(partial_.fd().get());
  // After a failed sync, hashing proves nothing about the disk, and a blob has no other evidence.
  if (!job_.options.resumes || (job_.options.proofs && partial_.may_be_unsynced()))
    P2P_TRY(partial_.clear());
  if (job_.options.proofs) {
    P2P_ASSIGN(Fd file, open_beneath(partial_.fd().get(), PartialFolder::kJournal, O_RDWR | O_CREAT,
                                     0600, partial_.path()));
    proof_journal_.emplace(std::move(file), partial_.path() / PartialFolder::kJournal,
                           job_.content);
  }
  P2P_ASSIGN(bool found, open_data());
  if (found && has_staged_names()) rename_staged(*job_.manifest, *plan_.paths, data_);
  EarlierVersion earlier(partial_, *job_.manifest, plan_.paths);
  P2P_ASSIGN(const std::vector<Digest> carried, take_over(earlier));
  found |= earlier.has_taken_files() || !carried.empty();
  if (found && job_.options.keeps_links)
    P2P_TRY(files_->keep_shared(absl::StrCat(job_.is_folder() ? "../" : "", PartialFolder::kOld)));
  else if (found && job_.manifest->archive)
    P2P_TRY(tree().reopen(plan_.links));
  P2P_TRY(found ? find_resumed(carried, earlier) : check_space(Bitfield(job_.zeros.size())));
  earlier_version_ = EarlierVersion::opener(partial_);
  if (has_staged_names() && resumes_by_hashes())
    save_staged_paths(data_, *job_.manifest, Bitfield(job_.zeros.size(), true) -= plan_.present);
  return access(job_.options.salvage.c_str(), F_OK) == 0 ? salvage(!found) : Status();
}

// Returns the hashes of a blob's chunks that the taken files complete, or nothing.
Result<std::vector<Digest>> Staging::take_over(EarlierVersion& earlier) {
  std::vector<Digest> hashes;
  if (resumes_by_hashes()) {
    earlier.take_files();
    return hashes;
  }

  const StoreOptions& options = job_.options;
  const bool has_objects =
      options.ids && options.proofs && job_.is_folder() && job_.zeros.size() > 1;
  if (has_objects) hashes = earlier.take_objects(options.ids, options.resume_job.stop);
  if (options.resume_job.stop.stop_requested()) return interrupted_error("interrupted");
  P2P_TRY(partial_.remove_entry(PartialFolder::kEarlier));
  if (has_objects)
    save_objects(partial_, job_.content, {job_.manifest, options.ids}, has_staged_names());
  return hashes;
}

Status Staging::salvage(bool is_empty) {
  const StoreOptions& options = job_.options;
  const std::stop_token& stop = options.resume_job.stop;
  Bitfield wanted(resumed_.size(), !options.salvage_only);
  if (options.salvage_only && options.salvage_only->size() > 0) wanted = *options.salvage_only;

  const auto goes_on = [&](std::uint64_t) { return !stop.stop_requested(); };
  if (is_empty && wanted.all() && copy_from(options.salvage, CopyMode::kClone, goes_on)) {
    resumed_ = wanted;
    return {};
  }

  const auto source =
      FileSet::open(job_.manifest, options.salvage, options.salvage_mode, options.salvage_parts);
  if (!source) return {};
  const auto copy = [&](ChunkIndex chunk, MutableBytes bytes) -> Result<bool> {
    if (!(*source)->read(chunk, 0, bytes) || chunk_digest(bytes) != hash_of(chunk)) return false;
    P2P_TRY(files_->write(chunk, bytes));
    return true;
  };
  P2P_ASSIGN(const Bitfield copied,
             copy_chunks(job_.manifest->layout(), wanted -= resumed_, copy, stop));
  resumed_ |= copied;
  return {};
}

Status Staging::check_names() const {
  // For many entries, the probe costs less than the search.
  constexpr std::size_t kManyEntries = 10'000;
  if (job_.manifest->entries.size() >= kManyEntries && !job_.options.tells_names_apart &&
      partial_.tells_names_apart().value_or(false))
    return {};
  const auto [first, second] = first_colliding_paths(*job_.manifest);
  if (first.empty() && second.empty()) return {};
  const auto& test = job_.options.tells_names_apart;
  const Result<bool> apart =
      test ? Result<bool>(test(partial_.path())) : partial_.tells_names_apart();
  if (!apart) {
    // A full disk has no space for the probe, but existing data means that it passed before.
    const bool passed = apart.error().code == ErrorCode::kDiskFull &&
                        faccessat(partial_.fd().get(), PartialFolder::kData, F_OK, 0) == 0;
    return passed ? Status() : apart.error();
  }
  if (*apart) return {};
  return malformed_error("the file system of ", job_.target.string(), " cannot hold both '", first,
                         "' and '", second,
                         "'; fetch to a file system that distinguishes these names");
}

// Opens what there is of the data, and tells whether there is any.
Result<bool> Staging::open_data() {
  const int folder = partial_.fd().get();
  bool found;
  if (job_.is_folder()) {
    found = mkdirat(folder, PartialFolder::kData, 0777) != 0;
    if (found && errno != EEXIST) return system_error("create", partial_.data_path(), errno);
    P2P_ASSIGN(data_, open_beneath(folder, PartialFolder::kData, O_RDONLY | O_DIRECTORY, 0,
                                   partial_.path()));
  } else {
    const Opened file = try_open_beneath(folder, PartialFolder::kData, O_RDONLY, 0);
    found = file.error_number != ENOENT;
    if (found && !file.fd) return open_error(partial_.data_path(), file.error_number);
  }
  P2P_ASSIGN(Fd own, duplicate(root(), shown_root()));
  files_ = FileSet::open_at(plan_.paths, std::move(own), PartialFolder::kData, partial_.data_path(),
                            FileSet::Mode::kWrite);
  files_->follow_links(plan_.links);
  if (job_.options.drops_written_pages) files_->drop_written_pages();
  return found;
}

Status Staging::check_space(Bitfield stored) const {
  if (!job_.options.checks_space) return {};
  const std::uint64_t missing = plan_.space.bytes(job_, std::move(stored));
  // The rest of an earlier version only saves downloads, so it is the first to go.
  if (const auto disk = disk_space_at(partial_.path()); disk && missing > disk->free_bytes)
    P2P_TRY(partial_.remove_entry(PartialFolder::kEarlier));
  if (job_.options.make_space) job_.options.make_space(job_.target, missing);
  struct statvfs space {};
  // Where the file system does not say, the writes will tell.
  if (fstatvfs(partial_.fd().get(), &space) != 0 || space.f_blocks == 0) return {};
  const std::uint64_t free = std::uint64_t{space.f_bavail} * space.f_frsize;
  if (missing <= free) return {};
  return disk_full_error("no space for ", job_.target.string(), ": ", format_bytes(missing),
                         " more is needed and ", format_bytes(free),
                         " is free; free some space and run the same command again");
}

Status Staging::find_resumed(const std::vector<Digest>& carried, const EarlierVersion& earlier) {
  const ChunkIndex count = job_.manifest->layout().chunk_count();
  P2P_ASSIGN(const FileSet::OnDisk found, files_->look_at_disk());
  P2P_TRY(check_space(found.any));
  if (job_.options.shared) P2P_TRY(adopt(job_.options.shared->hashes, found));
  P2P_TRY(adopt(carried, found));
  if (proof_journal_) return resume_blob(found);
  Bitfield trusted(count);
  if (auto journal = decode_journal(partial_.read_journal(), job_.content, count))
    trusted = std::move(*journal);
  // What is not in the journal may still have been written before a crash: it is hashed. What is
  // not all there need not be, whatever the journal says: somebody has cut it off since.
  const bool unsynced = partial_.may_be_unsynced();
  // Before 0.8, each name had its own staged file, and the journal does not tell the version.
  std::vector<bool> is_linked(job_.manifest->entries.size());
  for (const auto& [name, first] : plan_.links) is_linked[name] = is_linked[first] = true;
  const Bitfield linked_chunks = Part{is_linked}.chunks(*job_.manifest);
  Bitfield unsure(count);
  for (ChunkIndex i = found.whole.next_set(0); i < count; i = found.whole.next_set(i + 1)) {
    if (resumed_.test(i)) continue;
    if (trusted.test(i) && found.any.test(i))
      (job_.options.trusts_journal && !linked_chunks.test(i) ? resumed_ : unsure).set(i);
    else if (!unsynced && (trusted.test(i) || found.any.test(i)))
      unsure.set(i);  // after a failed sync it is fetched again
  }
  P2P_ASSIGN(const Bitfield good,
             check_readable_chunks(*job_.manifest, *files_, unsure, job_.options.resume_job));
  resumed_ |= good;
  if (!earlier.has_taken_files()) return {};
  earlier.give_back(Bitfield(found.any) -= resumed_);
  return check_space(found.any);
}

Status Staging::adopt(const std::vector<Digest>& hashes, const FileSet::OnDisk& found) {
  for (ChunkIndex i = 0; i < hashes.size(); ++i) {
    if (hashes[i] == Digest() || !found.whole.test(i)) continue;
    if (proof_journal_ && job_.options.proofs->vouch(i, hashes[i]))
      P2P_TRY(proof_journal_->write(i, *job_.options.proofs->find(i)));
    resumed_.set(i);
  }
  return {};
}

Status Staging::resume_blob(const FileSet::OnDisk& found) {
  Bitfield recorded = found.whole;
  for (ChunkIndex i = recorded.next_set(0); i < recorded.size(); i = recorded.next_set(i + 1))
    if (resumed_.test(i) || !proof_journal_->read(i)) recorded.reset(i);
  return hash_readable_chunks(
      job_.manifest->layout(), *files_, recorded, job_.options.resume_job,
      [this](ChunkIndex chunk, const Digest& digest) {
        const auto proven = proof_journal_->read(chunk);
        if (proven && proven->digest == digest && job_.options.proofs->restore(chunk, *proven))
          resumed_.set(chunk);
      });
}

bool Staging::has_twin_on_disk(ChunkIndex chunk) const {
  const auto twin = twins_.find(chunk);
  return twin != twins_.end() && checksums_[twin->second] != 0 &&
         job_.manifest->chunk_hashes[twin->second] == job_.manifest->chunk_hashes[chunk];
}

Status Staging::write_chunk(ChunkIndex chunk, ByteView verified_bytes) {
  const std::shared_lock lock(files_mutex_);
  // A duplicate that comes in after the end: the same bytes are in place already.
  if (is_frozen() || job_.zeros.test(chunk)) return {};
  if (!has_twin_on_disk(chunk)) P2P_TRY(unless_removed(files_->write(chunk, verified_bytes)));
  checksums_[chunk] = hash_of(chunk) == Digest() ? checksum_of(verified_bytes) : 1;
  if (!proof_journal_) return {};
  const auto proven = job_.options.proofs->find(chunk);
  return proven ? proof_journal_->write(chunk, *proven) : Status();
}

Status Staging::read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const {
  if (job_.zeros.test(chunk)) {
    std::ranges::fill(out, 0);
    return {};
  }
  const std::shared_lock lock(files_mutex_);
  const bool is_present = plan_.present_files && plan_.present.test(chunk);
  return (is_present ? *plan_.present_files : *files_).read(chunk, offset, out);
}

Fd Staging::open_staged() const {
  if (has_staged_names()) return {};
  return Fd(openat(partial_.fd().get(), PartialFolder::kData, O_PATH | O_NOFOLLOW | O_CLOEXEC));
}

bool Staging::contradicts_shared() const {
  const auto& shared = job_.options.shared;
  for (std::size_t i = 0, file = 0; shared && i < shared->index.size(); ++i)
    if (job_.manifest->entries[i].is_file() && !files_->is_shared(file++) && shared->has_exactly(i))
      return true;
  return false;
}

Status Staging::checkpoint(const Bitfield& verified) {
  P2P_CHECK(verified.size() == job_.manifest->layout().chunk_count());
  if (is_placed()) return {};
  // The journal speaks only of the partial folder. Earlier versions would look for the zeros there.
  Bitfield staged = verified;
  staged -= job_.zeros;
  staged -= plan_.present;
  Bitfield added = staged;
  P2P_TRY(sync(&(added -= synced_)));
  synced_ = staged;
  if (proof_journal_) return proof_journal_->sync();
  return unless_removed(partial_.write_journal(encode_journal(job_.content, staged)));
}

Status Staging::evict(const Bitfield& chunks) {
  P2P_CHECK(!is_placed() && chunks.size() == resumed_.size());
  Bitfield kept = resumed_ -= chunks;
  kept -= job_.zeros;
  resumed_ |= job_.zeros;
  // The journal must forget the chunks before their data goes. If it cannot be rewritten it is
  // removed, which only makes open() hash the data. A blob's data is always hashed.
  if (!proof_journal_ && !checkpoint(kept)) P2P_TRY(partial_.remove_journal());
  P2P_ASSIGN(const bool punched, files_->keep_only(kept));
  if (!punched) return evict(Bitfield(kept.size(), true));  // removes files, and needs no holes
  // The sync also makes the freed blocks available on file systems that free them lazily.
  Status journaled = sync();
  if (journaled) journaled = checkpoint(kept);
  return journaled || journaled.error().code == ErrorCode::kDiskFull ? Status() : journaled;
}

// Returns `suspicion` unless the chunks are intact. Without a lock, a fetch on another host may
// even have replaced the folder, so the data is opened by its path.
Status Staging::verify_staged(Bitfield chunks, const Error& suspicion) {
  if ((chunks -= job_.zeros).none()) return {};
  const auto staged = FileSet::open(plan_.paths, partial_.data_path(), FileSet::Mode::kRead);
  if (!staged) return suspicion;
  (*staged)->follow_links(plan_.links);
  const Layout layout = job_.manifest->layout();
  Bytes bytes;
  for (ChunkIndex i = chunks.next_set(0); i < chunks.size(); i = chunks.next_set(i + 1)) {
    bytes.resize(layout.length_of(i));
    const Status read = (*staged)->read(i, 0, bytes);
    if (!read && read.error().code != ErrorCode::kCorrupt && read.error().cause != Cause::kNotFound)
      return read;
    const Digest known = hash_of(i);
    const bool is_intact = known != Digest()
                               ? chunk_digest(bytes) == known
                               : checksums_[i] == 0 || checksums_[i] == checksum_of(bytes);
    if (!read || !is_intact) return suspicion;
  }
  return {};
}

// Zero for a chunk of a blob, unless the store has its proof.
Digest Staging::hash_of(ChunkIndex chunk) const {
  return job_.options.proofs ? job_.options.proofs->find(chunk).value_or(ProvenChunk()).digest
                             : job_.manifest->chunk_hashes[chunk];
}

Status Staging::unless_removed(Status outcome) const {
  struct stat status {};
  const Fd& folder = data_ ? data_ : partial_.fd();
  // Some file systems report a link count of 0 for every folder.
  if (outcome || outcome.error().cause != Cause::kNotFound || fstat(folder.get(), &status) != 0 ||
      status.st_nlink > 0)
    return outcome;
  return changed_during_fetch(partial_.path());
}

Status Staging::note_sync(const Status& synced) const {
  if (synced || partial_.note_unsynced()) return synced;
  return synced.error().reworded(
      synced.error().message,
      "; written data may be lost, and the journal could not be updated; remove ",
      partial_.path().string(), " before fetching again");
}

Status Staging::try_sync(const Bitfield* chunks) const {
  if (job_.is_folder()) {
    if (chunks != nullptr && chunks_in_few_files(*job_.manifest, *chunks) == *chunks)
      return files_->sync(*chunks);
    if (phase_ != Phase::kWriting) {
      SyncSet all;
      all.add("");
      for (std::size_t i = 0; i < job_.manifest->entries.size(); ++i)
        if (plan_.chosen[i]) all.add_with_parents(plan_.paths->entries[i].path);
      if (!all.needs_file_system()) return all.sync(data_.get(), partial_.data_path());
    }
    // One call for the file system, however many thousand files have been written.
    P2P_TRY(sync_file_system(partial_.fd().get(), partial_.path()));
    return syncfs_tells_errors() ? Status() : files_->check_written();
  }
  const Opened file = try_open_beneath(partial_.fd().get(), PartialFolder::kData, O_RDONLY, 0);
  if (file.error_number == ENOENT) return {};  // nothing has been written yet
  if (!file.fd) return open_error(partial_.data_path(), file.error_number);
  return sync_fd(file.fd.get(), partial_.data_path());
}

Status Staging::finish_entries(const std::vector<bool>& staged, const Bitfield& written,
                               const std::function<Status()>& tidy) {
  const Status stamps =
      partial_.is_exclusive() ? files_->check_written_stamps() : unlocked(job_.target);
  // Only once, since the following steps change the files.
  if (!stamps && phase_ == Phase::kWriting) P2P_TRY(verify_staged(written, stamps.error()));
  phase_ = Phase::kVerified;
  // Then the writes have left each plain file as it should be, which saves a stat() of each.
  const bool is_fresh =
      stamps && partial_.is_new() && !copied_ && !job_.options.placement.allocates;
  if (!copied_ && !job_.zeros.none()) {
    Bitfield holes = Part{staged}.chunks(*job_.manifest), others = holes;
    others -= job_.zeros;
    P2P_TRY(files_->write_zeros(holes -= others));
  }
  EntryFinisher finisher(root().get(), partial_.data_path(), job_);
  const bool is_linked = copied_ == CopyMode::kLink;
  if (!job_.is_folder()) {
    Entry single = job_.manifest->entries.front();
    single.path = PartialFolder::kData;
    return is_linked || files_->is_shared(0) || !staged.front() ? Status()
                                                                : finisher.repair_file(single);
  }

  if (tidy) P2P_TRY(tidy());
  for (std::size_t i = 0, file = 0; i < job_.manifest->entries.size(); ++i) {
    const Entry& entry = plan_.paths->entries[i];
    const bool is_own_file = entry.is_file() && !files_->is_shared(file++) && !is_linked;
    if (!staged[i] || plan_.links.contains(i)) continue;
    const bool is_plain = entry.kind == Entry::Kind::kFile && !entry.is_private();
    const bool is_final = is_fresh && is_plain && entry.size_bytes > 0;
    if (is_own_file && !is_final) P2P_TRY(finisher.finish_file(entry));
    if (entry.kind == Entry::Kind::kEmptyFolder)
      P2P_TRY(make_folders_beneath(data_.get(), entry.path, true, partial_.data_path()));
  }
  // Links last: nothing is ever written where one could redirect it.
  for (std::size_t i = 0; i < job_.manifest->entries.size(); ++i)
    if (job_.manifest->entries[i].kind == Entry::Kind::kSymlink && staged[i])
      P2P_TRY(finisher.finish_link(plan_.paths->entries[i]));
  return {};
}

Result<std::unique_ptr<FileSet>> Staging::open_reader() const {
  P2P_ASSIGN(Fd own, duplicate(root(), partial_.path()));
  auto reader = FileSet::open_at(plan_.paths, std::move(own), PartialFolder::kData,
                                 partial_.data_path(), FileSet::Mode::kRead);
  reader->follow_links(plan_.links);
  return reader;
}

Result<Staging::FilesLock> Staging::freeze() {
  P2P_ASSIGN(auto reader, open_reader());
  FilesLock lock = lock_files();
  files_ = std::move(reader);
  phase_ = Phase::kFrozen;
  return lock;
}

void Staging::on_placed(std::shared_ptr<FileSet> at_target) {
  files_ = std::move(at_target);
  plan_.present_files.reset();
  proof_journal_.reset();
  phase_ = Phase::kPlaced;
}

void Staging::close() {
  partial_ = PartialFolder();
  data_ = Fd();
}

}  // namespace p2p
