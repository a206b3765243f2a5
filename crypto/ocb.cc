#include "crypto/ocb.h"

#include <gcrypt.h>

#include <array>
#include <string_view>

#include "absl/strings/escaping.h"
#include "base/check.h"
#include "base/optional_library.h"

namespace p2p {
namespace {

// The first release with vector AES that a supported system has.
constexpr const char* kOldestGcrypt = "1.9.4";

class Gcrypt {
 public:
  Gcrypt() {
    // The version check also initialises the library.
    if (!library_ || !library_.missing().empty() || check_version_(kOldestGcrypt) == nullptr)
      return;
    control_(GCRYCTL_INITIALIZATION_FINISHED, 0);
    is_usable_ = control_(GCRYCTL_FIPS_MODE_P, 0) == 0 && passes_test();
  }

  bool is_usable() const { return is_usable_; }

  bool encrypt(const Secret& key, ByteView nonce, ByteView additional, MutableBytes body,
               MutableBytes tag) const {
    return with_cipher(key, nonce, additional, [&](gcry_cipher_hd_t cipher) {
      return encrypt_(cipher, body.data(), body.size(), nullptr, 0) == 0 &&
             get_tag_(cipher, tag.data(), tag.size()) == 0;
    });
  }

  bool decrypt(const Secret& key, ByteView nonce, ByteView additional, MutableBytes body,
               ByteView tag) const {
    return with_cipher(key, nonce, additional, [&](gcry_cipher_hd_t cipher) {
      return decrypt_(cipher, body.data(), body.size(), nullptr, 0) == 0 &&
             check_tag_(cipher, tag.data(), tag.size()) == 0;
    });
  }

 private:
  // A new handle costs 0.4 microseconds. Kept handles would double a tracker's memory.
  template <typename Work>
  bool with_cipher(const Secret& key, ByteView nonce, ByteView additional, Work work) const {
    gcry_cipher_hd_t cipher = nullptr;
    if (open_(&cipher, GCRY_CIPHER_AES256, GCRY_CIPHER_MODE_OCB, 0) != 0) return false;
    const bool is_done = set_key_(cipher, key.view().data(), key.view().size()) == 0 &&
                         set_nonce_(cipher, nonce.data(), nonce.size()) == 0 &&
                         authenticate_(cipher, additional.data(), additional.size()) == 0 &&
                         cipher_control_(cipher, GCRYCTL_FINALIZE, nullptr, 0) == 0 && work(cipher);
    close_(cipher);  // wipes the key
    return is_done;
  }

  // The body is long enough for the vector code, and ends in a partial block. The tag is OpenSSL's.
  bool passes_test() const {
    constexpr std::string_view kTag = "6e074bb870e6a61593ba2671be55b591";
    const std::array<std::uint8_t, 12> zeros{};
    std::array<std::uint8_t, 16> tag{};
    Bytes body(1000);
    for (std::size_t i = 0; i < body.size(); ++i) body[i] = static_cast<std::uint8_t>(i % 251);
    return encrypt(Secret(), zeros, zeros, body, tag) &&
           absl::BytesToHexString(std::string(text_of(tag))) == kTag &&
           decrypt(Secret(), zeros, zeros, body, tag);
  }

  bool is_usable_ = false;
  OptionalLibrary library_{{"libgcrypt.so.20"}};
#define P2P_GCRYPT(member, name) \
  decltype(&gcry_##name) member = library_.find<decltype(member)>("gcry_" #name)  // NOLINT
  P2P_GCRYPT(check_version_, check_version);
  P2P_GCRYPT(control_, control);
  P2P_GCRYPT(open_, cipher_open);
  P2P_GCRYPT(close_, cipher_close);
  P2P_GCRYPT(set_key_, cipher_setkey);
  P2P_GCRYPT(set_nonce_, cipher_setiv);
  P2P_GCRYPT(authenticate_, cipher_authenticate);
  P2P_GCRYPT(cipher_control_, cipher_ctl);
  P2P_GCRYPT(encrypt_, cipher_encrypt);
  P2P_GCRYPT(decrypt_, cipher_decrypt);
  P2P_GCRYPT(get_tag_, cipher_gettag);
  P2P_GCRYPT(check_tag_, cipher_checktag);
#undef P2P_GCRYPT
};

const Gcrypt& gcrypt() {
  static const Gcrypt library;
  return library;
}

}  // namespace

bool is_ocb_available() { return gcrypt().is_usable(); }

void ocb_encrypt(const Secret& key, ByteView nonce, ByteView additional, MutableBytes body,
                 MutableBytes tag) {
  P2P_CHECK(gcrypt().encrypt(key, nonce, additional, body, tag));
}

bool ocb_decrypt(const Secret& key, ByteView nonce, ByteView additional, MutableBytes body,
                 ByteView tag) {
  return gcrypt().decrypt(key, nonce, additional, body, tag);
}

}  // namespace p2p
