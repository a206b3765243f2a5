// LiveSource: turns one source of `p2p cp`, which may be changing, into rounds (copy/messages.h).
//
// Call first(). While hosts fetch a round, call revise() if is_stale(). Once they have it, call
// next() unless it was the last. These and compare() block on the disk. Not thread-safe.
#pragma once

#include <map>
#include <set>

#include "copy/messages.h"
#include "storage/scan/live_scan.h"

namespace p2p::copy {

inline constexpr unsigned kTriesPerFile = 3;

class LiveSource {
 public:
  struct Offer {
    Scan scan;
    Round round;
  };

  // `space` must outlive this.
  LiveSource(SeedJob job, HashJob hashing, SnapshotSpace& space)
      : job_(std::move(job)), hashing_(std::move(hashing)), space_(space) {}

  Result<Offer> first();
  // After first(): the name of the copies, which may differ from the manifest's.
  const std::string& name() const { return name_; }
  std::size_t unreadable() const { return unreadable_; }
  const std::vector<std::string>& matched_excludes() const { return matched_excludes_; }
  bool is_stale() const { return latest_ && latest_->is_stale(); }
  Result<Offer> revise(const FileSizes& earlier_sizes);
  Result<Offer> next();
  // Finds the copies with which the files of the latest offer do not begin.
  Result<Kept> compare(const Copies& copies);

 private:
  Result<Offer> offer(Scan scan);
  Result<Offer> close(const std::vector<LiveScan::File>& left);
  void add_open_files(Round& round);
  std::string name_open_files(bool (*selects)(const VersionTrust&)) const;
  Status add_vanished(const std::vector<std::string>& paths);
  bool protects_from_deletion(const Manifest& manifest) const;
  bool is_selected(const std::string& path);
  std::string shown(const std::string& path) const;

  const SeedJob job_;
  const HashJob hashing_;
  SnapshotSpace& space_;
  std::string name_;
  PartFilter selection_;
  std::shared_ptr<LiveScan> whole_, latest_;
  unsigned round_ = 0;
  std::size_t unreadable_ = 0;
  std::vector<std::string> vanished_, matched_excludes_;
  std::set<std::string> spared_extensions_;
  std::map<std::string, VersionTrust> open_files_;  // those that were open when they were last sent
  // Prefix hashes for the latest offer, by entry and length. Most hosts have the same copy.
  std::map<std::pair<std::size_t, std::uint64_t>, std::optional<Digest>> start_hashes_;
};

void warn_of_vanished(const std::string& paths);

}  // namespace p2p::copy
