// AES-256-OCB (RFC 7253) by the host's libgcrypt, which is opened at run time. It uses the vector
// AES instructions, and then is over three times as fast as AES-GCM in OpenSSL 3.0.
//
// The functions are thread-safe and work in place. `nonce` has 12 bytes and `tag` 16.
#pragma once

#include "base/bytes.h"
#include "crypto/keys.h"

namespace p2p {

// False if the library is missing, too old or in FIPS mode, or fails a known-answer test. The other
// functions must then not be called.
bool is_ocb_available();

// No nonce may be used twice with one key.
void ocb_encrypt(const Secret& key, ByteView nonce, ByteView additional, MutableBytes body,
                 MutableBytes tag);
// Returns false if the data was modified; the body is then undefined.
bool ocb_decrypt(const Secret& key, ByteView nonce, ByteView additional, MutableBytes body,
                 ByteView tag);

}  // namespace p2p
