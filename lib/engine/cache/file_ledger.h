// FileLedger: the files of each store entry, and which entries share them by hard links. No I/O.
#pragma once

#include <map>
#include <memory>
#include <unordered_map>

#include "engine/cache/retention.h"
#include "storage/file_index.h"

namespace p2p::engine {

class FileLedger {
 public:
  // Null removes the entry.
  void set(const ContentId& id, std::shared_ptr<const FileIndex> index);
  // Null if the entry's files are not known.
  std::shared_ptr<const FileIndex> index_of(const ContentId& id) const;

  // The names that the store has for this file.
  std::size_t names_of(const IndexedFile& file) const;
  // The bytes of the entry that stay on the disk without it.
  std::uint64_t shared_bytes(const ContentId& id) const;
  // By how much the sizes of all entries exceed their size on disk.
  std::uint64_t saved_bytes() const;
  const SharedBytes& groups() const { return groups_; }

 private:
  void move_files(const ContentId& id, const FileIndex& index, bool adds);

  struct File {
    SharedBytes::iterator group;
    std::uint64_t bytes = 0;
    std::size_t names = 0;
  };
  std::map<ContentId, std::shared_ptr<const FileIndex>> indexes_;
  SharedBytes groups_;
  std::unordered_map<std::uint64_t, File> files_;  // by stamp
};

}  // namespace p2p::engine
