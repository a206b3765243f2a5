// PrefixKey: makes the tags by which each side of a connection proves that it has a prefix
// (content/prefix.h). A tag is valid for one connection, direction, use and chunk, so it can be
// neither replayed nor reflected.
#pragma once

#include <array>
#include <cstdint>

#include "crypto/digest.h"

namespace p2p {

class PrefixKey {
 public:
  // The receiver of a chunk proves first, in its offer. The sender then proves in each frame.
  enum class Use : std::uint8_t { kOffer = 0, kFrame = 1 };

  PrefixKey() = default;
  // `secret` is Session::parallel_connections.
  PrefixKey(const Secret& secret, bool is_initiator)
      : secret_(secret), is_initiator_(is_initiator) {}

  std::uint64_t own_tag(Use use, std::uint32_t chunk, const Digest& prefix) const {
    return tag(is_initiator_, use, chunk, prefix);
  }
  std::uint64_t peer_tag(Use use, std::uint32_t chunk, const Digest& prefix) const {
    return tag(!is_initiator_, use, chunk, prefix);
  }

 private:
  std::uint64_t tag(bool by_initiator, Use use, std::uint32_t chunk, const Digest& prefix) const {
    Hasher hasher = Hasher::keyed(secret_);
    hasher.update(bytes_of(std::string_view("prefix")))
        .update_number(static_cast<std::uint8_t>(by_initiator))
        .update_number(static_cast<std::uint8_t>(use))
        .update_number(chunk)
        .update(prefix.view());
    return get_u64(hasher.finish().bytes.data());
  }

  Secret secret_;
  bool is_initiator_ = false;
};

}  // namespace p2p
