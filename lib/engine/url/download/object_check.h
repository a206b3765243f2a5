// ObjectCheck: compares one downloaded object with its checksum, and resolves the doubts about a
// mismatch. Its calls block.
//
// Order of calls: update() or update_in_parallel() for all bytes in order, then finish(). After
// Verdict::kReadAgain, the same again. An error is final.
#pragma once

#include <optional>
#include <stop_token>

#include "crypto/sha256.h"
#include "net/transport/bandwidth.h"
#include "origin/object_checksums.h"
#include "storage/records/file_index.h"

namespace p2p::engine {

inline constexpr Duration kChecksumTimeout = std::chrono::seconds(30);

class ObjectCheck {
 public:
  struct Config {
    const origin::Listing& listing;
    const origin::Object& object;
    origin::Client* client;                     // may be null if there are no doubts
    std::shared_ptr<net::Bandwidth> bandwidth;  // for a second read
    bool finds_sha256;
  };

  ObjectCheck(Config config, origin::Expected expected);

  bool needs_bytes() const { return hasher_ || sha256_; }
  // Offsets are those of the object.
  void update(std::uint64_t offset, ByteView bytes);
  bool is_parallel(ChecksumHasher::Range range) const;
  bool update_in_parallel(ChecksumHasher::Range range, const ReadAt& read,
                          const std::stop_token& stop);
  // Doubt::kListedEtag stays for the caller to resolve.
  Result<origin::Verdict> finish(const std::stop_token& stop);

  const origin::Expected& expected() const { return expected_; }

  // Reads small objects of the listing until one shows that the server's ETags are MD5s.
  static Status probe_etags(const origin::Listing& listing, origin::Client& client,
                            const std::shared_ptr<net::Bandwidth>& bandwidth,
                            const std::stop_token& stop);

  // These are valid after finish().
  const std::optional<Sha256>& sha256() const { return found_sha256_; }
  Error mismatch_error() const;

 private:
  void restart();
  Result<std::string> hash_at_origin(const std::stop_token& stop) const;
  Status resolve_etag(const std::stop_token& stop);

  Config config_;
  origin::Expected expected_;
  std::optional<ChecksumHasher> hasher_;
  std::optional<Sha256Hasher> sha256_;
  std::string found_;
  std::optional<Sha256> found_sha256_;
};

}  // namespace p2p::engine
