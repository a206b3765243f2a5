#include "content/zeros.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <map>
#include <mutex>

#include "crypto/digest.h"

namespace p2p {
namespace {

// Returns the hash of all bytes so far.
Digest add_zeros(Hasher& hasher, std::uint32_t length) {
  static const std::array<std::uint8_t, kMinChunkBytes> kZeros{};
  for (std::uint32_t done = 0; done < length; done += kMinChunkBytes)
    hasher.update(ByteView(kZeros).first(std::min(kMinChunkBytes, length - done)));
  return hasher.finish();
}

Digest hash_zeros(std::uint32_t length) {
  Hasher hasher;
  return add_zeros(hasher, length);
}

}  // namespace

bool is_all_zeros(ByteView bytes) {
  return bytes.empty() ||
         (bytes[0] == 0 && std::memcmp(bytes.data(), bytes.data() + 1, bytes.size() - 1) == 0);
}

Digest zero_chunk_digest(std::uint32_t length) {
  if (!is_valid_chunk_size(length)) return hash_zeros(length);
  static std::mutex mutex;
  static auto& known = *new std::map<std::uint32_t, Digest>;  // threads may outlive main()
  const std::lock_guard lock(mutex);
  if (!known.contains(length)) known[length] = hash_zeros(length);
  return known[length];
}

Bitfield zero_chunks(const Manifest& manifest) {
  const Layout layout = manifest.layout();
  Bitfield zeros(layout.chunk_count());
  std::vector<std::pair<std::uint32_t, ChunkIndex>> shorter;
  const Digest whole = zero_chunk_digest(layout.chunk_bytes);
  for (ChunkIndex i = 0; i < zeros.size(); ++i)
    if (layout.length_of(i) < layout.chunk_bytes)
      shorter.emplace_back(layout.length_of(i), i);
    else if (manifest.chunk_hashes[i] == whole)
      zeros.set(i);

  // In this order, one pass over a chunk of zeros gives the hashes of all lengths.
  std::ranges::sort(shorter);
  Hasher hasher;
  for (std::uint32_t hashed = 0; const auto& [length, chunk] : shorter)
    if (manifest.chunk_hashes[chunk] == add_zeros(hasher, length - std::exchange(hashed, length)))
      zeros.set(chunk);
  return zeros;
}

}  // namespace p2p
