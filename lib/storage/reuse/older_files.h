// OlderFiles: the predecessors of a content's files in its older versions, from which prefixes are
// read (content/prefix.h). The versions need not be intact. Thread-safe.
#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <vector>

#include "content/prefix.h"
#include "crypto/prefix_key.h"
#include "storage/reuse/old_contents.h"

namespace p2p {

// A prefix that the receiver has proved to have.
struct ProvenPrefix {
  Bytes bytes;
  std::uint64_t tag = 0;  // the sender's proof
};

class OlderFiles {
 public:
  // Each further version would cost a sender one more read for an offer that matches none.
  static constexpr std::size_t kMaxVersions = 3;

  struct Version {
    std::uint32_t source = 0;  // its index among the opened sources
    OldSource old;
    std::vector<ByteRun> predecessors;  // in `old`, for each entry of the content; may be empty
  };
  using Versions = std::vector<Version>;

  // The first use calls `open`. After a failure there is no version.
  OlderFiles(std::shared_ptr<const Manifest> manifest, OpenOldSources open)
      : manifest_(std::move(manifest)), open_(std::move(open)) {}

  const Manifest& manifest() const { return *manifest_; }
  // Releases the files once the running reads have ended. No prefix is found afterwards.
  void close();
  bool is_closed() const;

  // The rest blocks.
  std::shared_ptr<const Versions> versions() const;
  // Nothing if the version lacks a span or cannot be read, or above max_prefix_bytes().
  std::optional<Bytes> read(const Version& version, std::span<const PrefixSpan> spans) const;
  // Returns the offered prefix if a version has the bytes that the offer's tag proves.
  std::optional<ProvenPrefix> find(const PrefixOffer& offer, const PrefixKey& key) const;

 private:
  const std::shared_ptr<const Manifest> manifest_;
  const std::uint64_t max_bytes_ = max_prefix_bytes(manifest_->layout());
  mutable std::once_flag opening_;
  mutable std::mutex mutex_;  // guards the rest
  mutable OpenOldSources open_;
  mutable std::shared_ptr<const Versions> versions_ = std::make_shared<Versions>();
  bool is_closed_ = false;
};

}  // namespace p2p
