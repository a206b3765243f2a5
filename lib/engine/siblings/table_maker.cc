#include "engine/siblings/table_maker.h"

#include <algorithm>

#include "base/transformed.h"

namespace p2p::engine {

TableMaker::TableMaker(const Context& context, const Transfer& transfer)
    : list_(context.cache.get(), transfer.entry()), is_complete_(transfer.entry().is_complete()) {
  const CacheEntry& entry = transfer.entry();
  const StoredBlob& blob = *entry.record.blob();
  head_ = {blob.digest,
           blob.kind,
           entry.record.bytes,
           blob.edition,
           entry.is_complete() ? 0 : entry.started_ms,
           blob.is_public};
  if (transfer.blob() != nullptr) ids_ = transfer.blob()->ids();
}

std::vector<Digest> TableMaker::keys() const {
  if (ids_) return transformed(*ids_, &FileId::key);
  const auto index = is_complete_ ? list_.index() : nullptr;
  return index ? transformed(*index, &IndexedFile::key) : std::vector<Digest>();
}

ObjectTable TableMaker::make(std::size_t most_objects) const {
  ObjectTable table = head_;
  const std::vector<Digest> keys = this->keys();
  const auto manifest = list_.manifest().value_or(nullptr);
  if (!manifest || keys.size() != manifest->entries.size()) return table;
  std::vector<std::tuple<std::uint64_t, std::size_t, std::uint64_t>> files;  // size, entry, offset
  for (std::uint64_t i = 0, offset = 0; i < keys.size(); ++i) {
    const std::uint64_t size = manifest->entries[i].size_bytes;
    if (size > 0 && keys[i] != Digest()) files.emplace_back(size, i, offset);
    offset += size;
  }
  if (files.size() > most_objects) {
    std::ranges::sort(files, std::greater());
    files.resize(most_objects);
  }
  for (const auto& [size, number, offset] : files) table.offsets.emplace_back(keys[number], offset);
  return table;
}

}  // namespace p2p::engine
