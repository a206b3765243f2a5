// FileEvidence: answers "is this file still what was hashed?" without reading the file.
//
// A FileStamp is one look at a file, and proves nothing by itself: a write within the same step of
// the file system's clock leaves it as it is. Evidence is a stamp together with the reason to
// believe it. It can be made only in the ways below, and is asked for a named purpose.
#pragma once

#include <sys/stat.h>

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <vector>

namespace p2p {

// For so long after a write, a file may be written again without a trace. FAT has the coarsest
// clock.
inline constexpr std::chrono::seconds kSettleTime{2};

// The present time, to compare with a file's.
std::int64_t file_clock_ns();
// A file is settled if it has last changed before this time.
constexpr std::int64_t settled_before_ns(std::int64_t look_ns) {
  return look_ns - std::chrono::nanoseconds(kSettleTime).count();
}

// What stat(2) says about a file. The default stands for a path without a regular file.
struct FileStamp {
  std::uint64_t size_bytes = 0;
  std::int64_t mtime_ns = 0;
  std::uint64_t inode = 0;
  std::int64_t ctime_ns = 0;  // nobody can set it back, but a rename, chmod or link moves it too

  bool exists() const { return !is_same_version(FileStamp()); }
  // These two compare looks within one operation. Ask FileEvidence about a remembered one.
  bool is_same_version(const FileStamp& other) const {
    return size_bytes == other.size_bytes && mtime_ns == other.mtime_ns && inode == other.inode;
  }
  bool is_untouched_since(const FileStamp& earlier) const {
    return is_same_version(earlier) && ctime_ns == earlier.ctime_ns;
  }
  // Whether any write after a look at that time changes the ctime.
  bool is_settled_at(std::int64_t look_ns) const { return ctime_ns < settled_before_ns(look_ns); }
  // The step of this file's clock, where kSettleTime is too long to wait. Lustre and sshfs store
  // whole seconds, and FAT even ones.
  std::chrono::seconds clock_step() const;
};

FileStamp stamp_of(const struct stat& status);
bool are_same_versions(const std::vector<FileStamp>& one, const std::vector<FileStamp>& other);

// Blocks until a write to any of these files would change its stamp.
void wait_until_writes_show(const std::vector<FileStamp>& own_writes);

class FileEvidence {
 public:
  enum class Purpose {
    // Upload without hashing. The receiver verifies, so a chmod or a new link does not count.
    kServe,
    // Keep or link a file in a folder that p2p manages. Each new link changes the ctime there.
    kKeepOwnFile,
    // Reuse the hash of a user's file, whose writer may have set the mtime back.
    kSkipHash,
    // The same where the ctime may be just a copy of the mtime, as on sshfs.
    kSkipHashWithoutCtime,
    // Wrong bytes are damage, since nothing shows a write and nobody has reported the file yet.
    kReportDamage,
  };
  // One of the two for skipping a hash, by the file system of `path`.
  static Purpose skip_hash_at(const std::filesystem::path& path);

  FileEvidence() = default;
  static FileEvidence none(std::uint64_t size_bytes) { return {State::kNone, {size_bytes}}; }
  // Enough for kServe and kReportDamage, and is never stored.
  static FileEvidence of_look(const FileStamp& stamp);
  // The file was read after a look at `look_ns`. Proves nothing unless it was settled by then.
  static FileEvidence of_settled_read(const FileStamp& stamp, std::int64_t look_ns);
  // Of a file that p2p has written or sealed.
  static FileEvidence of_own_write(const FileStamp& stamp);

  bool holds(const FileStamp& now, Purpose purpose) const;
  bool is_none() const { return state_ == State::kNone; }
  bool is_suspect() const { return state_ == State::kSuspect; }
  // Both keep the size and the times. For suspects, see storage/records/suspects.h.
  void withdraw() { *this = {State::kNone, stamp_}; }
  void mark_suspect() { *this = {State::kSuspect, stamp_}; }

  std::uint64_t size_bytes() const { return stamp_.size_bytes; }
  // Has no inode if is_none() or is_suspect().
  const FileStamp& stamp() const { return stamp_; }

  // Records keep the state in the inode, in such a way that no version takes an unproven file as
  // unchanged.
  FileStamp encode() const;
  static FileEvidence decode(const FileStamp& stored);

  // For records and tests. It says nothing about a file.
  bool operator==(const FileEvidence& other) const {
    return state_ == other.state_ && stamp_.is_untouched_since(other.stamp_);
  }

 private:
  enum class State : std::uint8_t { kNone, kSuspect, kSeen, kProven };
  FileEvidence(State state, const FileStamp& stamp);

  State state_ = State::kNone;
  FileStamp stamp_;
};

std::vector<FileEvidence> evidence_of_looks(const std::vector<FileStamp>& stamps);
std::vector<FileEvidence> evidence_of_own_writes(const std::vector<FileStamp>& stamps);

}  // namespace p2p
