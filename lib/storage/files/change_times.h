// Tells how far the ctimes of files show that they are unchanged.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <filesystem>
#include <map>
#include <optional>
#include <string>
#include <unordered_set>

#include "storage/files/file_evidence.h"

namespace p2p {

// The lower layers of an overlay. The next image may have other bytes under the same stamps there.
//
// Linux does not say which layer has a file. But a write puts it into the upper one, with a ctime
// after the creation of that layer. Whole seconds are those of an image, such as squashfs.
class LowerLayers {
 public:
  // Without an overlay at `path`, they contain no file.
  static LowerLayers at(const std::filesystem::path& path);

  bool may_contain(const FileStamp& file) const;

 private:
  std::optional<std::int64_t> upper_created_ns_;
};

// For the files of a content, which may lie on several file systems.
class ChangeTimes {
 public:
  void add(const struct stat& file, const std::string& path);

  // The strictest one of those file systems.
  FileEvidence::Purpose purpose() const { return purpose_; }
  const std::unordered_set<std::uint64_t>& lower_inodes() const { return lower_inodes_; }

 private:
  FileEvidence::Purpose purpose_ = FileEvidence::Purpose::kSkipHash;
  std::map<dev_t, LowerLayers> devices_;
  std::unordered_set<std::uint64_t> lower_inodes_;
};

}  // namespace p2p
