#include "crypto/git_hash.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>

#include <array>

#include "absl/strings/escaping.h"
#include "base/check.h"

namespace p2p {

GitHasher::GitHasher(std::uint64_t file_bytes)
    : context_(EVP_MD_CTX_new(),
               [](void* context) { EVP_MD_CTX_free(static_cast<EVP_MD_CTX*>(context)); }) {
  P2P_CHECK(context_ != nullptr);
  P2P_CHECK(OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, nullptr) ==
            1);
  P2P_CHECK(EVP_DigestInit_ex(static_cast<EVP_MD_CTX*>(context_.get()), EVP_sha1(), nullptr) == 1);
  update(bytes_of("blob " + std::to_string(file_bytes) + '\0'));
}

void GitHasher::update(ByteView bytes) {
  P2P_CHECK(
      EVP_DigestUpdate(static_cast<EVP_MD_CTX*>(context_.get()), bytes.data(), bytes.size()) == 1);
}

std::string GitHasher::finish() {
  std::array<std::uint8_t, kGitHashDigits / 2> digest{};
  P2P_CHECK(EVP_DigestFinal_ex(static_cast<EVP_MD_CTX*>(context_.get()), digest.data(), nullptr) ==
            1);
  return absl::BytesToHexString(std::string(text_of(digest)));
}

}  // namespace p2p
