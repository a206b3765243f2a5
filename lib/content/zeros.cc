#include "content/zeros.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <map>
#include <mutex>

#include "crypto/digest.h"

namespace p2p {
namespace {

Digest hash_zeros(std::uint32_t length) {
  static const std::array<std::uint8_t, kMinChunkBytes> kZeros{};
  Hasher hasher;
  for (std::uint32_t done = 0; done < length; done += kMinChunkBytes)
    hasher.update(ByteView(kZeros).first(std::min(kMinChunkBytes, length - done)));
  return hasher.finish();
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
  if (zeros.size() == 0) return zeros;
  const ChunkIndex last = zeros.size() - 1;
  if (manifest.chunk_hashes[last] == zero_chunk_digest(layout.length_of(last))) zeros.set(last);
  if (last == 0) return zeros;
  const Digest whole = zero_chunk_digest(layout.chunk_bytes);
  for (ChunkIndex i = 0; i < last; ++i)
    if (manifest.chunk_hashes[i] == whole) zeros.set(i);
  return zeros;
}

}  // namespace p2p
