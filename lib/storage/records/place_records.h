// PlaceRecords: the records of one path in a HashCache that several hosts may share.
//
// The same path may name another disk on each host, and each run may see only some of its files. So
// there is a record for each place and selection, and a run replaces only its own. A record proves
// nothing unless the files match its evidence, so reading the wrong one only costs time.
//
// A key is 20 bytes for the path and the place, 4 for the host, and 8 for the selection.
#pragma once

#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "storage/records/hash_cache.h"

namespace p2p {

// A place keeps the records of so many of its latest selections.
inline constexpr std::size_t kMaxSelections = 32;
// Reading a record is worth it if it may save hashing this many times its size.
inline constexpr std::uint64_t kHashedBytesPerRecordByte = 32;

struct Place {
  // Tells the folder that holds a path from those of other disks. It survives a reboot, and the
  // replacement of the path itself. Empty if the file system has no lasting inode numbers.
  std::string folder;
  // Empty unless another host may have an equal `folder`, as with a cloned disk, and the same
  // cache.
  std::string host;

  static Place of(const std::filesystem::path& path, const std::filesystem::path& cache);
};

class PlaceRecords {
 public:
  // `path_key` is from HashCache::key_of(). Before 0.8, it was the whole key.
  PlaceRecords(HashCache cache, const Digest& path_key, const Place& place,
               const std::string& selection = "");

  // The record of this selection, or else the likeliest other one.
  std::optional<HashRecord> load();
  // After load(): fills in the zero hashes of `wanted` chunks from the other records.
  void fill_in(std::vector<Digest>& hashes, const Bitfield& wanted, const Layout& layout,
               const Looks& looks) const;
  // A record without evidence replaces none.
  Status save(const HashRecord& record) const;
  // Removes the records that have other hashes than `rehashed` for the same files.
  void remove_contradicted(const HashRecord& rehashed) const;

  // Of a copy of a URL. A missing one is empty.
  FileIndex load_index() const;
  void save_index(const FileIndex& index) const { cache_.save_index(key_, index); }

 private:
  // The likeliest first.
  std::vector<HashCache::Listed> candidates(HashCache::Kind kind) const;

  HashCache cache_;
  Digest path_key_, key_;
  std::vector<HashCache::Listed> unread_;
};

}  // namespace p2p
