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
    if (file.stamp && file.bytes > 0) files.push_back({*file.stamp, file.bytes});
  std::ranges::sort(files, {}, &NewFile::stamp);

  Listed& listed = entries_[id] = {std::move(index)};
  std::size_t distinct = 0;
  for (const NewFile& file : files)
    if (distinct > 0 && files[distinct - 1].stamp == file.stamp)
      listed.further_names.push_back(file.stamp);
    else
      files[distinct++] = file;
  files.resize(distinct);
  if (files.empty()) return;

  listed.sample = std::ranges::min(files, {}, [](const NewFile& file) {
                    return static_cast<double>(file.stamp) / static_cast<double>(file.bytes);
                  }).stamp;
  add(id, std::move(files));
}

// Splits each batch into the files that the new entry has too, and the others.
void FileLedger::add(const ContentId& id, std::vector<NewFile> files) {
  for (std::size_t i = 0, count = batches_.size(); i < count; ++i) {
    Batch& batch = batches_[i];
    if (batch.most < files.front().stamp || batch.least > files.back().stamp) continue;

    // Either side may be far longer than the other, so both advance by searching.
    std::vector<std::uint64_t> common;
    std::uint64_t bytes = 0, padding = 0;
    auto file = files.begin();
    for (auto stamp = batch.stamps.begin(); stamp != batch.stamps.end() && file != files.end();) {
      if (*stamp < file->stamp) {
        stamp = std::lower_bound(stamp, batch.stamps.end(), file->stamp);
      } else if (*stamp > file->stamp) {
        file = std::ranges::lower_bound(file, files.end(), *stamp, {}, &NewFile::stamp);
      } else {
        common.push_back(*stamp++);
        bytes += file->bytes;
        padding += padding_of(*file);
        (file++)->is_shared = true;
      }
    }
    if (common.empty()) continue;

    // The usual case for a new version, which must not copy the ids of all earlier ones.
    if (common.size() == batch.stamps.size()) {
      auto group = groups_.extract(batch.group);
      group.key().insert(id);
      saved_bytes_ += group.mapped();
      batch.group = groups_.insert(std::move(group)).position;
      continue;
    }

    std::vector<std::uint64_t> others;
    std::ranges::set_difference(batch.stamps, common, std::back_inserter(others));
    // Two entries may count a file's holes differently.
    bytes = std::min(bytes, batch.group->second);
    padding = std::min(padding, batch.padding);
    saved_bytes_ += bytes;
    batch.padding -= padding;
    batch.group->second -= bytes;
    batch.stamps = std::move(others);
    std::set<ContentId> holders = batch.group->first;
    holders.insert(id);
    add_batch(std::move(holders), std::move(common), bytes, padding);
  }

  std::erase_if(files, [](const NewFile& file) { return file.is_shared; });
  std::uint64_t bytes = 0, padding = 0;
  for (const NewFile& file : files) {
    bytes += file.bytes;
    padding += padding_of(file);
  }
  add_batch({id}, transformed(files, &NewFile::stamp), bytes, padding);
}

void FileLedger::remove(const ContentId& id) {
  for (std::size_t i = 0, count = batches_.size(); i < count; ++i) {
    if (!batches_[i].group->first.contains(id)) continue;
    auto group = groups_.extract(std::exchange(batches_[i].group, groups_.end()));
    group.key().erase(id);
    if (!group.key().empty()) saved_bytes_ -= group.mapped();
    add_batch(std::move(group.key()), std::exchange(batches_[i].stamps, {}), group.mapped(),
              batches_[i].padding);
  }
  std::erase_if(batches_, [](const Batch& batch) { return batch.stamps.empty(); });
}

void FileLedger::add_batch(std::set<ContentId> holders, std::vector<std::uint64_t> stamps,
                           std::uint64_t bytes, std::uint64_t padding) {
  if (holders.empty() || stamps.empty()) return;
  const auto [group, is_new] = groups_.try_emplace(std::move(holders));
  group->second += bytes;
  if (is_new) return batches_.push_back({group, std::move(stamps), padding});

  Batch& batch = *std::ranges::find(batches_, group, &Batch::group);
  std::vector<std::uint64_t> all;
  std::ranges::merge(batch.stamps, stamps, std::back_inserter(all));
  batch = {group, std::move(all), batch.padding + padding};
}

std::uint64_t FileLedger::padding_of(const NewFile& file) const {
  return (block_bytes_ - file.bytes % block_bytes_) % block_bytes_;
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

std::uint64_t FileLedger::padding_bytes() const {
  std::uint64_t padding = 0;
  for (const Batch& batch : batches_) padding += batch.padding;
  return padding;
}

std::map<ContentId, std::uint64_t> FileLedger::unshared_padding() const {
  std::map<ContentId, std::uint64_t> padding;
  for (const Batch& batch : batches_)
    if (batch.group->first.size() == 1) padding[*batch.group->first.begin()] = batch.padding;
  return padding;
}

std::uint64_t FileLedger::sample_of(const ContentId& id) const {
  const auto found = entries_.find(id);
  return found == entries_.end() ? 0 : found->second.sample;
}

}  // namespace p2p::engine
