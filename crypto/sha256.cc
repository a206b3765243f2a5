#include "crypto/sha256.h"

#include <sodium.h>

#include "base/hex_id.h"
#include "base/text.h"

namespace p2p {

Sha256 sha256_of(ByteView bytes) {
  Sha256Hasher hasher;
  hasher.update(bytes);
  return hasher.finish();
}

std::optional<Sha256> parse_sha256(std::string_view text) {
  constexpr std::string_view kPrefix = "sha256:";
  if (text.starts_with(kPrefix)) text.remove_prefix(kPrefix.size());
  return id_of_hex<Sha256>(lower_case(text));
}

Sha256 hmac_sha256(ByteView key, ByteView message) {
  crypto_auth_hmacsha256_state state;
  crypto_auth_hmacsha256_init(&state, key.data(), key.size());
  crypto_auth_hmacsha256_update(&state, message.data(), message.size());
  Sha256 code;
  crypto_auth_hmacsha256_final(&state, code.bytes.data());
  return code;
}

}  // namespace p2p
