#include "content/repeats.h"

#include <algorithm>
#include <cmath>
#include <numeric>
#include <optional>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "absl/container/flat_hash_set.h"
#include "absl/hash/hash.h"
#include "base/random.h"
#include "content/outline.h"

namespace p2p {
namespace {

constexpr std::uint64_t kHeadBytes = 4096;
constexpr std::uint64_t kSampleCount = 16;
// A list is requested only if it may save this much, and one in kMinSavedShare of the missing
// bytes, and kMinSavedPerFile for each file that its maker has to open.
constexpr std::uint64_t kMinSavedBytes = std::uint64_t{128} * 1024;
constexpr std::uint64_t kMinSavedShare = 64;
constexpr std::uint64_t kMinSavedPerFile = 128;
// A sample of this times the square root of n files is expected to have 16 equal pairs, if one file
// in kMinSavedShare repeats another.
constexpr double kSampleFactor = 32;
constexpr std::size_t kMinSampledFiles = 20'000;
// A file above this multiple of the mean size may matter alone, so it is always compared.
constexpr std::uint64_t kLargeFileFactor = 4;

class RepeatFinder {
 public:
  RepeatFinder(const Manifest& manifest, const ChunkReader& reader, std::stop_token stop)
      : entries_(manifest.entries),
        layout_(manifest.layout()),
        reader_(reader),
        stop_(std::move(stop)),
        offsets_(entry_offsets(manifest)) {}

  // Equal files get equal keys. Files without an equal are left out.
  using Keys = std::vector<std::pair<std::uint32_t, std::uint64_t>>;  // by entry
  Keys find() {
    Keys keys;
    for (std::uint32_t entry = 0; entry < entries_.size(); ++entry)
      if (entries_[entry].size_bytes > 0) keys.emplace_back(entry, entries_[entry].size_bytes);
    keep_shared(keys);
    if (keys.size() >= kMinSampledFiles && !has_repeats_in_sample(keys)) {
      const std::uint64_t large = layout_.total_bytes / keys.size() * kLargeFileFactor;
      std::erase_if(keys, [&](const auto& each) { return each.second <= large; });
    }
    return with_equal_bytes(std::move(keys));
  }

 private:
  Keys with_equal_bytes(Keys keys) {
    refine(keys, &RepeatFinder::add_head);
    refine(keys, &RepeatFinder::add_rest);
    return keys;
  }

  // In a dataset nearly every file shares its size with another, and fetchers wait for the list.
  bool has_repeats_in_sample(const Keys& keys) {
    const double share = kSampleFactor / std::sqrt(static_cast<double>(keys.size()));
    Random random(keys.size());
    Keys sample;
    for (const auto& each : keys)
      if (random.chance(share)) sample.push_back(each);
    keep_shared(sample);
    return !with_equal_bytes(std::move(sample)).empty();
  }

  static void keep_shared(Keys& keys) {
    absl::flat_hash_map<std::uint64_t, std::uint32_t> counts;
    for (const auto& each : keys) ++counts[each.second];
    std::erase_if(keys, [&](const auto& each) { return counts[each.second] == 1; });
  }
  void refine(Keys& keys, bool (RepeatFinder::*add)(std::uint32_t, std::uint64_t&)) {
    Keys read;
    for (auto [entry, key] : keys)
      if (!stop_.stop_requested() && (this->*add)(entry, key)) read.emplace_back(entry, key);
    keep_shared(read);
    keys = std::move(read);
  }
  bool add_head(std::uint32_t entry, std::uint64_t& key) {
    return add_bytes(offsets_[entry], std::min(entries_[entry].size_bytes, kHeadBytes), key);
  }
  bool add_rest(std::uint32_t entry, std::uint64_t& key) {
    const std::uint64_t size = entries_[entry].size_bytes, start = offsets_[entry];
    if (size <= kHeadBytes) return true;
    if (size <= kMaxComparedBytes) return add_bytes(start + kHeadBytes, size - kHeadBytes, key);
    constexpr std::uint64_t kSample = kMaxComparedBytes / kSampleCount;
    for (std::uint64_t i = 1; i <= kSampleCount; ++i)
      if (!add_bytes(start + size * i / kSampleCount - kSample, kSample, key)) return false;
    return true;
  }
  bool add_bytes(std::uint64_t offset, std::size_t bytes, std::uint64_t& key) {
    if (!read_run(layout_, reader_, offset, MutableBytes(buffer_).first(bytes))) return false;
    using Input = std::pair<std::uint64_t, absl::string_view>;
    key = absl::Hash<Input>()({key, {reinterpret_cast<const char*>(buffer_.data()), bytes}});
    return true;
  }

  const std::vector<Entry>& entries_;
  const Layout layout_;
  const ChunkReader& reader_;
  const std::stop_token stop_;
  const std::vector<std::uint64_t> offsets_;
  Bytes buffer_ = Bytes(kMaxComparedBytes);
};

void keep_largest_runs(RepeatList& list, const Manifest& manifest) {
  if (list.size() <= kMaxRepeatRuns) return;
  const std::vector<std::uint64_t> offsets = entry_offsets(manifest);
  const auto bytes_of = [&](const RepeatRun& run) {
    return offsets[run.first + run.count] - offsets[run.first];
  };
  std::ranges::nth_element(list, list.begin() + kMaxRepeatRuns, std::greater(), bytes_of);
  list.resize(kMaxRepeatRuns);
  std::ranges::sort(list, {}, &RepeatRun::first);
}

}  // namespace

RepeatList find_repeats(const Manifest& manifest, const ChunkReader& reader,
                        const std::stop_token& stop) {
  std::vector<std::optional<std::uint64_t>> key_of(manifest.entries.size());
  absl::flat_hash_map<std::uint64_t, std::uint32_t> latest;  // entry, by key
  RepeatList list;
  // A run may include entries without bytes, such as the symlinks of a copied subtree.
  const auto extends = [&](const RepeatRun& run, std::uint32_t entry) {
    for (std::uint32_t between = run.first + run.count; between < entry; ++between)
      if (manifest.entries[between].size_bytes > 0) return false;
    return key_of[entry - run.distance] == key_of[entry];
  };
  for (const auto& [entry, key] : RepeatFinder(manifest, reader, stop).find()) {
    key_of[entry] = key;
    const auto [earlier, is_first] = latest.try_emplace(key, entry);
    if (is_first) continue;
    if (!list.empty() && extends(list.back(), entry))
      list.back().count = entry + 1 - list.back().first;
    else
      list.push_back({entry, 1, entry - earlier->second});
    earlier->second = entry;
  }
  keep_largest_runs(list, manifest);
  return list;
}

std::vector<std::uint32_t> first_copies(const Manifest& manifest, const RepeatList& list) {
  const std::vector<Entry>& entries = manifest.entries;
  std::vector<std::uint32_t> firsts(entries.size());
  std::iota(firsts.begin(), firsts.end(), 0);
  for (const RepeatRun& run : list)
    for (std::size_t i = run.first; i < entries.size() && i - run.first < run.count; ++i)
      if (entries[i].size_bytes > 0 &&
          entries[i].size_bytes == entries[i - run.distance].size_bytes)
        firsts[i] = firsts[i - run.distance];
  return firsts;
}

std::vector<std::uint64_t> entry_offsets(const Manifest& manifest) {
  std::vector<std::uint64_t> offsets{0};
  offsets.reserve(manifest.entries.size() + 1);
  for (const Entry& entry : manifest.entries) offsets.push_back(offsets.back() + entry.size_bytes);
  return offsets;
}

RepeatCandidates repeat_candidates(const Manifest& manifest, const Bitfield& missing) {
  const Layout layout = manifest.layout();
  RepeatCandidates found{Bitfield(missing.size())};
  std::vector<std::uint32_t> bytes_in(missing.size());
  absl::flat_hash_set<std::uint64_t> sizes;
  std::uint64_t end = 0;
  for (const Entry& entry : manifest.entries) {
    std::uint64_t at = std::exchange(end, end + entry.size_bytes);
    if (entry.size_bytes == 0 || sizes.insert(entry.size_bytes).second) continue;
    ++found.files;
    for (auto chunk = layout.chunk_at(at); at < end; ++chunk) {
      const std::uint64_t to = std::min(end, layout.offset_of(chunk + 1));
      bytes_in[chunk] += static_cast<std::uint32_t>(to - std::exchange(at, to));
    }
  }
  std::uint64_t saved = 0;
  for (ChunkIndex chunk = missing.next_set(0); chunk < missing.size();
       chunk = missing.next_set(chunk + 1)) {
    if (bytes_in[chunk] == 0 || bytes_in[chunk] < layout.length_of(chunk) / kRepeatedShare)
      continue;
    found.chunks.set(chunk);
    saved += bytes_in[chunk];
  }
  if (saved < std::max({kMinSavedBytes, bytes_of_chunks(layout, missing) / kMinSavedShare,
                        found.files * kMinSavedPerFile}))
    found.chunks = Bitfield(missing.size());
  return found;
}

}  // namespace p2p
