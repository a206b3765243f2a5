// LiveScan: scans files that other programs may be writing, as an archive.
//
// A file that changes other than by growing is dropped: it keeps its place in the content, but
// reads as zeros. So all other chunks keep their numbers and hashes. Receivers must skip it.
//
//   1. hash() returns the content.
//   2. If is_stale(), revise() returns a content with at least one more dropped file.
//   3. retry() makes a scan of only some of the dropped files.
//
// Not thread-safe. All but the accessors block on the disk.
#pragma once

#include <mutex>
#include <set>

#include "storage/scan/file_catcher.h"
#include "storage/scan/scan.h"

namespace p2p {

// A first scan takes snapshots of so many small files that have changed this recently, since
// each file that is dropped later makes the receivers check their data again.
inline constexpr std::chrono::hours kRecentChange{1};
inline constexpr std::size_t kMaxEarlySnapshots = 1000;
inline constexpr std::uint64_t kMaxEarlySnapshotBytes = std::uint64_t{1} << 20;

class LiveScan {
 public:
  enum class State : std::uint8_t {
    kInPlace,
    kSnapshot,
    kDropped,
    kGone,  // dropped, and absent when the scan began
  };
  struct File {
    std::uint32_t entry = 0;
    std::uint32_t link_group = 0;  // equal for the names of one file
    State state = State::kInPlace;
    bool is_log = false;                              // may grow during a retry
    bool hides_changes = false, lacks_space = false;  // see CaughtFile
    bool was_touched = false;  // so its hashes may be of a later version than its stamp
    std::uint64_t earlier_bytes = 0, earlier_inode = 0;  // see WantedFile
    VersionTrust trust = {};
    FileStamp stamp = {};
    bool is_dropped() const { return state == State::kDropped || state == State::kGone; }
    // For retry().
    void accept_any_length() {
      is_log = true;
      earlier_bytes = stamp.size_bytes = 0;
    }
  };

  LiveScan(Walked walked, FileSet::Mode mode);

  Result<Scan> hash(const ScanOptions& options, SnapshotSpace& space);
  // Whether a read of the latest content has failed.
  bool is_stale() const { return !failures_->get().empty(); }
  // Also drops the files of `earlier_sizes`, by path, which are shorter than an earlier version.
  Result<Scan> revise(const HashJob& job,
                      const std::map<std::string, std::uint64_t>& earlier_sizes = {});
  // The latest content again.
  Result<Scan> content();
  // The hash of the first `bytes` of an entry in the latest content. Nothing if the entry is
  // shorter, or has changed since.
  Result<std::optional<Digest>> hash_start(std::size_t entry, std::uint64_t bytes) const;
  // `dropped`: some of files(), in their order.
  std::unique_ptr<LiveScan> retry(const std::vector<File>& dropped) const;

  const Manifest& manifest() const { return *manifest_; }
  const std::vector<File>& files() const { return files_; }

 private:
  using ReadErrors = std::map<ChunkIndex, Error>;
  // Thread-safe.
  class Failures {
   public:
    void add(ChunkIndex chunk, const Error& why);
    ReadErrors get() const;

   private:
    mutable std::mutex mutex_;
    ReadErrors errors_;
  };

  Result<std::unique_ptr<FileSet>> open_files() const;
  std::vector<WantedFile> choose_watched() const;
  Status catch_versions(SnapshotSpace& space);
  Status hash_until_consistent(Bitfield chunks, const HashJob& job);
  Result<std::vector<std::size_t>> find_changed(const Bitfield& chunks, const HashJob& job);
  Result<bool> was_appended(const FileSet& reader, std::size_t file) const;
  Bitfield drop(const std::vector<std::size_t>& files);
  void update_links();
  HardLinks quiet_links() const;
  std::vector<std::size_t> in_place_within(const Bitfield& chunks) const;
  Bitfield chunks_of(const std::vector<std::size_t>& files) const;
  std::vector<FileEvidence> looks() const;

  std::shared_ptr<Manifest> manifest_;
  std::filesystem::path root_;
  ChangeTimes devices_;
  FileSet::Mode mode_;
  std::int64_t walked_ns_;
  bool is_retry_ = false;
  std::vector<File> files_;
  FileSet::Substitutes substitutes_;
  FileSet::HeldFiles held_;
  std::map<std::size_t, Digest> ends_;  // of the watched files that are read in place
  std::set<std::size_t> unproven_;      // those of them that look finished, until they are hashed
  std::shared_ptr<Failures> failures_ = std::make_shared<Failures>();
};

}  // namespace p2p
