// The secret of an invite that expires. It is derived from a cluster key, so a tracker stores
// nothing for it, and it ends when that key is removed. Its bytes are an id, a MAC of 128 bits, and
// zeros.
#pragma once

#include <algorithm>

#include "crypto/derived_key.h"

namespace p2p {

// The expiry in Unix seconds, and eight random bytes. The id is no secret.
inline constexpr std::size_t kInviteIdBytes = 12;
inline constexpr std::size_t kInviteKeyBytes = kInviteIdBytes + 16;

// `id` may be followed by other bytes.
inline Secret invite_key(const Secret& cluster_key, ByteView id) {
  const Secret mac = derive_key("p2p 1 invite", {cluster_key.view(), id.first(kInviteIdBytes)});
  std::array<std::uint8_t, Secret::kSize> bytes{};
  std::copy_n(mac.view().begin(), kInviteKeyBytes, bytes.begin());
  std::copy_n(id.begin(), kInviteIdBytes, bytes.begin());
  return *Secret::from_bytes(bytes);
}

inline std::int64_t invite_expiry(const Secret& key) { return get_u32(key.view().data()); }

}  // namespace p2p
