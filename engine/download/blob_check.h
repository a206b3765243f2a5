// BlobCheck: compares a blob's bytes, in order, with the digests or checksums of its objects.
#pragma once

#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>

#include "content/bitfield.h"
#include "content/chunk_reader.h"
#include "crypto/sha256.h"
#include "net/lifetime.h"
#include "net/loop.h"
#include "origin/listing.h"
#include "origin/s3_checksums.h"
#include "storage/shared_files.h"

namespace p2p::engine {

class BlobCheck {
 public:
  // `finds_sha256`: also hashes a single file that has no digest. `client` asks S3 for checksums,
  // and may be null. So may `shared`, whose files were checked when they were first stored.
  BlobCheck(std::shared_ptr<const origin::Listing> listing, bool finds_sha256,
            std::shared_ptr<origin::Client> client, std::shared_ptr<const SharedFiles> shared);

  // Checks the bytes before `end`. After an error of the disk or the origin, it may be called
  // again.
  Status advance(const Layout& layout, const ChunkReader& reader, std::uint64_t end,
                 const std::stop_token& stop);

  // These are valid after the last byte. kCorrupt names the first object that differs.
  const Status& outcome() const { return outcome_; }
  // The SHA-256 of a single file, if it was hashed.
  const std::optional<Sha256>& sha256() const { return file_sha256_; }

 private:
  Status begin_object(const std::stop_token& stop);
  void end_object();

  const std::shared_ptr<const origin::Listing> listing_;
  const bool finds_sha256_;
  const std::shared_ptr<origin::Client> client_;
  const std::shared_ptr<const SharedFiles> shared_;
  std::size_t object_ = 0;
  std::uint64_t position_ = 0;
  std::optional<std::uint64_t> object_end_;  // once the object is begun
  Checksum expected_;
  std::optional<ChecksumHasher> hasher_;
  std::optional<Sha256Hasher> sha256_;  // if it is wanted, and not the expected kind
  std::optional<Sha256> file_sha256_;
  Status outcome_;
};

// PrefixHash: feeds a BlobCheck with chunks that come in any order. It follows the chunks that are
// there from the first on, so that little is left to hash when the last has come.
class PrefixHash {
 public:
  // `where`: the path that `reader` reads.
  PrefixHash(net::Loop& loop, std::filesystem::path where, Layout layout,
             std::shared_ptr<const ChunkReader> reader, std::shared_ptr<BlobCheck> check);

  PrefixHash(const PrefixHash&) = delete;
  ~PrefixHash() { stop_.request_stop(); }

  // These chunks can be read.
  void advance(const Bitfield& have);
  // All can: `done` is called when the check has had them, or with why they cannot be read. Once.
  void finish(std::function<void(const Status&)> done);

 private:
  struct State;
  void step();
  void on_step();

  net::Loop& loop_;
  const std::filesystem::path where_;
  std::shared_ptr<State> state_;  // of the step that runs, while one does
  ChunkIndex ready_ = 0;          // chunks before it can be read
  bool running_ = false;
  std::function<void(const Status&)> done_;
  std::stop_source stop_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
