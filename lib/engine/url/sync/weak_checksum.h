// The kind of checksum that a store lists although it does not prove a file's identity.
#pragma once

#include <string>

#include "origin/url.h"
#include "storage/records/url_copy.h"

namespace p2p::engine {

inline WeakChecksum weak_checksum_of(const std::string& url) {
  const auto bucket = origin::parse_bucket_url(url);
  if (!bucket || bucket->store == origin::Store::kS3) return WeakChecksum::kNone;
  return bucket->store == origin::Store::kAzure ? WeakChecksum::kClientMd5 : WeakChecksum::kCrc;
}

}  // namespace p2p::engine
