// Data like compiled code, and its next version, for tests of prefixes.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/random.h"
#include "crypto/digest.h"
#include "storage/reuse/old_contents.h"
#include "tests/content/memory_content.h"

namespace p2p::test {

// Compresses to about a half, and repeats nothing.
inline std::string program(std::size_t size, std::uint64_t seed) {
  Random random(seed);
  std::string text(size, '\0');
  for (char& byte : text) byte = static_cast<char>('a' + random.below(12));
  return text;
}

// A byte in every 200 differs, so the versions have no segment in common.
inline std::string recompiled(std::string text) {
  for (std::size_t at = 100; at < text.size(); at += 200) text[at] ^= 0x20;
  return text;
}

// A folder in memory. The paths must be in order.
struct MemoryFolder {
  using Files = std::vector<std::pair<std::string, std::string>>;

  explicit MemoryFolder(const Files& files, std::uint32_t chunk_bytes = kMinChunkBytes) {
    auto listing =
        std::make_shared<Manifest>(Manifest{Manifest::Root::kFolder, "folder", chunk_bytes});
    std::string all;
    for (const auto& [path, text] : files) {
      listing->entries.push_back({Entry::Kind::kFile, path, text.size()});
      all += text;
    }
    data = std::make_shared<MemoryContent>(std::move(all), chunk_bytes);
    for (ChunkIndex i = 0; i < data->layout().chunk_count(); ++i)
      listing->chunk_hashes.push_back(chunk_digest(chunk(i)));
    manifest = std::move(listing);
  }

  ByteView chunk(ChunkIndex index) const {
    return data->bytes().subspan(data->layout().offset_of(index), data->layout().length_of(index));
  }
  OpenOldSources as_older() const {
    return [source = OldSource{data->layout(), data, manifest}] { return std::vector{source}; };
  }

  std::shared_ptr<MemoryContent> data;
  std::shared_ptr<const Manifest> manifest;
};

}  // namespace p2p::test
