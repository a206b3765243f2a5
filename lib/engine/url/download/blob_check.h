// BlobCheck: compares a blob's objects with their digests or checksums while its chunks arrive.
//
// A digest needs its object's bytes in order. So the objects are divided into runs, each run is
// hashed up to its first missing chunk, and several runs are hashed at once.
//
// Order of calls: advance() any number of times, finish(), perhaps accept_postponed(), and
// check_rest(). An object is postponed if its checksum would cost a request, since another host may
// have verified it by the end.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <stop_token>
#include <vector>

#include "content/chunk_reader.h"
#include "crypto/sha256.h"
#include "net/lifetime.h"
#include "net/loop.h"
#include "net/transport/bandwidth.h"
#include "origin/client.h"
#include "origin/listing.h"
#include "storage/reuse/shared_files.h"

namespace p2p::engine {

// The objects that differ from their digests or checksums.
struct Mismatch {
  std::set<std::string> paths;
  Bitfield chunks;  // that have any of their bytes
};

class BlobCheck {
 public:
  struct Config {
    std::shared_ptr<const origin::Listing> listing;
    Layout layout;
    std::shared_ptr<const ChunkReader> reader;
    bool finds_sha256 = false;               // also hashes a single file that has no digest
    std::shared_ptr<origin::Client> client;  // asks S3 for checksums; may be null
    // Its files were checked when they were first stored. May be null.
    std::shared_ptr<const SharedFiles> shared;
    std::shared_ptr<net::Bandwidth> bandwidth;  // for second reads
    unsigned connections = 1;
    // Whether no other host can be expected to verify the data. Then only small objects are
    // postponed. Thread-safe.
    std::function<bool()> is_first_reader;
  };

  // Gets an error if the disk or the origin has failed.
  using OnChecked = std::function<void(const Status&)>;

  BlobCheck(net::Loop& loop, Config config);
  BlobCheck(const BlobCheck&) = delete;
  ~BlobCheck() { stop_.request_stop(); }

  // These chunks can be read.
  void advance(const Bitfield& have);
  // All can.
  void finish(OnChecked done);
  std::vector<std::size_t> postponed() const;
  void accept_postponed(const std::function<bool(std::size_t object)>& is_verified);
  // `doubts_etags`: an object without a checksum must match an ETag that looks like an MD5.
  void check_rest(bool doubts_etags, OnChecked on_checked);

  // These are valid after that. kCorrupt names the first object that differs.
  Status outcome() const;
  Mismatch mismatch() const;
  // For the user, if the origin's checksum of an object could not be verified. Else empty.
  std::string warning() const;
  // The SHA-256 of a single file, if it was hashed.
  std::optional<Sha256> sha256() const;

 private:
  class Run;

  void step();
  void judge_etags(OnChecked done);

  const std::shared_ptr<const Config> config_;
  std::vector<std::shared_ptr<Run>> runs_;
  Bitfield have_;
  unsigned running_ = 0;
  bool is_finishing_ = false;
  Status failure_;
  OnChecked done_;
  std::stop_source stop_;
  net::Loop& loop_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
