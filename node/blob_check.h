// BlobCheck: compares a blob's bytes, in order, with the digests of its objects.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>

#include "crypto/git_hash.h"
#include "crypto/sha256.h"
#include "origin/listing.h"

namespace p2p::net {

class BlobCheck {
 public:
  // `finds_sha256`: also hashes a single file that has no digest.
  BlobCheck(std::shared_ptr<const origin::Listing> listing, bool finds_sha256);

  // False if there is nothing to hash.
  bool needs_bytes() const;
  void update(ByteView bytes);

  // These are valid after the last byte. kCorrupt names the first object that differs.
  const Status& outcome() const { return outcome_; }
  // The SHA-256 of a single file, if it was hashed.
  const std::optional<Sha256>& sha256() const { return file_sha256_; }

 private:
  void begin_object();
  void end_object();

  const std::shared_ptr<const origin::Listing> listing_;
  const bool finds_sha256_;
  std::size_t object_ = 0;
  std::uint64_t left_ = 0;  // bytes of that object
  std::optional<Sha256Hasher> sha256_;
  std::optional<GitHasher> git_hash_;
  std::optional<Sha256> file_sha256_;
  Status outcome_;
};

}  // namespace p2p::net
