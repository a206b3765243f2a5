// FileLedger: the files of each store entry, and which entries share them by hard links. No I/O.
//
// For an unloaded entry it keeps 8 bytes for each file, and nothing for a file that another has
// too.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <vector>

#include "engine/cache/retention.h"
#include "storage/records/file_index.h"

namespace p2p::engine {

class FileLedger {
 public:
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
  std::uint64_t saved_bytes() const;
  const SharedBytes& groups() const { return groups_; }

 private:
  struct Listed {
    std::shared_ptr<const FileIndex> index;
    std::vector<std::uint64_t> further_names;  // the stamps of files that it has more than once
  };
  // Files that the same entries have.
  struct Batch {
    SharedBytes::iterator group;
    std::vector<std::uint64_t> stamps;                           // sorted, and not empty
    std::uint64_t least = stamps.front(), most = stamps.back();  // to skip it without a cache miss
  };
  struct NewFile {
    std::uint64_t stamp, bytes;
    bool is_shared = false;
  };

  void add(const ContentId& id, std::vector<NewFile> files);
  void remove(const ContentId& id);
  void add_batch(std::set<ContentId> holders, std::vector<std::uint64_t> stamps,
                 std::uint64_t bytes);
  void drop_empty_batches();

  std::map<ContentId, Listed> entries_;
  SharedBytes groups_;
  std::vector<Batch> batches_;  // one for each group
};

}  // namespace p2p::engine
