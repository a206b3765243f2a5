// SyncSet: files and folders beneath one root that must survive a power cut.
//
// A few are synced singly, so that a small fetch does not wait for all that other programs have
// written. For more, one sync of the file system is faster.
#pragma once

#include <filesystem>
#include <set>
#include <string>
#include <string_view>

#include "base/result.h"

namespace p2p {

inline constexpr std::size_t kMaxSingleSyncs = 256;

class SyncSet {
 public:
  explicit SyncSet(std::size_t max_single_syncs = kMaxSingleSyncs) : max_(max_single_syncs) {}

  // The root is "".
  void add(std::string_view path);
  void add_with_parents(std::string_view path);
  bool needs_file_system() const { return paths_.size() > max_; }

  // Skips symlinks, and paths that are gone. `shown` is the root's name in errors.
  Status sync(int root, const std::filesystem::path& shown) const;

 private:
  std::size_t max_;
  std::set<std::string> paths_;
};

}  // namespace p2p
