// HMAC-SHA-256 (RFC 2104), with which requests to S3 are signed.
#pragma once

#include "base/bytes.h"
#include "base/id.h"

namespace p2p {

Sha256 hmac_sha256(ByteView key, ByteView message);

}  // namespace p2p
