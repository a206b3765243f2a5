#include "storage/files/file_set.h"

#include <fcntl.h>
#include <sched.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <climits>
#include <list>
#include <mutex>
#include <numeric>
#include <optional>
#include <set>
#include <shared_mutex>

#include "base/check.h"
#include "base/transformed.h"
#include "content/zeros.h"
#include "crypto/digest.h"
#include "os/mounts.h"
#include "os/on_threads.h"
#include "storage/files/folders.h"
#include "storage/files/holes.h"
#include "storage/files/open_files.h"
#include "storage/files/sync_set.h"

namespace p2p {
namespace {

std::int64_t nanoseconds(const timespec& time) {
  return std::int64_t{time.tv_sec} * 1'000'000'000 + time.tv_nsec;
}

// On NFS, stat() would first flush the file's dirty pages. Empty if the file system does not say.
FileStamp cached_stamp(const Fd& file) {
  constexpr unsigned kWanted = STATX_SIZE | STATX_MTIME | STATX_CTIME | STATX_INO;
  struct statx status {};
  if (statx(file.get(), "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, kWanted, &status) != 0 ||
      (status.stx_mask & kWanted) != kWanted)
    return {};
  return {status.stx_size, nanoseconds({status.stx_mtime.tv_sec, status.stx_mtime.tv_nsec}),
          status.stx_ino, nanoseconds({status.stx_ctime.tv_sec, status.stx_ctime.tv_nsec})};
}

// Among the open files of a set: its folder. Files are numbers from 0.
constexpr OpenFiles::Key kFolder = SIZE_MAX;

// Chunks that were hashed and are being read, each by somebody else. Who reads one may leave before
// its end: so all sets share these few places, and the one that was read longest ago is given up.
class HashedChunks {
 public:
  static HashedChunks& all() {
    static auto* const only = new HashedChunks;  // threads may still read when a process ends
    return *only;
  }

  // Null: it is not here, or not any more.
  std::shared_ptr<const Bytes> find(const void* set, ChunkIndex chunk) {
    const std::lock_guard lock(mutex_);
    const auto found = std::ranges::find_if(
        latest_first_, [&](const Kept& one) { return one.set == set && one.chunk == chunk; });
    if (found == latest_first_.end()) return nullptr;
    latest_first_.splice(latest_first_.begin(), latest_first_, found);
    return found->bytes;
  }
  void keep(const void* set, ChunkIndex chunk, std::shared_ptr<const Bytes> bytes) {
    const std::lock_guard lock(mutex_);
    latest_first_.push_front({set, chunk, std::move(bytes)});
    if (latest_first_.size() > kPlaces) latest_first_.pop_back();
  }
  void forget(const void* set, std::optional<ChunkIndex> chunk = {}) {
    const std::lock_guard lock(mutex_);
    latest_first_.remove_if(
        [&](const Kept& one) { return one.set == set && one.chunk == chunk.value_or(one.chunk); });
  }

 private:
  static constexpr std::size_t kPlaces = 8;
  struct Kept {
    const void* set;
    ChunkIndex chunk;
    std::shared_ptr<const Bytes> bytes;
  };
  std::mutex mutex_;
  std::list<Kept> latest_first_;  // guarded by mutex_
};

using SteadyTime = std::chrono::steady_clock::time_point;

// The disk starts on a file's data after this much, and does not wait for the next sync.
constexpr std::uint64_t kWritebackBytes = std::uint64_t{16} * 1024 * 1024;
// A write of this size starts its own writeback. That is cheaper than a search of its whole file
// for dirty pages, and keeps the disk busy.
constexpr std::size_t kLargeWriteBytes = std::size_t{1024} * 1024;
// After so many further large writes, the pages of one are most likely clean.
constexpr std::size_t kWritesBeforeDrop = 128;
// Reads and chunks with fewer files go through the cache of descriptors, and are not prefetched.
constexpr std::size_t kManyFiles = 3;
// About as long as a write to the page cache takes. Waking a sleeping writer leaves a core idle.
constexpr int kWriteLockTries = 100;

// A run of bytes within one file.
struct Span {
  std::size_t file;  // index into Impl::files
  std::uint64_t offset;
  std::size_t bytes;
};

}  // namespace

Error changed_during_fetch(const std::filesystem::path& file) {
  return corrupt_error(file.string() +
                       " was changed or removed during the fetch; run the same command again");
}

struct FileSet::Impl {
  struct File {
    std::uint64_t start;  // within the content
    std::uint64_t size;
    std::size_t entry;  // index into the manifest's entries
  };

  // A file whose stamp is not the expected one.
  struct Doubt {
    FileStamp stamp;  // what it looks like now
    SteadyTime since;
    std::set<ChunkIndex> proven;  // their hashes match; of a file that has settled
    bool whole = false;           // all are
  };
  struct Seen {
    std::size_t file;
    FileStamp stamp;
    bool same;  // when all of the chunk had been read
  };

  ~Impl() { HashedChunks::all().forget(this); }

  std::shared_ptr<const Manifest> manifest;
  Layout layout;
  std::filesystem::path root;  // for errors
  Mode mode = Mode::kRead;
  std::string name;  // of the single file within the folder
  Parts parts;
  std::vector<File> files;  // in the order of the content
  // For Mode::kWrite: each file as this set has found or last written it; guarded by its mutex in
  // `writing`.
  std::vector<std::optional<FileStamp>> written_stamps;
  mutable std::atomic<bool> may_keep_atimes = true, can_probe_cache = true;
  std::vector<FileEvidence> expected;
  OnChange on_change = OnChange::kHash;
  std::chrono::nanoseconds settle_time = kSettleTime;
  Substitutes substitutes;
  HeldFiles held;
  std::vector<std::size_t> data_files;  // by file; empty unless follow_links() has got any
  std::function<Error(ChunkIndex, const Error&)> map_read_error;

  // The root folder, or the one that holds the single file. One that is read may be closed
  // meanwhile, and is opened again by its name.
  std::shared_ptr<const Fd> held_folder;
  std::filesystem::path folder_path;
  mutable OpenFiles open;

  mutable std::mutex doubts_mutex;
  mutable std::map<std::size_t, Doubt> doubts;  // by file; guarded by doubts_mutex
  mutable std::mutex checking_mutex;            // one chunk at a time

  // By file. The kernel serialises buffered writes to a file too, but spins without a limit.
  std::array<std::mutex, 16> writing;
  std::atomic<std::uint64_t> written_bytes = 0;
  bool drops_written_pages = false;
  std::mutex large_writes_mutex;
  std::list<Span> large_writes;  // the oldest first; guarded by large_writes_mutex

  std::vector<std::atomic<bool>> shared;  // by file; empty unless keep_shared() has found one
  std::string spare;
  std::mutex copying_mutex;                 // one copy at a time
  mutable std::shared_mutex replace_mutex;  // no descriptor is opened while a file is replaced

  bool is_shared(std::size_t file) const { return !shared.empty() && shared[file]; }
  Status unshare(std::size_t file, bool keeps_bytes);
  Result<bool> needs_write(const Span& span, const std::uint8_t* bytes);
  Status write(const Span& span, const std::uint8_t* bytes);
  void start_writeback(const Fd& file, const Span& span);
  bool is_expected(std::size_t file, const std::optional<FileStamp>& now) const {
    return now && expected[file].holds(*now, FileEvidence::Purpose::kServe);
  }
  std::size_t data_file(std::size_t file) const {
    return data_files.empty() ? file : data_files[file];
  }
  bool is_single() const { return manifest->root == Manifest::Root::kFile; }
  std::string path_of(std::size_t file) const {
    if (is_single()) return name;
    const std::string& path = manifest->entries[files[file].entry].path;
    if (parts.empty()) return path;
    const std::string_view first = std::string_view(path).substr(0, path.find('/'));
    const auto part = parts.find(first);
    return part == parts.end() ? path : part->second + path.substr(first.size());
  }
  std::filesystem::path shown_path(std::size_t file) const {
    return is_single() ? root : root / path_of(file);
  }

  Result<std::shared_ptr<const Fd>> folder() const;
  Result<std::shared_ptr<const Fd>> descriptor(std::size_t file, bool create) const;
  Opened try_open(int folder, std::size_t file, bool create) const;
  std::optional<FileStamp> stamp_of_open(std::size_t file, const Fd& fd) const;
  Looker looker(const Fd& folder) const {
    return {folder.get(), is_single() ? root.parent_path() : root};
  }
  Result<struct stat> stat_file(int folder, Looker& looker, std::size_t file) const;
  std::vector<Span> spans(std::uint64_t offset, std::size_t bytes) const;
  Result<std::pair<std::shared_ptr<const Fd>, FileStamp>> look(std::size_t file) const;
  Error changed(std::size_t file, const char* how) const;
  Error waits(std::size_t file, const char* how) const;
  Status read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const;
  Status read_substitute(const Span& span, std::uint8_t* to) const;
  void prefetch(ChunkIndex chunk) const;
  bool try_read_whole(Looker& looker, const Span& span, std::uint8_t* to) const;
  Status read_plain(const Span& span, std::uint8_t* to) const;
  Result<bool> read_expected(ChunkIndex chunk, const Span& span, std::uint8_t* to) const;
  bool is_proven(std::size_t file, ChunkIndex chunk, const FileStamp& stamp) const;
  Status read_checked(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const;
  Result<bool> check(ChunkIndex chunk, MutableBytes bytes) const;
  Result<bool> judge(ChunkIndex chunk, bool good, const std::vector<Seen>& seen) const;
  std::size_t chunks_of(std::size_t file) const;
  Status look_at_file(int folder, std::size_t file, OnDisk& found);
  Result<bool> trim_file(int folder, std::size_t index, const Bitfield& kept) const;
};

Error FileSet::Impl::changed(std::size_t file, const char* how) const {
  return corrupt_error("source changed: ", shown_path(file).string(), how, "; seed it again");
}

// It may be as it was again, some time.
Error FileSet::Impl::waits(std::size_t file, const char* how) const {
  return io_error(shown_path(file).string(), how);
}

Result<std::shared_ptr<const Fd>> FileSet::Impl::folder() const {
  if (held_folder) return held_folder;
  if (auto found = open.find(kFolder)) return found;
  Fd fd(::open(folder_path.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  if (!fd && (errno == EMFILE || errno == ENFILE)) {
    OpenFiles::close_all();
    fd = Fd(::open(folder_path.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  }
  if (!fd) return system_error("open the folder", folder_path, errno);
  return open.keep(kFolder, std::make_shared<const Fd>(std::move(fd)));
}

Opened FileSet::Impl::try_open(int folder, std::size_t file, bool create) const {
  const int flags = mode == Mode::kRead || is_shared(file) ? O_RDONLY
                    : create                               ? O_RDWR | O_CREAT
                                                           : O_RDWR;
  const auto attempt = [&] {
    return mode == Mode::kFollow ? try_open_following(folder, path_of(file))
                                 : try_open_beneath(folder, path_of(file), flags, 0666);
  };
  Opened opened = attempt();
  if (opened.error_number != EMFILE && opened.error_number != ENFILE) return opened;
  OpenFiles::close_all();  // we can do with fewer
  return attempt();
}

// Nothing: it has lost its name and is not held, or cannot be looked at.
std::optional<FileStamp> FileSet::Impl::stamp_of_open(std::size_t file, const Fd& fd) const {
  struct stat status {};
  if (fstat(fd.get(), &status) != 0) return std::nullopt;
  if (status.st_nlink == 0 && !held.contains(file)) return std::nullopt;
  return stamp_of(status);
}

// For a file that must exist.
Result<struct stat> FileSet::Impl::stat_file(int folder, Looker& looker, std::size_t file) const {
  if (struct stat own{}; held.contains(file) && fstat(held.at(file)->get(), &own) == 0) return own;
  P2P_ASSIGN(const FileStatus status,
             mode == Mode::kFollow
                 ? stat_at(folder, path_of(file), is_single() ? root.parent_path() : root, 0)
                 : looker.look(path_of(file)));
  if (!status) return system_error("stat", shown_path(file), ENOENT);
  return *status;
}

Result<std::shared_ptr<const Fd>> FileSet::Impl::descriptor(std::size_t file, bool create) const {
  if (held.contains(file)) return held.at(file);
  std::shared_lock lock(replace_mutex, std::defer_lock);
  if (!shared.empty()) lock.lock();
  if (auto found = open.find(file)) return found;
  // Meanwhile others open theirs, or the same.
  P2P_ASSIGN(const auto above, folder());
  Opened opened = try_open(above->get(), file, create);
  if (opened.error_number == ENOENT && create && path_of(file).find('/') != std::string::npos) {
    P2P_TRY(make_folders_beneath(above->get(), path_of(file), false, root));
    opened = try_open(above->get(), file, create);
  }
  if (opened.fd) return open.keep(file, std::make_shared<const Fd>(std::move(opened.fd)));
  // The folder may be another by now.
  if (!held_folder) open.close(kFolder);
  if (!expected.empty() && is_missing_or_other(opened.error_number))
    return on_change == OnChange::kFail
               ? changed(file, " was removed or is no longer a regular file")
               : waits(file,
                       " was removed or is no longer a regular file; seeding resumes when it is "
                       "back");
  return open_error(shown_path(file), opened.error_number);
}

std::vector<Span> FileSet::Impl::spans(std::uint64_t offset, std::size_t bytes) const {
  std::vector<Span> found;
  // The last file that starts at or before the offset; empty files start where the next one does
  // and are skipped.
  const auto at = std::ranges::upper_bound(files, offset, {}, &File::start);
  for (auto index = static_cast<std::size_t>(at - files.begin()) - 1; bytes > 0; ++index) {
    const File& file = files[index];
    if (offset >= file.start + file.size) continue;
    const std::uint64_t within = offset - file.start;
    const auto length =
        static_cast<std::size_t>(std::min<std::uint64_t>(bytes, file.size - within));
    found.push_back({data_file(index), within, length});
    offset += length;
    bytes -= length;
  }
  return found;
}

// The file that has the name now: what we hold open may have been replaced or removed, or be of a
// server that has forgotten it.
Result<std::pair<std::shared_ptr<const Fd>, FileStamp>> FileSet::Impl::look(
    std::size_t file) const {
  for (int attempt = 0; attempt < 2; ++attempt) {
    P2P_ASSIGN(auto fd, descriptor(file, false));
    if (const auto stamp = stamp_of_open(file, *fd)) return std::pair(std::move(fd), *stamp);
    open.close(file);
  }
  return waits(file, " is being replaced, or is not accessible");
}

Status FileSet::Impl::read_substitute(const Span& span, std::uint8_t* to) const {
  const auto& [file, offset] = substitutes.at(span.file);
  if (file)
    return read_all(file->get(), to, span.bytes, static_cast<off_t>(offset + span.offset),
                    shown_path(span.file));
  std::fill_n(to, span.bytes, 0);
  return {};
}

Status FileSet::Impl::read_plain(const Span& span, std::uint8_t* to) const {
  P2P_ASSIGN(const auto fd, descriptor(span.file, false));
  const int failure = try_read_all(fd->get(), to, span.bytes, static_cast<off_t>(span.offset));
  if (failure == 0) return {};
  open.close(span.file);  // another descriptor may do
  return read_error(failure, shown_path(span.file));
}

// False: what was read may not be given away without a look at its hash. The stamp is looked at
// after the read, so that it speaks of what was read.
Result<bool> FileSet::Impl::read_expected(ChunkIndex chunk, const Span& span,
                                          std::uint8_t* to) const {
  P2P_ASSIGN(const auto fd, descriptor(span.file, false));
  const int failure = try_read_all(fd->get(), to, span.bytes, static_cast<off_t>(span.offset));
  const auto stamp = stamp_of_open(span.file, *fd);
  const bool is_same = is_expected(span.file, stamp);
  if (failure == 0 && is_same) return true;
  if (on_change == OnChange::kHash)
    return failure == 0 && stamp && is_proven(span.file, chunk, *stamp);
  if (!is_same) return changed(span.file, " was modified, replaced or removed");
  return read_error(failure, shown_path(span.file));
}

bool FileSet::Impl::is_proven(std::size_t file, ChunkIndex chunk, const FileStamp& stamp) const {
  const std::lock_guard lock(doubts_mutex);
  const auto found = doubts.find(file);
  return found != doubts.end() && found->second.stamp.is_same_version(stamp) &&
         (found->second.whole || found->second.proven.contains(chunk));
}

std::size_t FileSet::Impl::chunks_of(std::size_t file) const {
  const File& of = files[file];
  const auto [first, end] = layout.chunks_touching(of.start, of.start + of.size);
  return end - first;
}

// What was hashed is what is given away: the file may be written to between two reads. Only of one
// that has settled the rest of the chunk is read as it lies there, and nothing is kept for that.
Status FileSet::Impl::read_checked(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const {
  const std::lock_guard lock(checking_mutex);
  HashedChunks& hashed = HashedChunks::all();
  std::shared_ptr<const Bytes> bytes = hashed.find(this, chunk);
  if (!bytes) {
    const auto fresh = std::make_shared<Bytes>(layout.length_of(chunk));
    P2P_ASSIGN(const bool proven, check(chunk, *fresh));
    if (!proven) hashed.keep(this, chunk, fresh);
    bytes = fresh;
  }
  std::copy_n(bytes->begin() + offset, out.size(), out.begin());
  // Who reads a chunk does so in order.
  if (offset + out.size() == bytes->size()) hashed.forget(this, chunk);
  return {};
}

// Fills in the whole chunk. True: read_expected() takes it from now on.
Result<bool> FileSet::Impl::check(ChunkIndex chunk, MutableBytes bytes) const {
  std::vector<Seen> seen;
  std::uint8_t* to = bytes.data();
  bool whole = true;
  for (const Span& span : spans(layout.offset_of(chunk), bytes.size())) {
    if (substitutes.contains(span.file)) {
      P2P_TRY(read_substitute(span, std::exchange(to, to + span.bytes)));
      continue;
    }
    P2P_ASSIGN(const auto file, look(span.file));
    const auto& [fd, stamp] = file;
    const int failure = try_read_all(fd->get(), to, span.bytes, static_cast<off_t>(span.offset));
    whole = whole && failure != kTooShort;
    if (failure != 0 && failure != kTooShort) {
      open.close(span.file);
      return read_error(failure, shown_path(span.file));
    }
    seen.push_back({span.file, stamp, true});
    to += span.bytes;
  }
  for (Seen& was : seen) {
    if (is_expected(was.file, was.stamp)) continue;
    const auto now = look(was.file);
    was.same = now && now->second.is_same_version(was.stamp);
  }
  return judge(chunk, whole && chunk_digest(bytes) == manifest->chunk_hashes[chunk], seen);
}

// Of a chunk that is right, notes which files are so, and tells whether all are; of another, says
// whether that may change.
Result<bool> FileSet::Impl::judge(ChunkIndex chunk, bool good,
                                  const std::vector<Seen>& seen) const {
  const SteadyTime now = std::chrono::steady_clock::now();
  const std::lock_guard lock(doubts_mutex);
  bool all_settled = true;
  std::size_t doubtful = seen.front().file;
  for (const Seen& was : seen) {
    if (is_expected(was.file, was.stamp)) continue;
    doubtful = was.file;
    Doubt& doubt = doubts[was.file];
    if (!doubt.stamp.is_same_version(was.stamp) || doubt.since == SteadyTime())
      doubt = {was.stamp, now, {}};
    // Before, it could be written to again without a trace.
    const bool settled = was.same && now - doubt.since >= settle_time;
    all_settled = all_settled && settled;
    if (!good || !settled || doubt.whole) continue;
    doubt.proven.insert(chunk);
    // The chunks of another name would count twice.
    if (doubt.proven.size() < chunks_of(was.file) || !data_files.empty()) continue;
    doubt.whole = true;
    doubt.proven.clear();
  }
  if (good) return all_settled;
  return all_settled
             ? changed(doubtful, " was modified")
             : waits(doubtful, " is being written to; seeding resumes if its data is unchanged");
}

FileSet::FileSet(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
FileSet::~FileSet() = default;

Result<std::unique_ptr<FileSet>> FileSet::open(std::shared_ptr<const Manifest> manifest,
                                               const std::filesystem::path& root, Mode mode,
                                               Parts parts) {
  const bool single = manifest->root == Manifest::Root::kFile;
  std::error_code failure;
  // A source may be reached through symlinks; what we write into is ours and none.
  std::filesystem::path real = mode != Mode::kWrite ? std::filesystem::canonical(root, failure)
                                                    : std::filesystem::absolute(root, failure);
  if (failure) return system_error("find", root, failure.value());
  const std::filesystem::path folder = single ? real.parent_path() : real;
  Fd fd(::open(folder.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  if (!fd) return system_error("open the folder", folder, errno);
  auto files = open_at(std::move(manifest), std::move(fd), real.filename().string(), root, mode);
  files->impl_->parts = std::move(parts);
  // What is written to must not be changed for another under us.
  if (mode != Mode::kWrite) files->release_folder();
  return files;
}

std::unique_ptr<FileSet> FileSet::open_at(std::shared_ptr<const Manifest> manifest, Fd folder,
                                          std::string name, std::filesystem::path shown,
                                          Mode mode) {
  auto impl = std::make_unique<Impl>();
  impl->root = std::move(shown);
  impl->mode = mode;
  impl->layout = manifest->layout();
  impl->name = std::move(name);
  impl->open.mount = mount_of_descriptor(folder.get());
  impl->held_folder = std::make_shared<const Fd>(std::move(folder));
  impl->files.reserve(manifest->entries.size());
  std::uint64_t start = 0;
  for (std::size_t i = 0; i < manifest->entries.size(); ++i) {
    const Entry& entry = manifest->entries[i];
    if (!entry.is_file()) continue;
    impl->files.push_back({start, entry.size_bytes, i});
    start += entry.size_bytes;
  }
  if (mode == Mode::kWrite) impl->written_stamps.resize(impl->files.size());
  impl->manifest = std::move(manifest);
  return std::unique_ptr<FileSet>(new FileSet(std::move(impl)));
}

void FileSet::release_folder() {
  if (!impl_->held_folder) return;
  impl_->folder_path = path_of_descriptor(impl_->held_folder->get()).value_or("");
  if (impl_->folder_path.empty()) return;
  impl_->open.keep(kFolder, std::exchange(impl_->held_folder, nullptr));
}

void FileSet::keep_no_descriptors() { impl_->open.keep_none(); }

const MountPoint& FileSet::mount() const { return impl_->open.mount; }

// The kernel reads ahead only within a file, so small cold files would be read one at a time.
void FileSet::Impl::prefetch(ChunkIndex chunk) const {
  if (files.size() < kManyFiles || !can_probe_cache) return;
  const std::vector<Span> all = spans(layout.offset_of(chunk), layout.length_of(chunk));
  if (all.size() < kManyFiles) return;
  const auto above = folder();
  if (!above) return;
  Looker opener((*above)->get(), {});

  // The first and the last file may have been read with another chunk.
  const Fd probe = opener.open(path_of(all[all.size() / 2].file));
  char byte = 0;
  const iovec first{&byte, 1};
  if (!probe || preadv2(probe.get(), &first, 1, 0, RWF_NOWAIT) >= 0) return;
  if (errno != EAGAIN) {
    can_probe_cache = false;
    return;
  }

  for (const Span& span : all)
    if (const Fd file = opener.open(path_of(span.file)))
      posix_fadvise(file.get(), static_cast<off_t>(span.offset), static_cast<off_t>(span.bytes),
                    POSIX_FADV_WILLNEED);
}

// A small file costs little but its system calls, so this makes as few as it can. False if anything
// is unusual; the other reads then find out what.
bool FileSet::Impl::try_read_whole(Looker& looker, const Span& span, std::uint8_t* to) const {
  if (span.bytes < files[span.file].size || held.contains(span.file)) return false;
  const bool is_served = !expected.empty() && on_change == OnChange::kHash;

  // A mere comparison should not write each inode. Only a file's owner can prevent that.
  const Fd file = looker.open(path_of(span.file), !is_served && may_keep_atimes ? O_NOATIME : 0);
  if (!file && errno == EPERM) may_keep_atimes = false;
  if (!file || try_read_all(file.get(), to, span.bytes, 0) != 0) return false;
  return !is_served || is_expected(span.file, stamp_of_open(span.file, file));
}

Status FileSet::Impl::read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const {
  if (offset == 0) prefetch(chunk);
  const std::vector<Span> all = spans(layout.offset_of(chunk) + offset, out.size());
  const auto above = all.size() >= kManyFiles ? folder().value_or(nullptr) : nullptr;
  Looker opener(above ? above->get() : -1, {});

  std::uint8_t* to = out.data();
  for (const Span& span : all) {
    if (substitutes.contains(span.file)) {
      P2P_TRY(read_substitute(span, to));
    } else if (above && try_read_whole(opener, span, to)) {
      // Done.
    } else if (expected.empty()) {
      P2P_TRY(read_plain(span, to));
    } else {
      P2P_ASSIGN(const bool good, read_expected(chunk, span, to));
      if (!good) return read_checked(chunk, offset, out);
    }
    to += span.bytes;
  }
  return {};
}

Status FileSet::read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const {
  P2P_CHECK(offset + out.size() <= impl_->layout.length_of(chunk));
  Status outcome = impl_->read(chunk, offset, out);
  if (outcome || !impl_->map_read_error) return outcome;
  return impl_->map_read_error(chunk, outcome.error());
}

void FileSet::substitute(Substitutes substitutes) { impl_->substitutes = std::move(substitutes); }

void FileSet::hold(HeldFiles files) { impl_->held = std::move(files); }

void FileSet::follow_links(const HardLinks& links) {
  const std::vector<Impl::File>& files = impl_->files;
  const auto file_of = [&](std::size_t entry) {
    return static_cast<std::size_t>(std::ranges::lower_bound(files, entry, {}, &Impl::File::entry) -
                                    files.begin());
  };
  impl_->data_files.resize(links.empty() ? 0 : files.size());
  std::iota(impl_->data_files.begin(), impl_->data_files.end(), std::size_t{0});
  for (const auto& [name, first] : links) impl_->data_files[file_of(name)] = file_of(first);
}

void FileSet::map_read_errors(std::function<Error(ChunkIndex, const Error&)> map) {
  impl_->map_read_error = std::move(map);
}

// A chunk of several files is seldom a hole, and is not worth the calls.
bool FileSet::is_hole(ChunkIndex chunk) const {
  const std::uint32_t length = impl_->layout.length_of(chunk);
  const Span first = impl_->spans(impl_->layout.offset_of(chunk), 1).front();
  if (impl_->files[first.file].size - first.offset < length) return false;
  if (impl_->substitutes.contains(first.file)) return !impl_->substitutes.at(first.file).file;
  const auto fd = impl_->descriptor(first.file, false);
  if (!fd || !is_hole_at((*fd)->get(), first.offset, length)) return false;
  return impl_->expected.empty() ||
         impl_->is_expected(first.file, impl_->stamp_of_open(first.file, **fd));
}

Status FileSet::keep_shared(std::string spare) {
  impl_->spare = std::move(spare);
  P2P_ASSIGN(const auto folder, impl_->folder());
  Looker looker = impl_->looker(*folder);
  for (std::size_t i = 0; i < impl_->files.size(); ++i) {
    P2P_ASSIGN(const FileStatus status, looker.look(impl_->path_of(i)));
    if (!status || !S_ISREG(status->st_mode) ||
        (status->st_nlink == 1 && (status->st_mode & S_IWUSR) != 0))
      continue;
    if (impl_->shared.empty()) impl_->shared = std::vector<std::atomic<bool>>(impl_->files.size());
    impl_->shared[i] = true;
    if (stamp_of(*status).size_bytes != impl_->files[i].size) P2P_TRY(impl_->unshare(i, true));
  }
  return {};
}

bool FileSet::is_shared(std::size_t file) const { return impl_->is_shared(file); }

Status FileSet::Impl::unshare(std::size_t file, bool keeps_bytes) {
  const std::lock_guard copying(copying_mutex);
  if (!shared[file]) return {};
  P2P_ASSIGN(const auto above, folder());
  const std::string path = path_of(file), leaf = name_part(path);
  FolderCursor cursor(above->get());
  const int parent = cursor.open(folder_part(path));
  const Opened old = try_open(above->get(), file, false);
  int failure = old.error_number;
  unlinkat(above->get(), spare.c_str(), 0);
  if (old.fd && keeps_bytes) failure = try_copy_file(old, above->get(), spare.c_str(), 0666);
  const std::unique_lock replacing(replace_mutex);
  if (failure == 0 && (keeps_bytes ? renameat(above->get(), spare.c_str(), parent, leaf.c_str())
                                   : unlinkat(parent, leaf.c_str(), 0)) != 0)
    failure = errno;
  if (failure != 0) {
    unlinkat(above->get(), spare.c_str(), 0);
    return system_error("copy", shown_path(file), failure);
  }
  open.close(file);
  shared[file] = false;
  return {};
}

// False if a shared file has these bytes already. Null stands for zeros.
Result<bool> FileSet::Impl::needs_write(const Span& span, const std::uint8_t* bytes) {
  if (!is_shared(span.file)) return true;
  Bytes there;
  for (std::size_t at = 0; at < span.bytes; at += there.size()) {
    there.resize(std::min<std::size_t>(span.bytes - at, layout.chunk_bytes));
    if (read_plain({span.file, span.offset + at, there.size()}, there.data()) &&
        (bytes == nullptr ? is_all_zeros(there)
                          : std::equal(there.begin(), there.end(), bytes + at)))
      continue;
    P2P_TRY(unshare(span.file, span.bytes < files[span.file].size));
    return true;
  }
  return false;
}

// Null stands for zeros. A write to a file that was truncated would hide the loss in a hole.
Status FileSet::Impl::write(const Span& span, const std::uint8_t* bytes) {
  P2P_ASSIGN(const bool is_needed, needs_write(span, bytes));
  if (!is_needed) return {};
  P2P_ASSIGN(const auto fd, descriptor(span.file, true));
  std::unique_lock lock(writing[span.file % writing.size()], std::defer_lock);
  for (int tries = 0; tries < kWriteLockTries && !lock.try_lock(); ++tries) sched_yield();
  if (!lock) lock.lock();
  std::optional<FileStamp>& written = written_stamps[span.file];
  const FileStamp before = written ? cached_stamp(*fd) : FileStamp();
  if (before.exists() && before.size_bytes < written->size_bytes)
    return changed_during_fetch(shown_path(span.file));
  const int failure = bytes != nullptr
                          ? try_write_sparse(fd->get(), {bytes, span.bytes}, span.offset)
                          : try_write_zeros(fd->get(), span.offset, span.bytes);
  const FileStamp after = cached_stamp(*fd);
  // After another program's write the stamp stays outdated, for check_written_stamps().
  if (!written || before.is_untouched_since(*written)) written = after;
  if (failure != 0) return system_error("write", shown_path(span.file), failure);
  // A truncation that had to wait for this write.
  if (after.exists() && after.size_bytes < std::max(before.size_bytes, span.offset + span.bytes))
    return changed_during_fetch(shown_path(span.file));
  lock.unlock();
  if (bytes != nullptr) start_writeback(*fd, span);
  return {};
}

// Without a WAIT flag, sync_file_range() leaves write errors for the next sync to report.
void FileSet::Impl::start_writeback(const Fd& file, const Span& span) {
  if (span.bytes < kLargeWriteBytes) {
    if ((written_bytes += span.bytes) % kWritebackBytes < span.bytes)
      sync_file_range(file.get(), 0, 0, SYNC_FILE_RANGE_WRITE);
    return;
  }
  sync_file_range(file.get(), static_cast<off_t>(span.offset), static_cast<off_t>(span.bytes),
                  SYNC_FILE_RANGE_WRITE);
  if (!drops_written_pages) return;

  std::unique_lock lock(large_writes_mutex);
  large_writes.push_back(span);
  if (large_writes.size() <= kWritesBeforeDrop) return;
  const Span old = large_writes.front();
  large_writes.pop_front();
  lock.unlock();
  if (const auto fd = descriptor(old.file, false))
    posix_fadvise((*fd)->get(), static_cast<off_t>(old.offset), static_cast<off_t>(old.bytes),
                  POSIX_FADV_DONTNEED);
}

void FileSet::drop_written_pages() { impl_->drops_written_pages = true; }

Status FileSet::check_written_stamps() const {
  P2P_ASSIGN(const auto folder, impl_->folder());
  return in_batches(impl_->written_stamps.size(),
                    [&](std::size_t first, std::size_t end) -> Status {
                      Looker looker = impl_->looker(*folder);
                      for (std::size_t i = first; i < end; ++i) {
                        std::unique_lock lock(impl_->writing[i % impl_->writing.size()]);
                        const std::optional<FileStamp> written = impl_->written_stamps[i];
                        lock.unlock();
                        if (!written) continue;
                        P2P_ASSIGN(const FileStatus status, looker.look(impl_->path_of(i)));
                        // A file that is too long was there before the first write.
                        if (!status || written->size_bytes > impl_->files[i].size ||
                            !stamp_of(*status).is_untouched_since(*written))
                          return changed_during_fetch(impl_->shown_path(i));
                      }
                      return {};
                    });
}

Status FileSet::write(ChunkIndex chunk, ByteView bytes) {
  P2P_CHECK(impl_->mode == Mode::kWrite && bytes.size() == impl_->layout.length_of(chunk));
  const std::uint8_t* from = bytes.data();
  for (const Span& span : impl_->spans(impl_->layout.offset_of(chunk), bytes.size()))
    P2P_TRY(impl_->write(span, std::exchange(from, from + span.bytes)));
  return {};
}

Status FileSet::sync(const Bitfield& chunks) const {
  SyncSet paths(SIZE_MAX);
  for (ChunkIndex i = chunks.next_set(0); i < chunks.size(); i = chunks.next_set(i + 1))
    for (const Span& span : impl_->spans(impl_->layout.offset_of(i), impl_->layout.length_of(i)))
      paths.add_with_parents(impl_->path_of(span.file));
  P2P_ASSIGN(const auto folder, impl_->folder());
  return paths.sync(folder->get(), impl_->root);
}

Status FileSet::write_zeros(const Bitfield& chunks) {
  const Layout& layout = impl_->layout;
  for (ChunkIndex first = chunks.next_set(0); first < chunks.size();) {
    const ChunkIndex end = chunks.next_clear(first);
    const std::uint64_t from = layout.offset_of(first);
    const std::uint64_t to = layout.offset_of(end - 1) + layout.length_of(end - 1);
    for (const Span& span : impl_->spans(from, to - from)) P2P_TRY(impl_->write(span, nullptr));
    first = chunks.next_set(end);
  }
  return {};
}

// For a file that at least one kept chunk touches.
Result<bool> FileSet::Impl::trim_file(int folder, std::size_t index, const Bitfield& kept) const {
  const File& file = files[index];
  const auto last = layout.chunk_at(file.start + file.size - 1);
  Opened opened;
  for (auto chunk = layout.chunk_at(file.start); chunk <= last; ++chunk) {
    if (kept.test(chunk)) continue;
    // One hole for each run of chunks, and past the end of the file for the last run: a block is
    // only freed if the hole covers all of it (fallocate(2)).
    const std::uint64_t from = std::max(layout.offset_of(chunk), file.start) - file.start;
    while (chunk <= last && !kept.test(chunk)) ++chunk;
    const std::uint64_t to =
        chunk <= last ? layout.offset_of(chunk) - file.start : file.size + layout.chunk_bytes;
    if (!opened.fd) opened = try_open(folder, index, false);
    if (!opened.fd) return open_error(shown_path(index), opened.error_number);
    const int why = punch_hole(opened.fd.get(), from, to - from);
    // Splitting an extent can itself need space.
    if (why == EOPNOTSUPP || why == ENOSYS || why == ENOSPC || why == EDQUOT) return false;
    if (why != 0) return system_error("punch a hole in", shown_path(index), why);
  }
  return true;
}

Result<bool> FileSet::keep_only(const Bitfield& kept) {
  P2P_CHECK(impl_->mode == Mode::kWrite && kept.size() == impl_->layout.chunk_count());
  P2P_ASSIGN(const auto folder, impl_->folder());
  Looker looker = impl_->looker(*folder);
  ChunkIndex next_kept = kept.next_set(0);
  for (std::size_t i = 0; i < impl_->files.size(); ++i) {
    if (impl_->files[i].size == 0) continue;
    const auto first = impl_->layout.chunk_at(impl_->files[i].start);
    if (next_kept < first) next_kept = kept.next_set(first);
    if (next_kept - first < impl_->chunks_of(i)) {
      if (is_shared(i)) continue;
      P2P_ASSIGN(const bool trimmed, impl_->trim_file(folder->get(), i, kept));
      if (!trimmed) return false;
      continue;
    }
    P2P_ASSIGN(const FileStatus status, looker.look(impl_->path_of(i)));
    if (!status) continue;
    impl_->written_stamps[i].reset();
    impl_->open.close(i);  // an open file keeps its blocks
    P2P_TRY(unlink_beneath(folder->get(), impl_->path_of(i), impl_->root));
  }
  return true;
}

void FileSet::expect(std::vector<FileEvidence> files, OnChange on_change,
                     std::chrono::nanoseconds settle_time) {
  P2P_CHECK(files.size() == impl_->files.size());
  impl_->expected = std::move(files);
  impl_->on_change = on_change;
  impl_->settle_time = settle_time;
}

void FileSet::expect_anything() { expect(std::vector<FileEvidence>(impl_->files.size())); }

bool FileSet::has_suspects() const {
  return std::ranges::any_of(impl_->expected, &FileEvidence::is_suspect);
}

Result<std::vector<FileStamp>> FileSet::take_stamps(const std::vector<bool>* entries) const {
  std::vector<FileStamp> stamps(impl_->files.size());
  P2P_ASSIGN(const auto folder, impl_->folder());
  const auto take = [&](std::size_t first, std::size_t end) -> Status {
    Looker looker = impl_->looker(*folder);
    for (std::size_t i = first; i < end; ++i) {
      if (entries != nullptr && !(*entries)[impl_->files[i].entry]) continue;
      P2P_ASSIGN(const struct stat status, impl_->stat_file(folder->get(), looker, i));
      if (!S_ISREG(status.st_mode))
        return corrupt_error(impl_->shown_path(i).string() + " is no longer a regular file");
      stamps[i] = stamp_of(status);
    }
    return {};
  };
  P2P_TRY(in_batches(stamps.size(), take));
  return stamps;
}

Result<std::vector<FileStamp>> FileSet::present_stamps(const std::vector<bool>* entries) const {
  std::vector<FileStamp> stamps(impl_->files.size());
  P2P_ASSIGN(const auto folder, impl_->folder());
  const auto take = [&](std::size_t first, std::size_t end) -> Status {
    Looker looker = impl_->looker(*folder);
    for (std::size_t i = first; i < end; ++i) {
      if (entries != nullptr && !(*entries)[impl_->files[i].entry]) continue;
      const auto status = impl_->stat_file(folder->get(), looker, i);
      if (!status && status.error().cause != Cause::kNotFound) return status.error();
      if (status && S_ISREG(status->st_mode)) stamps[i] = stamp_of(*status);
    }
    return {};
  };
  P2P_TRY(in_batches(stamps.size(), take));
  return stamps;
}

Result<Opened> FileSet::open_file(std::size_t file) const {
  P2P_ASSIGN(const auto folder, impl_->folder());
  Opened opened = impl_->try_open(folder->get(), file, false);
  if (opened.fd || is_missing_or_other(opened.error_number)) return opened;
  return open_error(impl_->shown_path(file), opened.error_number);
}

std::vector<FileStamp> FileSet::suspects_in(const Bitfield& bad_chunks) const {
  const auto folder = impl_->folder();
  if (!folder) return {};
  Looker looker = impl_->looker(**folder);
  const auto stamp_if_unchanged = [&](std::size_t file) -> std::optional<FileStamp> {
    const auto status = impl_->stat_file((*folder)->get(), looker, file);
    if (!status) return std::nullopt;
    const FileStamp now = stamp_of(*status);
    const bool shows_write =
        !impl_->expected.empty() &&
        !impl_->expected[file].holds(now, FileEvidence::Purpose::kReportDamage);
    if (shows_write || now.size_bytes != impl_->files[file].size) return std::nullopt;
    return now;
  };
  std::map<std::size_t, FileStamp> suspects;
  for (ChunkIndex i = bad_chunks.next_set(0); i < bad_chunks.size();
       i = bad_chunks.next_set(i + 1)) {
    const auto spans = impl_->spans(impl_->layout.offset_of(i), impl_->layout.length_of(i));
    std::map<std::size_t, FileStamp> in_chunk;
    for (const Span& span : spans)
      if (const auto stamp = stamp_if_unchanged(span.file)) in_chunk[span.file] = *stamp;
    if (in_chunk.size() == spans.size()) suspects.merge(in_chunk);
  }
  return transformed(suspects, [](const auto& each) { return each.second; });
}

Status FileSet::check_lengths(std::size_t most) const {
  const std::size_t count = impl_->files.size(),
                    step = std::max<std::size_t>(1, (count + most - 1) / most);
  P2P_ASSIGN(const auto folder, impl_->folder());
  Looker looker = impl_->looker(*folder);
  for (std::size_t i = 0; i < count; i += step) {
    P2P_ASSIGN(const struct stat status, impl_->stat_file(folder->get(), looker, i));
    const std::uint64_t bytes = impl_->files[i].size;
    if (S_ISREG(status.st_mode) && static_cast<std::uint64_t>(status.st_size) == bytes) continue;
    return corrupt_error(impl_->shown_path(i).string(), " has changed: it had ", bytes, " bytes");
  }
  return {};
}

Status FileSet::Impl::look_at_file(int folder, std::size_t index, OnDisk& found) {
  const File& file = files[index];
  const auto each_chunk = [&](std::uint64_t from, std::uint64_t to, auto&& change) {
    for (auto [c, end] = layout.chunks_touching(file.start + from, file.start + to); c < end; ++c)
      change(c);
  };
  index = data_file(index);
  Opened opened = try_open_beneath(folder, path_of(index), O_RDONLY, 0);
  if (mode == Mode::kWrite && opened.fd && opened.status.st_nlink > 1 && !is_shared(index)) {
    // A copy by hard links was interrupted. What its other name stands for is not written to.
    P2P_TRY(unlink_beneath(folder, path_of(index), root));
    opened = {{}, ENOENT};
  }
  // What is no file is found when it is written to.
  if (!opened.fd && !is_missing_or_other(opened.error_number))
    return open_error(shown_path(index), opened.error_number);
  if (mode == Mode::kWrite && opened.fd && !is_shared(index))
    written_stamps[index] = stamp_of(opened.status);
  const auto size = std::min(
      file.size, opened.fd ? static_cast<std::uint64_t>(opened.status.st_size) : std::uint64_t{0});
  each_chunk(size, file.size, [&](ChunkIndex c) { found.whole.reset(c); });
  for (std::uint64_t at = 0; at < size;) {
    off_t data = lseek(opened.fd.get(), static_cast<off_t>(at), SEEK_DATA);
    if (data < 0 && errno == ENXIO) break;
    if (data < 0) data = static_cast<off_t>(at);  // the file system knows no holes
    const off_t hole = lseek(opened.fd.get(), data, SEEK_HOLE);
    const std::uint64_t end = hole > data ? std::min(size, static_cast<std::uint64_t>(hole)) : size;
    each_chunk(static_cast<std::uint64_t>(data), end, [&](ChunkIndex c) { found.any.set(c); });
    at = end;
  }
  return {};
}

Status FileSet::check_written() const {
  P2P_ASSIGN(const auto folder, impl_->folder());
  for (std::size_t i = 0; i < impl_->files.size(); ++i) {
    if (impl_->files[i].size == 0) continue;
    const Opened file = try_open_beneath(folder->get(), impl_->path_of(i), O_RDONLY, 0);
    if (file.error_number == ENOENT) continue;  // not written yet
    if (!file.fd) return open_error(impl_->shown_path(i), file.error_number);
    // Waits for what is being written, and tells what could not be since the file was last asked.
    if (sync_file_range(file.fd.get(), 0, 0, SYNC_FILE_RANGE_WAIT_BEFORE) != 0 && errno != EINVAL &&
        errno != ESPIPE && errno != ENOSYS)
      return system_error("sync", impl_->shown_path(i), errno);
  }
  return {};
}

Result<FileSet::OnDisk> FileSet::look_at_disk() {
  const ChunkIndex count = impl_->layout.chunk_count();
  P2P_ASSIGN(const auto folder, impl_->folder());
  OnDisk found{Bitfield(count), Bitfield(count, true)};
  for (std::size_t i = 0; i < impl_->files.size(); ++i)
    P2P_TRY(impl_->look_at_file(folder->get(), i, found));
  return found;
}

std::filesystem::path FileSet::path_of(ChunkIndex chunk) const {
  return impl_->shown_path(impl_->spans(impl_->layout.offset_of(chunk), 1).front().file);
}

std::filesystem::path FileSet::path_of_file(std::size_t file) const {
  return impl_->shown_path(file);
}

}  // namespace p2p
