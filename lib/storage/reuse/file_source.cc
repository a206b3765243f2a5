#include "storage/reuse/file_source.h"

#include <absl/container/flat_hash_set.h>

#include <algorithm>
#include <utility>

#include "base/bytes.h"

namespace p2p {
namespace {

// Sources that only have files of the right sizes are loaded up to this many entries in all.
constexpr std::size_t kMaxGuessedEntries = 100'000;

// The files that no source has offered so far.
class MissingFiles {
 public:
  // Without `wanted`, files are found only by their keys.
  MissingFiles(const std::vector<Digest>& keys, const Manifest* wanted)
      : wanted_(wanted), has_keys_(!keys.empty()) {
    for (const Digest& key : keys) keys_.insert(short_key(key));
    if (wanted == nullptr) return;

    is_offered_.resize(wanted->entries.size());
    for (const Entry& entry : wanted->entries)
      if (entry.size_bytes >= wanted->chunk_bytes / (wanted->cuts ? 2 : 1) ||
          &entry == &wanted->entries.back())
        sizes_.insert(entry.size_bytes);
  }

  bool are_all_found() const { return has_keys_ && keys_.empty(); }

  // These two return whether the source offers any of them.
  bool take_by_key(const FileSource& source) {
    const std::size_t before = keys_.size();
    for (const IndexedFile& file : *source.index)
      if (source.offers(file.key)) keys_.erase(short_key(file.key));
    return keys_.size() < before;
  }

  bool take_by_path_or_size(const Manifest& source) {
    bool has_path = false, has_size = false;
    const std::vector<Entry>& wanted = wanted_->entries;
    std::size_t next = 0;
    for (const Entry& entry : source.entries) {
      if (entry.size_bytes == 0) continue;
      has_size |= sizes_.contains(entry.size_bytes);
      while (next < wanted.size() && wanted[next].path < entry.path) ++next;
      if (next == wanted.size() || is_offered_[next] || wanted[next] != entry) continue;
      has_path = is_offered_[next] = true;
    }

    if (has_path || !has_size) return has_path;
    guessed_entries_ += source.entries.size();
    return guessed_entries_ <= kMaxGuessedEntries;
  }

  // An object is compared only with files that have no key.
  bool may_guess(const FileSource& source) const {
    if (wanted_ == nullptr || !source.by_bytes) return false;
    return !has_keys_ || std::ranges::any_of(*source.index, [](const IndexedFile& file) {
      return file.stamp && file.key == Digest();
    });
  }

 private:
  // A collision can only cause a needless load or download.
  static std::uint64_t short_key(const Digest& key) { return get_u64(key.view().last(8).data()); }

  const Manifest* wanted_;
  bool has_keys_;
  absl::flat_hash_set<std::uint64_t> keys_, sizes_;
  std::vector<bool> is_offered_;  // by entry
  std::size_t guessed_entries_ = 0;
};

// The index is much cheaper to load than the manifest, so it comes first.
bool load_if_useful(FileSource& source, MissingFiles& missing) {
  if (missing.are_all_found()) return false;
  if (!source.is_loaded()) source.index = std::exchange(source.index_loader, nullptr)();
  if (!source.index) return false;

  const bool has_key = missing.take_by_key(source), may_guess = missing.may_guess(source);
  if (!has_key && !may_guess) return false;

  if (!source.manifest) source.manifest = source.manifest_loader();
  if (!source.manifest || source.manifest->entries.size() != source.index->size()) return false;
  return has_key || missing.take_by_path_or_size(*source.manifest);
}

std::vector<FileSource> load_useful(std::vector<FileSource> sources,
                                    const std::vector<Digest>& keys, const Manifest* wanted) {
  if (std::ranges::all_of(sources, &FileSource::is_loaded)) return sources;

  MissingFiles missing(keys, wanted);
  std::vector<FileSource> useful;
  for (FileSource& each : sources) {
    FileSource source = std::move(each);  // so that a useless list is freed before the next load
    const bool was_loaded = source.is_loaded();
    if (load_if_useful(source, missing) || was_loaded) useful.push_back(std::move(source));
  }
  return useful;
}

}  // namespace

std::vector<FileSource> load_sources_by_key(std::vector<FileSource> sources,
                                            const std::vector<Digest>& keys) {
  if (keys.empty()) return {};
  return load_useful(std::move(sources), keys, nullptr);
}

std::vector<FileSource> load_sources_for(std::vector<FileSource> sources, const Manifest& wanted,
                                         const FileIds& ids) {
  std::vector<Digest> keys;
  for (std::size_t i = 0; ids && i < ids->size(); ++i)
    if (wanted.entries[i].size_bytes > 0) keys.push_back((*ids)[i].key);
  return load_useful(std::move(sources), keys, &wanted);
}

}  // namespace p2p
