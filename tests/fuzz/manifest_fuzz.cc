// Whatever bytes are taken for a manifest are its one encoding, and what it says is within bounds.
#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "base/check.h"
#include "content/group_marks.h"
#include "content/manifest.h"
#include "content/private_entries.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const p2p::ByteView bytes(data, size);
  const auto manifest = p2p::decode_manifest(bytes);
  if (!manifest.has_value()) return 0;
  const p2p::Bytes encoded = p2p::encode_manifest(*manifest);
  P2P_CHECK(std::equal(bytes.begin(), bytes.end(), encoded.begin(), encoded.end()));
  const p2p::Layout layout = manifest->layout();
  P2P_CHECK(layout.total_bytes <= p2p::kMaxContentBytes);
  P2P_CHECK(layout.chunk_count() == manifest->chunk_hashes.size());
  for (p2p::ChunkIndex i = 0; i < layout.chunk_count(); ++i) {
    P2P_CHECK(layout.length_of(i) > 0 && layout.length_of(i) <= layout.chunk_bytes);
    P2P_CHECK(layout.chunk_at(layout.end_of(i) - 1) == i);
  }
  const auto [first, second] = p2p::first_colliding_paths(*manifest);
  P2P_CHECK(first.empty() == second.empty());
  P2P_CHECK(p2p::private_entries(*manifest).size() == manifest->entries.size());
  P2P_CHECK(p2p::has_private_marks(*manifest) ==
            (p2p::has_private_top(*manifest) || !p2p::marks_below_top(*manifest).empty()));

  const std::string groups = p2p::encode_group_marks(*manifest);
  P2P_CHECK(!groups.empty() || p2p::version_of(*manifest) <= 5);
  p2p::Manifest again = *manifest;
  p2p::set_all_marks(again, p2p::Audience::kOwner);
  P2P_CHECK(p2p::apply_group_marks(groups, again) == !groups.empty());
  P2P_CHECK(again == *manifest);
  return 0;
}
