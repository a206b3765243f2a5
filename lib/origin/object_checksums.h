// ObjectChecksums: collects the checksums that a store states for the objects of one listing.
//
// S3 lists none, and Google none for objects with a customer's key. They send one with a whole
// object, or for HEAD. So it costs a request if only ranges were read. Thread-safe.
#pragma once

#include <atomic>
#include <map>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#include "crypto/checksum.h"
#include "origin/checksum_judge.h"
#include "origin/listing.h"
#include "origin/server_traits.h"

namespace p2p::origin {

// S3's own limit.
inline constexpr std::uint32_t kMaxUploadParts = 10'000;

// MD5 is slow, so a larger object is worth a request for another checksum.
inline constexpr std::uint64_t kMaxMd5OnlyBytes = std::uint64_t{8} * 1024 * 1024;

// So many small objects are read at most, to learn whether a server's ETags are MD5s.
inline constexpr std::size_t kMaxEtagProbes = 3;

// The MD5 that a quoted ETag may be. kNone for another form, or a placeholder such as all zeros.
Checksum md5_of_etag(std::string_view etag);

// The checksum of a whole object in these headers, else its ETag if the server is known to make
// that the MD5, else kNone.
Checksum stated_checksum(const Answer& answer);

class ObjectChecksums {
 public:
  explicit ObjectChecksums(std::shared_ptr<const Bucket> bucket) : bucket_(std::move(bucket)) {}

  // Takes note of a successful response. kCorrupt if the object has changed since an earlier one.
  Status on_response(const Object& object, const Answer& answer);
  // Whether the listing or a response has told which checksum the object has, if any.
  bool is_stated(const Object& object);
  // Without a request: the listed ETag of a small object, if it may be the MD5.
  std::optional<Expected> guess(const Object& object);
  // Blocks, unless a response has settled it. kCorrupt if the object was replaced or deleted.
  Result<Expected> find(Client& client, const Request& request, const Object& object,
                        const ListOptions& options);
  // Makes an object unverified whose version was replaced before find() could ask for its parts.
  void waive(const Object& object);
  // Takes over what `earlier` knows of this version of an object.
  void inherit(ObjectChecksums& earlier, const Object& object);
  // Resolves a first doubt about the parts of a checksum. Blocks.
  Result<Expected> reconsider(Client& client, const Request& request, const Object& object,
                              Expected tried, const ListOptions& options);

  // Remembers the smallest objects of the whole listing, for take_probes().
  void choose_probes(const std::vector<Object>& objects);
  // Those of them that have not been compared with their ETags yet.
  std::vector<Object> take_probes();
  void on_etag_compared(const Object& object, bool matches);
  // Whether the ETag of another object of this kind has proved to be its MD5.
  bool has_md5_etag(const Object& object);

  // The objects whose two reads agree, but not with their ETags.
  std::atomic<unsigned> random_etags = 0;
  std::atomic<const ServerTraits*> server = &kUnknownServer;

 private:
  struct Known {
    std::string last_modified;
    bool may_have_md5_etag = false, is_sse_s3 = false;
    std::optional<Expected> expected;
  };
  // A server may use MD5s for only some of these: uploaded in parts or not, with SSE-S3 or not.
  using EtagKind = std::pair<bool, bool>;

  EtagKind etag_kind(const Object& object) const;
  bool is_listed(const Object& object) const;
  std::optional<Expected> known(const Object& object);
  Expected by_etag(const Object& object, const std::string& url);
  Result<Expected> add_parts(Client& client, const Request& request, const Object& object,
                             Expected expected, bool may_guess, const ListOptions& options);

  const std::shared_ptr<const Bucket> bucket_;
  std::mutex mutex_;
  std::map<std::string, Known> known_;  // by path
  std::set<EtagKind> md5_kinds_;
  std::vector<Object> probes_;  // the smallest first
};

}  // namespace p2p::origin
