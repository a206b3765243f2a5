// Keys that are derived by hashing.
#pragma once

#include "crypto/digest.h"
#include "crypto/keys.h"

namespace p2p {

// The hash as a key; nothing of it stays in memory besides.
Secret key_of(const Hasher& hasher);
Secret derive_key(const char* context, std::initializer_list<ByteView> parts);

}  // namespace p2p
