#include "engine/cache/file_ledger.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/transformed.h"

namespace p2p::engine {

void FileLedger::set(const ContentId& id, std::shared_ptr<const FileIndex> index) {
  if (entries_.erase(id) > 0) remove(id);
  if (!index) return;

  std::vector<NewFile> files;
  files.reserve(index->size());
  for (const IndexedFile& file : *index)
    if (file.bytes > 0) files.push_back({file.stamp, file.bytes});
  std::ranges::sort(files, {}, &NewFile::stamp);

  Listed& listed = entries_[id] = {std::move(index)};
  std::size_t distinct = 0;
  for (const NewFile& file : files)
    if (distinct > 0 && files[distinct - 1].stamp == file.stamp)
      listed.further_names.push_back(file.stamp);
    else
      files[distinct++] = file;
  files.resize(distinct);
  if (!files.empty()) add(id, std::move(files));
}

// Splits each batch into the files that the new entry has too, and the others.
void FileLedger::add(const ContentId& id, std::vector<NewFile> files) {
  for (std::size_t i = 0, count = batches_.size(); i < count; ++i) {
    Batch& batch = batches_[i];
    if (batch.most < files.front().stamp || batch.least > files.back().stamp) continue;

    // Either side may be far longer than the other, so both advance by searching.
    std::vector<std::uint64_t> common;
    std::uint64_t bytes = 0;
    auto file = files.begin();
    for (auto stamp = batch.stamps.begin(); stamp != batch.stamps.end() && file != files.end();) {
      if (*stamp < file->stamp) {
        stamp = std::lower_bound(stamp, batch.stamps.end(), file->stamp);
      } else if (*stamp > file->stamp) {
        file = std::ranges::lower_bound(file, files.end(), *stamp, {}, &NewFile::stamp);
      } else {
        common.push_back(*stamp++);
        bytes += file->bytes;
        (file++)->is_shared = true;
      }
    }
    if (common.empty()) continue;

    std::vector<std::uint64_t> others;
    std::ranges::set_difference(batch.stamps, common, std::back_inserter(others));
    // Two entries may count a file's holes differently.
    bytes = others.empty() ? batch.group->second : std::min(bytes, batch.group->second);
    batch.group->second -= bytes;
    batch.stamps = std::move(others);
    std::set<ContentId> holders = batch.group->first;
    holders.insert(id);
    add_batch(std::move(holders), std::move(common), bytes);
  }

  std::erase_if(files, [](const NewFile& file) { return file.is_shared; });
  std::uint64_t bytes = 0;
  for (const NewFile& file : files) bytes += file.bytes;
  add_batch({id}, transformed(files, &NewFile::stamp), bytes);
  drop_empty_batches();
}

void FileLedger::remove(const ContentId& id) {
  for (std::size_t i = 0, count = batches_.size(); i < count; ++i) {
    if (!batches_[i].group->first.contains(id)) continue;
    std::set<ContentId> holders = batches_[i].group->first;
    holders.erase(id);
    add_batch(std::move(holders), std::exchange(batches_[i].stamps, {}), batches_[i].group->second);
  }
  drop_empty_batches();
}

void FileLedger::add_batch(std::set<ContentId> holders, std::vector<std::uint64_t> stamps,
                           std::uint64_t bytes) {
  if (holders.empty() || stamps.empty()) return;
  const auto [group, is_new] = groups_.try_emplace(std::move(holders));
  group->second += bytes;
  if (is_new) return batches_.push_back({group, std::move(stamps)});

  Batch& batch = *std::ranges::find(batches_, group, &Batch::group);
  std::vector<std::uint64_t> all;
  std::ranges::merge(batch.stamps, stamps, std::back_inserter(all));
  batch = {group, std::move(all)};
}

void FileLedger::drop_empty_batches() {
  std::erase_if(batches_, [this](const Batch& batch) {
    if (batch.stamps.empty()) groups_.erase(batch.group);
    return batch.stamps.empty();
  });
}

void FileLedger::unload(const ContentId& id) {
  if (const auto found = entries_.find(id); found != entries_.end()) found->second.index = nullptr;
}

std::shared_ptr<const FileIndex> FileLedger::index_of(const ContentId& id) const {
  const auto found = entries_.find(id);
  return found == entries_.end() ? nullptr : found->second.index;
}

std::size_t FileLedger::names_of(std::uint64_t stamp) const {
  const auto batch = std::ranges::find_if(batches_, [stamp](const Batch& each) {
    return each.least <= stamp && stamp <= each.most &&
           std::ranges::binary_search(each.stamps, stamp);
  });
  if (batch == batches_.end()) return 1;

  std::size_t names = 0;
  for (const ContentId& id : batch->group->first)
    names += 1 + static_cast<std::size_t>(std::ranges::count(entries_.at(id).further_names, stamp));
  return names;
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
