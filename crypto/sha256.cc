#include "crypto/sha256.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <sodium.h>

#include "base/check.h"
#include "base/hex_id.h"
#include "base/text.h"

namespace p2p {
namespace {

const EVP_MD* sha256() {
  static const EVP_MD* const found = [] {
    P2P_CHECK(OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, nullptr) ==
              1);
    const EVP_MD* const fetched = EVP_MD_fetch(nullptr, "SHA256", nullptr);
    P2P_CHECK(fetched != nullptr);
    return fetched;
  }();
  return found;
}

}  // namespace

void Sha256Hasher::Free::operator()(void* context) const {
  EVP_MD_CTX_free(static_cast<EVP_MD_CTX*>(context));
}

Sha256Hasher::Sha256Hasher() : context_(EVP_MD_CTX_new()) {
  P2P_CHECK(context_ != nullptr);
  P2P_CHECK(EVP_DigestInit_ex(static_cast<EVP_MD_CTX*>(context_.get()), sha256(), nullptr) == 1);
}

void Sha256Hasher::update(ByteView bytes) {
  P2P_CHECK(
      EVP_DigestUpdate(static_cast<EVP_MD_CTX*>(context_.get()), bytes.data(), bytes.size()) == 1);
}

Sha256 Sha256Hasher::finish() {
  Sha256 digest;
  unsigned int length = 0;
  P2P_CHECK(EVP_DigestFinal_ex(static_cast<EVP_MD_CTX*>(context_.get()), digest.bytes.data(),
                               &length) == 1 &&
            length == Sha256::kSize);
  return digest;
}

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
