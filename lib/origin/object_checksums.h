// ObjectChecksums: collects the checksums that a store states for the objects of one listing.
//
// S3 lists none, and Google none for objects with a customer's key. They send one with a whole
// object, or for HEAD. So a host that has read ranges, or got the object from peers, sends a HEAD
// request. Thread-safe.
#pragma once

#include <atomic>
#include <map>
#include <mutex>
#include <string>
#include <vector>

#include "crypto/checksum.h"
#include "origin/listing.h"

namespace p2p::origin {

// S3's own limit.
inline constexpr std::uint32_t kMaxUploadParts = 10'000;

// The MD5 that a quoted ETag may be. kNone for another form, or a placeholder such as all zeros.
Checksum md5_of_etag(std::string_view etag);

// The checksum of a whole object in these headers, else its ETag if the server is known to make
// that the MD5, else kNone.
Checksum stated_checksum(const Answer& answer);

class ObjectChecksums {
 public:
  struct Expected {
    Checksum checksum;
    std::vector<std::uint64_t> part_bytes = {};
    // Without a hash: the ETag, if it may be the MD5 or a gateway's constant.
    Checksum unproven = {};
    // While one of these is set, a mismatch is no evidence; see reconsider().
    bool has_guessed_parts = false;
    bool may_be_whole = false;  // the server does not say whether the checksum is composite
    // A client may have set the checksum and changed the object since, as with Azure's Content-MD5.
    bool may_be_stale = false;
    bool may_be_random = false;  // an ETag that the server may have made up
    // If set, the object counts as unverified for this reason, unless it matches `checksum`.
    const char* obstacle = nullptr;

    bool is_tentative() const { return has_guessed_parts || may_be_whole; }
  };

  explicit ObjectChecksums(std::shared_ptr<const Bucket> bucket) : bucket_(std::move(bucket)) {}

  // Takes note of a successful response. kCorrupt if the object has changed since an earlier one.
  Status on_response(const Object& object, const Answer& answer);
  // Blocks, unless a response has settled it. kCorrupt if the object was replaced or deleted.
  Result<Expected> find(Client& client, const Request& request, const Object& object,
                        const ListOptions& options);
  // Makes an object unverified whose version was replaced before find() could ask for its parts.
  void waive(const Object& object);
  // Takes over what `earlier` knows of this version of an object.
  void inherit(ObjectChecksums& earlier, const Object& object);
  // The next way to compute the checksum, after a mismatch with a tentative one. Blocks.
  Result<Expected> reconsider(Client& client, const Request& request, const Object& object,
                              Expected tried, const ListOptions& options);

  // The objects whose two reads agree, but not with their ETags.
  std::atomic<unsigned> random_etags = 0;
  std::atomic<bool> is_minio = false;

 private:
  struct Known {
    std::string last_modified;
    bool may_have_md5_etag = false, is_sse_s3 = false, is_amazon = false;
    std::optional<Expected> expected;
  };
  bool is_listed(const Object& object) const;
  std::optional<Expected> known(const Object& object);
  Result<Expected> add_parts(Client& client, const Request& request, const Object& object,
                             Expected expected, const ListOptions& options);

  const std::shared_ptr<const Bucket> bucket_;
  std::mutex mutex_;
  std::map<std::string, Known> known_;  // by path
};

}  // namespace p2p::origin
