// SHA-256: what registries, web sites and model hubs name a file by. p2p itself hashes by BLAKE3
// (crypto/digest.h).
#pragma once

#include <optional>
#include <string_view>

#include "base/bytes.h"
#include "base/id.h"
#include "crypto/checksum.h"

namespace p2p {

// Incremental. finish() is its last call.
class Sha256Hasher {
 public:
  void update(ByteView bytes) { hasher_.update(bytes); }
  Sha256 finish() { return *Sha256::from_bytes(bytes_of(hasher_.finish())); }

 private:
  ChecksumHasher hasher_{Checksum::Kind::kSha256, 0};
};

Sha256 sha256_of(ByteView bytes);

// 64 hexadecimal digits, in either case, with or without "sha256:" before them.
std::optional<Sha256> parse_sha256(std::string_view text);

// HMAC-SHA-256 (RFC 2104), with which requests to S3 are signed.
Sha256 hmac_sha256(ByteView key, ByteView message);

}  // namespace p2p
