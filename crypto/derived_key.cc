#include "crypto/derived_key.h"

#include <sodium.h>

namespace p2p {

Secret key_of(const Hasher& hasher) {
  Digest digest = hasher.finish();
  const Secret key = *Secret::from_bytes(digest.view());
  sodium_memzero(digest.bytes.data(), digest.bytes.size());
  return key;
}

Secret derive_key(const char* context, std::initializer_list<ByteView> parts) {
  Hasher hasher = Hasher::derive(context);
  for (const ByteView part : parts) hasher.update(part);
  return key_of(hasher);
}

}  // namespace p2p
