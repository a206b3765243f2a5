#include "storage/scan/file_catcher.h"

#include <fcntl.h>
#include <unistd.h>

#include <csignal>
#include <map>
#include <thread>

#include "crypto/digest.h"
#include "os/file_system.h"
#include "storage/files/metadata.h"

namespace p2p {
namespace {

constexpr std::chrono::milliseconds kLookInterval{7};

// The kernel refuses a read lease while the file is open for writing (fcntl(2)). A writer that
// comes during the lease raises a signal here, and SIGURG is ignored by default.
Writers writers_of(const Fd& file) {
  if (fcntl(file.get(), F_SETSIG, SIGURG) != 0) return Writers::kUnknown;
  if (fcntl(file.get(), F_SETLEASE, F_RDLCK) != 0)
    return errno == EAGAIN ? Writers::kSome : Writers::kUnknown;
  fcntl(file.get(), F_SETLEASE, F_UNLCK);
  return Writers::kNone;
}

std::string read_up_to(const Fd& file, std::size_t size_bytes, std::uint64_t offset) {
  std::string bytes(size_bytes, '\0');
  const ssize_t got = pread(file.get(), bytes.data(), bytes.size(), static_cast<off_t>(offset));
  bytes.resize(static_cast<std::size_t>(std::max<ssize_t>(got, 0)));
  return bytes;
}

bool still_holds(const Fd& file, const CaughtFile& caught) {
  struct stat status {};
  if (fstat(file.get(), &status) != 0) return false;
  const FileStamp now = stamp_of(status);
  return caught.outcome == CaughtFile::Outcome::kGrowing ? now.size_bytes >= caught.stamp.size_bytes
                                                         : now.is_same_version(caught.stamp);
}

class FileCatcher {
 public:
  FileCatcher(const FileSet& files, SnapshotSpace& space) : files_(files), space_(space) {}

  Result<CaughtFile> look(const WantedFile& wanted, WriteWatch& watch) {
    using enum CaughtFile::Outcome;
    const std::filesystem::path shown = files_.path_of_file(wanted.file);
    P2P_ASSIGN(Opened file, files_.open_file(wanted.file));
    if (!file.fd) return CaughtFile{kGone};

    CaughtFile caught{.stamp = stamp_of(file.status)};
    // A lease says nothing about the programs of other hosts.
    const bool is_on_host = is_local(file.status.st_dev, shown);
    const Writers writers = is_on_host ? writers_of(file.fd) : Writers::kUnknown;
    const std::string head = read_up_to(file.fd, kSingleWriteBytes, 0);
    const std::chrono::nanoseconds age(file_clock_ns() - caught.stamp.ctime_ns);
    const auto verdict = watch.on_look(
        {std::chrono::steady_clock::now().time_since_epoch(), age, caught.stamp, writers, head});
    if (verdict == WriteWatch::Verdict::kUnfinished) return CaughtFile{kChanging};

    caught.outcome = verdict == WriteWatch::Verdict::kWhole ? kWhole : kGrowing;
    caught.hides_changes = writers == Writers::kSome || age < caught.stamp.clock_step();
    caught.is_text = begins_like_text(head);
    if (writers != Writers::kNone)
      caught.trust = judge(file, shown.filename(), head, caught, writers);
    // A writer that has just finished was not visible, and may have added the rest.
    if (writers == Writers::kSome && writers_of(file.fd) == Writers::kNone) caught.outcome = kWhole;
    if (wanted.earlier_bytes > caught.trust.max_replaced_bytes.value_or(UINT64_MAX))
      return CaughtFile{kChanging};

    P2P_SET(caught.metadata, read_metadata(file.fd.get(), file.status, shown));
    const auto fd = std::make_shared<const Fd>(std::move(file.fd));
    if (wanted.snapshot && !preserve(wanted, fd, is_on_host, caught)) return CaughtFile{kChanging};

    if (!caught.snapshot) caught.ends = digest_of_ends(*fd, caught.stamp.size_bytes);
    if (still_holds(*fd, caught)) return caught;
    if (caught.snapshot) space_.take_back(*caught.snapshot);
    return CaughtFile{kChanging};
  }

  void forget_writers() { visible_.reset(); }

 private:
  VersionTrust judge(const Opened& file, const std::string& name, const std::string& head,
                     const CaughtFile& caught, Writers writers) {
    using enum ChangingFile::Activity;
    if (!visible_) visible_.emplace();
    const auto when_quiet = writers == Writers::kSome ? kOpen : kNone;
    const std::int64_t written_ns = std::min(caught.stamp.mtime_ns, caught.stamp.ctime_ns);
    return judge_changing_file(
        {caught.outcome == CaughtFile::Outcome::kGrowing ? kGrowing : when_quiet, head,
         caught.stamp.size_bytes, visible_->of(file.status),
         std::chrono::nanoseconds(file_clock_ns() - written_ns), name});
  }

  // Fails if the file changes meanwhile.
  Status preserve(const WantedFile& wanted, const std::shared_ptr<const Fd>& file, bool is_on_host,
                  CaughtFile& caught) {
    using enum SnapshotSpace::Medium;
    const bool may_hold = wanted.snapshot == kMemoryOrDisk && held_files_ < kMaxHeldFiles;
    const bool was_replaced =
        wanted.earlier_inode != 0 && wanted.earlier_inode != caught.stamp.inode;
    // A file server frees a file that another host replaces, even if it is open here.
    const auto medium = may_hold && was_replaced && is_on_host ? kMemory : *wanted.snapshot;

    P2P_SET(caught.snapshot, space_.add(*file, caught.stamp.size_bytes, medium));
    if (caught.snapshot) return {};

    caught.lacks_space = medium == kMemoryOrDisk;
    if (may_hold) {
      caught.held = file;
      ++held_files_;
    }
    return {};
  }

  bool is_local(dev_t device, const std::filesystem::path& file) {
    const auto [known, is_new] = is_local_.try_emplace(device);
    if (is_new) known->second = FileSystem::at(file).is_local();
    return known->second;
  }

  const FileSet& files_;
  SnapshotSpace& space_;
  std::map<dev_t, bool> is_local_;
  std::optional<FileWriters> visible_;
  std::size_t held_files_ = 0;
};

}  // namespace

Digest digest_of_ends(const Fd& file, std::uint64_t size_bytes) {
  const std::size_t each = std::min<std::uint64_t>(size_bytes, kSingleWriteBytes);
  const std::string ends = read_up_to(file, each, 0) + read_up_to(file, each, size_bytes - each);
  return chunk_digest(bytes_of(ends));
}

Result<std::vector<CaughtFile>> catch_files(const FileSet& files,
                                            const std::vector<WantedFile>& wanted,
                                            SnapshotSpace& space) {
  FileCatcher catcher(files, space);
  std::vector<CaughtFile> caught(wanted.size());
  std::vector<std::pair<std::size_t, WriteWatch>> waiting;
  const auto look = [&](std::size_t i, WriteWatch watch) -> Status {
    P2P_SET(caught[i], catcher.look(wanted[i], watch));
    if (caught[i].outcome == CaughtFile::Outcome::kChanging && !watch.has_expired())
      waiting.emplace_back(i, std::move(watch));
    return {};
  };

  for (std::size_t i = 0; i < wanted.size(); ++i) P2P_TRY(look(i, WriteWatch(wanted[i].may_grow)));
  while (!waiting.empty()) {
    std::this_thread::sleep_for(kLookInterval);
    catcher.forget_writers();
    for (auto& [i, watch] : std::exchange(waiting, {})) P2P_TRY(look(i, std::move(watch)));
  }
  return caught;
}

}  // namespace p2p
