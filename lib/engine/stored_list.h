// StoredList: the file list of an entry, from memory or else from the store. It is made on the
// loop, and may then be used on any thread.
#pragma once

#include <memory>

#include "engine/cache/catalog.h"
#include "engine/cache_entry.h"
#include "storage/reuse/file_source.h"

namespace p2p::engine {

class Cache;

class StoredList {
 public:
  // `cache` may be null.
  StoredList(Cache* cache, const CacheEntry& entry);

  bool has_index() const { return index_ || loads_index_; }
  // Unless this is true, the following two may block.
  bool is_loaded() const { return !loads_manifest_ && !loads_index_; }
  // Null if the entry has none.
  Result<std::shared_ptr<const Manifest>> manifest() const;
  // Null if it is missing or cannot be read.
  std::shared_ptr<const FileIndex> index() const;

  // Allows no sharing yet.
  FileSource as_source(std::filesystem::path data) const;

 private:
  std::shared_ptr<const Manifest> manifest_;
  std::shared_ptr<const FileIndex> index_;
  bool loads_manifest_ = false, loads_index_ = false;
  // Both are null if it is loaded.
  std::shared_ptr<const Catalog> catalog_;
  std::shared_ptr<const EntryRecord> record_;
};

}  // namespace p2p::engine
