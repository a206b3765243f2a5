#include "crypto/signature.h"

#include <sodium.h>

#include <algorithm>

#include "base/check.h"

namespace p2p {

std::optional<Signature> Signature::from_bytes(ByteView view) {
  if (view.size() != kSize) return std::nullopt;
  Signature signature;
  std::copy(view.begin(), view.end(), signature.bytes.begin());
  return signature;
}

Signer Signer::random() { return from_seed(Secret::random()); }

Signer Signer::from_seed(const Secret& seed) {
  static_assert(
      crypto_sign_SEEDBYTES == Secret::kSize && crypto_sign_PUBLICKEYBYTES == SignerId::kSize &&
      crypto_sign_SECRETKEYBYTES == sizeof(key_) && crypto_sign_BYTES == Signature::kSize);
  Signer signer;
  P2P_CHECK(crypto_sign_seed_keypair(signer.id_.bytes.data(), signer.key_.data(),
                                     seed.view().data()) == 0);
  return signer;
}

Signer::~Signer() { sodium_memzero(key_.data(), key_.size()); }

Signature Signer::sign(ByteView message) const {
  Signature signature;
  P2P_CHECK(crypto_sign_detached(signature.bytes.data(), nullptr, message.data(), message.size(),
                                 key_.data()) == 0);
  return signature;
}

bool is_signed_by(const SignerId& signer, ByteView message, const Signature& signature) {
  return crypto_sign_verify_detached(signature.bytes.data(), message.data(), message.size(),
                                     signer.bytes.data()) == 0;
}

}  // namespace p2p
