#include "engine/cache/file_ledger.h"

#include <utility>

namespace p2p::engine {

void FileLedger::set(const ContentId& id, std::shared_ptr<const FileIndex> index) {
  if (const auto old = indexes_.extract(id)) move_files(id, *old.mapped(), false);
  if (index) move_files(id, *(indexes_[id] = std::move(index)), true);
}

void FileLedger::move_files(const ContentId& id, const FileIndex& index, bool adds) {
  // All files of one group move to the same other group.
  std::map<const SharedBytes::value_type*, SharedBytes::iterator> moves;
  const auto nowhere = groups_.try_emplace({}).first;
  for (const IndexedFile& indexed : index) {
    if (indexed.bytes == 0) continue;
    File& file = files_.try_emplace(indexed.stamp, File{nowhere, indexed.bytes}).first->second;
    const auto [move, is_new] = moves.try_emplace(&*file.group);
    if (is_new) {
      std::set<ContentId> holders = file.group->first;
      adds ? void(holders.insert(id)) : void(holders.erase(id));
      move->second = groups_.try_emplace(std::move(holders)).first;
    }
    file.group->second -= file.bytes;
    (file.group = move->second)->second += file.bytes;
    if (adds)
      ++file.names;
    else if (--file.names == 0)
      files_.erase(indexed.stamp);
  }
  groups_.erase(nowhere);
  std::erase_if(groups_, [](const auto& group) { return group.second == 0; });
}

std::shared_ptr<const FileIndex> FileLedger::index_of(const ContentId& id) const {
  const auto found = indexes_.find(id);
  return found == indexes_.end() ? nullptr : found->second;
}

std::size_t FileLedger::names_of(const IndexedFile& file) const {
  const auto found = files_.find(file.stamp);
  return found == files_.end() ? 1 : found->second.names;
}

std::uint64_t FileLedger::shared_bytes(const ContentId& id) const {
  std::uint64_t shared = 0;
  for (const auto& [holders, bytes] : groups_)
    if (holders.size() > 1 && holders.contains(id)) shared += bytes;
  return shared;
}

std::uint64_t FileLedger::saved_bytes() const {
  std::uint64_t saved = 0;
  for (const auto& [holders, bytes] : groups_) saved += bytes * (holders.size() - 1);
  return saved;
}

}  // namespace p2p::engine
