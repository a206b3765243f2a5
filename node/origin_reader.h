// OriginReader: reads a blob from its origin in order, and writes each chunk that is wanted to its
// place, with this host's word for it.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <stop_token>

#include "content/bitfield.h"
#include "content/chunk_proofs.h"
#include "content/chunk_reader.h"
#include "net/bandwidth.h"
#include "net/disk_thread.h"
#include "net/loop.h"
#include "origin/read_file.h"

namespace p2p::net {

class OriginReader {
 public:
  struct Config {
    std::shared_ptr<origin::Client> client;
    origin::Request request;
    origin::FileState state;  // that it must have
    Layout layout;
    std::shared_ptr<ChunkWriter> writer;
    std::shared_ptr<ChunkProofs> proofs;
    std::shared_ptr<Bandwidth> bandwidth;                        // whose download limits apply
    std::shared_ptr<std::atomic<std::uint64_t>> received_bytes;  // counts bytes as they arrive
  };
  struct Handlers {
    std::function<void(ChunkIndex)> on_chunk;  // it is on disk
    // All that was wanted was read; or why the origin, or the disk, ended it. Not after stop().
    std::function<void(const Status&)> on_end;
  };
  // Handlers are called on the loop, never within a call. Reads at once.
  OriginReader(Loop& loop, Config config, Bitfield wanted, Handlers handlers);
  ~OriginReader();

  // Other chunks than so far: those that are neither here nor at a neighbour.
  void set_wanted(Bitfield wanted);

 private:
  struct Job;
  std::shared_ptr<Job> job_;
  DiskThread thread_;
};

}  // namespace p2p::net
