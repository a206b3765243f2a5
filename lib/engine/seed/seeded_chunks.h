// SeededChunks: reads a seeded path for its peers. Thread-safe.
//
// Peers verify what they receive, and a seeded path is never repaired, so uploads are not hashed at
// first. That changes once a peer or another part of p2p has reported corrupt data. A report may be
// false, so only this host's own hash makes a file a suspect (storage/records/suspects.h).
#pragma once

#include <atomic>
#include <memory>

#include "content/verified_chunks.h"
#include "storage/records/suspects.h"

namespace p2p::engine {

class SeededChunks : public ChunkReader {
 public:
  // `config` must read from `files`.
  SeededChunks(std::shared_ptr<const FileSet> files, VerifiedChunks::Config config,
               OnSuspects on_suspects);

  // For readers on this host, which verify nothing themselves.
  const std::shared_ptr<VerifiedChunks>& verified() const { return verified_; }
  void verify_uploads() { verifies_ = true; }

  Status read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const override;
  bool is_hole(ChunkIndex chunk) const override { return !verifies_ && files_->is_hole(chunk); }
  const MountPoint& mount() const override { return files_->mount(); }

 private:
  const std::shared_ptr<const FileSet> files_;
  std::shared_ptr<VerifiedChunks> verified_;
  std::atomic<bool> verifies_ = false;
};

}  // namespace p2p::engine
