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
    OptionalLibrary library({"libgcrypt.so.20"});
    if (!library) return;
    decltype(&gcry_check_version) check_version = nullptr;
    decltype(&gcry_control) control = nullptr;
    check_version = library.find<decltype(check_version)>("gcry_check_version");
    control = library.find<decltype(control)>("gcry_control");
    open_ = library.find<decltype(open_)>("gcry_cipher_open");
    close_ = library.find<decltype(close_)>("gcry_cipher_close");
    set_key_ = library.find<decltype(set_key_)>("gcry_cipher_setkey");
    set_nonce_ = library.find<decltype(set_nonce_)>("gcry_cipher_setiv");
    authenticate_ = library.find<decltype(authenticate_)>("gcry_cipher_authenticate");
    cipher_control_ = library.find<decltype(cipher_control_)>("gcry_cipher_ctl");
    encrypt_ = library.find<decltype(encrypt_)>("gcry_cipher_encrypt");
    decrypt_ = library.find<decltype(decrypt_)>("gcry_cipher_decrypt");
    get_tag_ = library.find<decltype(get_tag_)>("gcry_cipher_gettag");
    check_tag_ = library.find<decltype(check_tag_)>("gcry_cipher_checktag");
    // The version check also initialises the library.
    if (!library.missing().empty() || check_version(kOldestGcrypt) == nullptr) return;
    control(GCRYCTL_INITIALIZATION_FINISHED, 0);
    is_usable_ = control(GCRYCTL_FIPS_MODE_P, 0) == 0 && passes_test();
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
  decltype(&gcry_cipher_open) open_ = nullptr;
  decltype(&gcry_cipher_close) close_ = nullptr;
  decltype(&gcry_cipher_setkey) set_key_ = nullptr;
  decltype(&gcry_cipher_setiv) set_nonce_ = nullptr;
  decltype(&gcry_cipher_authenticate) authenticate_ = nullptr;
  decltype(&gcry_cipher_ctl) cipher_control_ = nullptr;
  decltype(&gcry_cipher_encrypt) encrypt_ = nullptr;
  decltype(&gcry_cipher_decrypt) decrypt_ = nullptr;
  decltype(&gcry_cipher_gettag) get_tag_ = nullptr;
  decltype(&gcry_cipher_checktag) check_tag_ = nullptr;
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
