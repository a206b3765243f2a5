// FileLedger: the files of each store entry, and which entries share them by hard links. No I/O.
//
// For an unloaded entry it keeps 8 bytes for each file, and nothing for a file that another has
// too.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string_view>
#include <vector>

#include "engine/cache/retention.h"
#include "storage/records/file_index.h"

namespace p2p::engine {

class FileLedger {
 public:
  explicit FileLedger(std::uint64_t block_bytes = 1) : block_bytes_(block_bytes) {}

  // Null removes the entry.
  void set(const ContentId& id, std::shared_ptr<const FileIndex> index);
  // Frees the entry's index, but goes on counting its files.
  void unload(const ContentId& id);
  bool contains(const ContentId& id) const { return entries_.contains(id); }
  // Null if the entry's files are not known, or unloaded.
  std::shared_ptr<const FileIndex> index_of(const ContentId& id) const;

  // The names that the store has for this file.
  std::size_t names_of(std::uint64_t stamp) const;
  // The bytes of the entry that stay on the disk without it.
  std::uint64_t shared_bytes(const ContentId& id) const;
  // By how much the sizes of all entries exceed their size on disk.
  std::uint64_t saved_bytes() const { return saved_bytes_; }
  // The unused rest of each file's last block: in all, and by entry for files that are not shared.
  std::uint64_t padding_bytes() const;
  std::map<ContentId, std::uint64_t> unshared_padding() const;
  // The stamp of one of the entry's files, or 0. It is a MinHash weighted by size: the more of
  // their bytes two entries share, the likelier they have the same.
  std::uint64_t sample_of(const ContentId& id) const;
  const SharedBytes& groups() const { return groups_; }

 private:
  struct Listed {
    std::shared_ptr<const FileIndex> index;
    std::vector<std::uint64_t> further_names;  // the stamps of files that it has more than once
    std::uint64_t sample = 0;
  };
  // Files that the same entries have.
  struct Batch {
    SharedBytes::iterator group;
    std::vector<std::uint64_t> stamps;  // sorted, and not empty
    std::uint64_t padding = 0;
    std::uint64_t least = stamps.front(), most = stamps.back();  // to skip it without a cache miss
  };
  struct NewFile {
    std::uint64_t stamp, bytes;
    bool is_shared = false;
  };

  void add(const ContentId& id, std::vector<NewFile> files);
  void remove(const ContentId& id);
  void add_batch(std::set<ContentId> holders, std::vector<std::uint64_t> stamps,
                 std::uint64_t bytes, std::uint64_t padding);
  std::uint64_t padding_of(const NewFile& file) const;

  std::uint64_t block_bytes_, saved_bytes_ = 0;
  std::map<ContentId, Listed> entries_;
  SharedBytes groups_;
  std::vector<Batch> batches_;  // one for each group
};

inline constexpr std::size_t kMaxSearchedVersions = 8;

// Limits a search for files to the newest of many near-identical versions. The older ones have
// little to add, and each costs a load of its list.
class RecentVersions {
 public:
  // Call it for the newest entries first. `name` must outlive this.
  bool admits(const FileLedger& files, const ContentId& id, std::string_view name) {
    const std::uint64_t sample = files.sample_of(id);
    return sample == 0 || ++counts_[{sample, name}] <= kMaxSearchedVersions;
  }

 private:
  std::map<std::pair<std::uint64_t, std::string_view>, std::size_t> counts_;
};

}  // namespace p2p::engine
