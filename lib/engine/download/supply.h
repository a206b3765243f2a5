// Supply: where one download gets its manifest and its data, apart from the swarm's chunks.
//
//   link_supply()  the manifest has the hashes of all chunks, so any old data can be matched
//   blob_supply()  the origin has the data, old files are found by their objects' ids, and only a
//                  check of the whole proves the result
//
// Order of calls: configure(), begin(), check() after the last chunk, and stop(), which may come
// at any point. From begin() on, a supply calls the Download's take_manifest(), open_store() and
// start_transfer(), with its steps of reuse in between. Its function reuse() lists those in order.
#pragma once

#include "engine/download/checkpointer.h"
#include "engine/download/destination.h"
#include "engine/download/stall_detector.h"
#include "engine/url/download/blob_fetch.h"

namespace p2p::engine {

inline constexpr Duration kProgressInterval = std::chrono::milliseconds(100);

class Supply : protected DownloadParts {
 public:
  explicit Supply(const DownloadParts& parts) : DownloadParts(parts) {}
  virtual ~Supply() = default;

  virtual void configure(node::SessionConfig& config, node::SessionHandlers& handlers) = 0;
  virtual void begin() = 0;
  // Returns the time until the next call.
  virtual Duration tick(Time now) = 0;
  virtual void on_chunk(ChunkIndex chunk) = 0;
  // As peer::Swarm::set_reading(). `is_sampled`: a mount reads only some blocks of an object.
  virtual void set_reading(std::vector<ChunkIndex> chunks, bool only, bool is_sampled) = 0;
  // Whether the stored chunks, which are all that are needed, may be committed.
  virtual void check(OnDone done) { done({}); }
  // Closes the store, after it has dropped what a later download must not resume.
  virtual void stop(const Status& outcome, std::function<void()> on_closed) = 0;

  // A consumer offers a source that this download cannot take, or has withdrawn its own.
  virtual bool needs_restart() const = 0;
  // Whether a later download can resume from the open store.
  virtual bool keeps_data() const { return true; }
  // Whether a read may go on waiting for this chunk.
  virtual bool is_offered(ChunkIndex) const { return true; }
  // These add to what the swarm has reported.
  virtual void describe(StallDetector::Observation& seen) const = 0;
  virtual void describe(FetchProgress& progress) const = 0;

 protected:
  // It has come after the download began.
  bool is_late(const Consumer& consumer) const { return consumer.number >= first_late_; }

 private:
  const std::uint64_t first_late_ = consumers.next_number();
};

std::unique_ptr<Supply> link_supply(const DownloadParts& parts);
// `blob` must outlive it.
std::unique_ptr<Supply> blob_supply(const DownloadParts& parts, BlobFetch& blob);

}  // namespace p2p::engine
