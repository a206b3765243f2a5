#include "storage/file_catcher.h"

#include <fcntl.h>
#include <unistd.h>

#include <csignal>
#include <map>
#include <thread>

#include "os/disk_space.h"
#include "storage/hash_record.h"
#include "storage/metadata.h"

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

std::string head_of(const Fd& file) {
  std::string head(kSingleWriteBytes, '\0');
  head.resize(static_cast<std::size_t>(
      std::max<ssize_t>(pread(file.get(), head.data(), head.size(), 0), 0)));
  return head;
}

bool has_text_lines(const std::string& head) {
  return head.find('\0') == head.npos && head.find_first_of("\r\n") != head.npos;
}

bool still_holds(const Fd& file, const CaughtFile& caught) {
  struct stat status {};
  if (fstat(file.get(), &status) != 0) return false;
  const FileStamp now = stamp_of(status);
  return caught.outcome == CaughtFile::Outcome::kGrowing ? now.size_bytes >= caught.stamp.size_bytes
                                                         : now == caught.stamp;
}

class FileCatcher {
 public:
  FileCatcher(const FileSet& files, SnapshotSpace& space) : files_(files), space_(space) {}

  Result<CaughtFile> look(const WantedFile& wanted, WriteWatch& watch) {
    using enum CaughtFile::Outcome;
    const std::filesystem::path shown = files_.path_of_file(wanted.file);
    P2P_ASSIGN(const Opened file, files_.open_file(wanted.file));
    if (!file.fd) return CaughtFile{kGone};

    CaughtFile caught{.stamp = stamp_of(file.status)};
    // A lease says nothing about the programs of other hosts.
    if (is_local(file.status.st_dev, shown)) caught.writers = writers_of(file.fd);
    const std::string head = head_of(file.fd);
    const auto verdict =
        watch.on_look({std::chrono::steady_clock::now().time_since_epoch(),
                       std::chrono::nanoseconds(file_clock_ns() - caught.stamp.ctime_ns),
                       caught.stamp, caught.writers, head});
    if (verdict == WriteWatch::Verdict::kUnfinished) return CaughtFile{kChanging};

    caught.outcome = verdict == WriteWatch::Verdict::kWhole ? kWhole : kGrowing;
    const bool has_writer = caught.writers == Writers::kSome || caught.outcome == kGrowing;
    caught.may_be_half_saved = has_writer && !has_text_lines(head);
    if (caught.may_be_half_saved && caught.stamp.size_bytes < wanted.earlier_bytes)
      return CaughtFile{kChanging};

    P2P_SET(caught.metadata, read_metadata(file.fd.get(), file.status, shown));
    if (wanted.snapshot) {
      const auto snapshot = space_.add(file.fd, caught.stamp.size_bytes, *wanted.snapshot);
      if (!snapshot) return CaughtFile{kChanging};
      caught.snapshot = *snapshot;
    }

    if (still_holds(file.fd, caught)) return caught;
    if (caught.snapshot) space_.take_back(*caught.snapshot);
    return CaughtFile{kChanging};
  }

 private:
  bool is_local(dev_t device, const std::filesystem::path& file) {
    const auto [known, is_new] = is_local_.try_emplace(device);
    if (is_new) known->second = disk_id(file) != kSharedDisk;
    return known->second;
  }

  const FileSet& files_;
  SnapshotSpace& space_;
  std::map<dev_t, bool> is_local_;
};

}  // namespace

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
    for (auto& [i, watch] : std::exchange(waiting, {})) P2P_TRY(look(i, std::move(watch)));
  }
  return caught;
}

}  // namespace p2p
