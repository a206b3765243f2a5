#include "engine/stored_list.h"

#include "engine/cache/cache.h"

namespace p2p::engine {

StoredList::StoredList(Cache* cache, const CacheEntry& entry) : manifest_(entry.manifest) {
  if (cache == nullptr) return;
  index_ = cache->files().index_of(entry.record.content);
  loads_manifest_ = entry.unloaded.has_value();
  loads_index_ = !index_ && cache->files().contains(entry.record.content);
  if (is_loaded()) return;

  catalog_ = cache->catalog();
  record_ = std::make_shared<const EntryRecord>(entry.record);
}

Result<std::shared_ptr<const Manifest>> StoredList::manifest() const {
  if (!loads_manifest_) return manifest_;
  P2P_ASSIGN(const Held held, catalog_->load_manifest(*record_));
  return held.manifest;
}

std::shared_ptr<const FileIndex> StoredList::index() const {
  return loads_index_ ? catalog_->load_index(*record_) : index_;
}

FileSource StoredList::as_source(std::filesystem::path data) const {
  if (is_loaded()) return {std::move(data), manifest_, index_};
  return {.data = std::move(data),
          .manifest_loader = [list = *this] { return list.manifest().value_or(nullptr); },
          .index_loader = [list = *this] { return list.index(); }};
}

}  // namespace p2p::engine
