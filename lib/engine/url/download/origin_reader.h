// OriginReader: reads the wanted chunks of a blob from its origin, signs them and stores them.
//
// It begins with one plain GET, as any client would. Further connections read ranges of the same
// version while they raise the rate. If the origin rejects them, the first connection does the
// rest. The ranges of a bucket are longer while no read or peer waits.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "content/bitfield.h"
#include "content/chunk_proofs.h"
#include "content/chunk_reader.h"
#include "engine/url/download/object_sources.h"
#include "net/disk_thread.h"
#include "net/loop.h"
#include "net/transport/bandwidth.h"
#include "origin/listing.h"
#include "os/resources.h"
#include "storage/reuse/reuse_plan.h"

namespace p2p::engine {

class AccessCheck;

// The state that the readers of one process share. Used on the loop only, but for `forwarded`.
struct OriginHost {
  std::shared_ptr<origin::Client> client;
  unsigned connections = 1;  // divided among the readers, but each gets at least one
  unsigned readers = 0;
  std::uint64_t buffer_bytes = pool_sizes().origin_buffer_bytes;  // also divided among them
  // Files that a mirror streams past the store. Each takes one of the connections.
  std::shared_ptr<std::atomic<unsigned>> forwarded = std::make_shared<std::atomic<unsigned>>();
};

class OriginReader {
 public:
  struct Config {
    std::shared_ptr<OriginHost> host;
    std::shared_ptr<const origin::Listing> listing;
    Layout layout;
    std::shared_ptr<ChunkWriter> writer;
    std::shared_ptr<ChunkProofs> proofs;
    std::shared_ptr<net::Bandwidth> bandwidth;                   // whose download limits apply
    std::shared_ptr<std::atomic<std::uint64_t>> received_bytes;  // counts bytes as they arrive
    std::shared_ptr<const ReusePlan> reuse = nullptr;  // of a partial chunk, only the rest is read
    std::shared_ptr<ObjectSources> sources = std::make_shared<ObjectSources>();
    std::shared_ptr<AccessCheck> access = nullptr;  // see BlobSource
  };
  struct Handlers {
    std::function<void(ChunkIndex)> on_chunk;  // it is on disk
    // All wanted chunks were read, or the origin or the disk has failed. An object of a folder that
    // has changed is reported only after all others were read.
    std::function<void(const Status&)> on_end;
    // A chunk could not be written. It is called before on_end.
    std::function<void(const Error&)> on_store_failed;
  };
  // Starts at once. Handlers are called on the loop, never within a call, and may destroy this.
  OriginReader(net::Loop& loop, Config config, Bitfield wanted, Handlers handlers);
  ~OriginReader();

  // The chunks that are neither here nor at a neighbour.
  void set_wanted(Bitfield wanted);
  // Chunks that reads wait for, the most urgent first.
  void set_urgent(std::vector<ChunkIndex> chunks);
  // Call it with each tick while a neighbour lacks chunks.
  void on_peer_waiting(Time now);
  // Call it several times a second.
  void tick(Time now);
  // The chunks that have bytes of changed objects.
  Bitfield spoiled() const;

  struct Health {
    bool awaits_quota = false;            // see origin::rate_limit_pause()
    std::optional<Error> failed_attempt;  // while it retries a request, until data arrives again
    std::string last_error;               // also with Retry-After, which is no failed attempt
  };
  Health health() const;

 private:
  struct Job;
  class Connection;
  unsigned limit() const;
  void open_connections();
  void report_stored();
  void on_connection_end(const Status& outcome);

  const Handlers handlers_;
  const std::shared_ptr<Job> job_;  // shared with the connections' threads
  net::Timer poll_timer_;
  net::DiskThread threads_;
};

}  // namespace p2p::engine
