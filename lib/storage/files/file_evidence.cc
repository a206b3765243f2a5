#include "storage/files/file_evidence.h"

#include <algorithm>
#include <thread>

#include "base/transformed.h"
#include "os/file_system.h"

namespace p2p {
namespace {

using namespace std::chrono_literals;

constexpr std::uint64_t kStoredUnproven = 0, kStoredSuspect = UINT64_MAX;

std::int64_t ns_since_1970(const timespec& time) {
  return std::int64_t{time.tv_sec} * 1'000'000'000 + time.tv_nsec;
}

}  // namespace

std::int64_t file_clock_ns() {
  return std::chrono::nanoseconds(std::chrono::system_clock::now().time_since_epoch()).count();
}

std::chrono::seconds FileStamp::clock_step() const {
  const std::chrono::nanoseconds time(ctime_ns);
  if (time % 1s != 0s) return 0s;
  return time % 2s == 0s ? 2s : 1s;
}

FileStamp stamp_of(const struct stat& status) {
  return {static_cast<std::uint64_t>(status.st_size), ns_since_1970(status.st_mtim),
          static_cast<std::uint64_t>(status.st_ino), ns_since_1970(status.st_ctim)};
}

bool are_same_versions(const std::vector<FileStamp>& one, const std::vector<FileStamp>& other) {
  return std::ranges::equal(one, other, &FileStamp::is_same_version);
}

// Only for one second: an even ctime is far more often that of a clock with whole seconds than of
// FAT. The kernel's clock for files lags by a tick.
void wait_until_writes_show(const std::vector<FileStamp>& own_writes) {
  constexpr std::chrono::nanoseconds kLongestWait = 1020ms;
  const auto last = std::ranges::max_element(own_writes, {}, &FileStamp::ctime_ns);
  if (last == own_writes.end() || last->clock_step() == 0s) return;
  const std::chrono::nanoseconds age(file_clock_ns() - last->ctime_ns);
  std::this_thread::sleep_for(std::min(kLongestWait - age, kLongestWait));
}

FileEvidence::FileEvidence(State state, const FileStamp& stamp) : state_(state), stamp_(stamp) {
  if (is_none() || is_suspect()) stamp_.inode = 0;
}

FileEvidence::Purpose FileEvidence::skip_hash_at(const std::filesystem::path& path) {
  return FileSystem::at(path).is_unknown() ? Purpose::kSkipHashWithoutCtime : Purpose::kSkipHash;
}

FileEvidence FileEvidence::of_look(const FileStamp& stamp) {
  return {stamp.exists() ? State::kSeen : State::kNone, stamp};
}

FileEvidence FileEvidence::of_settled_read(const FileStamp& stamp, std::int64_t look_ns) {
  return stamp.is_settled_at(look_ns) ? of_own_write(stamp) : FileEvidence(State::kNone, stamp);
}

// Without an inode number, nothing tells a file from the one that has replaced it.
FileEvidence FileEvidence::of_own_write(const FileStamp& stamp) {
  return {stamp.inode != 0 ? State::kProven : State::kNone, stamp};
}

bool FileEvidence::holds(const FileStamp& now, Purpose purpose) const {
  switch (purpose) {
    case Purpose::kServe:
      return state_ >= State::kSeen && now.is_same_version(stamp_);
    case Purpose::kKeepOwnFile:
      return state_ == State::kProven && now.is_same_version(stamp_);
    case Purpose::kSkipHash:
      return state_ == State::kProven && now.is_untouched_since(stamp_);
    case Purpose::kSkipHashWithoutCtime:
      return holds(now, Purpose::kSkipHash) && now.ctime_ns > now.mtime_ns;
    case Purpose::kReportDamage:
      return is_none() ? now.size_bytes == stamp_.size_bytes && now.mtime_ns == stamp_.mtime_ns
                       : holds(now, Purpose::kServe);
  }
  return false;
}

FileStamp FileEvidence::encode() const {
  FileStamp stored = stamp_;
  if (state_ != State::kProven) stored.inode = is_suspect() ? kStoredSuspect : kStoredUnproven;
  return stored;
}

FileEvidence FileEvidence::decode(const FileStamp& stored) {
  if (stored.inode == kStoredSuspect) return {State::kSuspect, stored};
  return {stored.inode == kStoredUnproven ? State::kNone : State::kProven, stored};
}

std::vector<FileEvidence> evidence_of_looks(const std::vector<FileStamp>& stamps) {
  return transformed(stamps, FileEvidence::of_look);
}

std::vector<FileEvidence> evidence_of_own_writes(const std::vector<FileStamp>& stamps) {
  return transformed(stamps, FileEvidence::of_own_write);
}

}  // namespace p2p
