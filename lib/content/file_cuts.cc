#include "content/file_cuts.h"

#include <optional>

namespace p2p {
namespace {

// FNV-1a, then the finalizer of SplitMix64, since numbered names differ in few bits.
std::uint64_t cut_hash(const std::string& path) {
  std::uint64_t hash = 0xcbf29ce484222325;
  for (const std::uint8_t byte : bytes_of(path)) hash = (hash ^ byte) * 0x100000001b3;
  hash = (hash ^ (hash >> 30)) * 0xbf58476d1ce4e5b9;
  hash = (hash ^ (hash >> 27)) * 0x94d049bb133111eb;
  return hash ^ (hash >> 31);
}

// `spacing` is H. Without one, only full chunks are cut.
std::vector<std::uint32_t> chunk_lengths(const std::vector<Entry>& entries,
                                         std::uint32_t chunk_bytes,
                                         std::optional<std::uint64_t> spacing) {
  std::vector<std::uint32_t> lengths;
  std::uint64_t uncut = 0;
  const auto cut = [&] {
    lengths.insert(lengths.end(), uncut / chunk_bytes, chunk_bytes);
    if (uncut % chunk_bytes != 0) lengths.push_back(uncut % chunk_bytes);
    uncut = 0;
  };

  for (const Entry& entry : entries) {
    if (spacing && entry.size_bytes >= *spacing) cut();
    uncut += entry.size_bytes;
    if (spacing && cut_hash(entry.path) % *spacing < entry.size_bytes) cut();
  }
  cut();
  return lengths;
}

}  // namespace

ChunkCuts cut_at_files(const std::vector<Entry>& entries, std::uint32_t chunk_bytes,
                       std::size_t max_chunks) {
  for (std::uint64_t spacing = chunk_bytes / 2; spacing <= kMaxContentBytes; spacing *= 2)
    if (const auto lengths = chunk_lengths(entries, chunk_bytes, spacing);
        lengths.size() <= max_chunks)
      return ChunkCuts(lengths);
  return ChunkCuts(chunk_lengths(entries, chunk_bytes, std::nullopt));
}

}  // namespace p2p
