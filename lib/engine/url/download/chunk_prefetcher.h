// ChunkPrefetcher: reads chunks in ascending order, ahead of its caller and on another thread.
#pragma once

#include <deque>
#include <future>
#include <memory>

#include "content/chunk_reader.h"
#include "content/layout.h"
#include "net/connection/chunk_buffer.h"
#include "net/disk_thread.h"

namespace p2p::engine {

class ChunkPrefetcher {
 public:
  // Chunks from `end` on are read only by get() itself.
  ChunkPrefetcher(std::shared_ptr<const ChunkReader> reader, const Layout& layout, ChunkIndex end)
      : reader_(std::move(reader)), layout_(layout), end_(end) {}

  // Blocks. `chunk` must not be below that of the last call. The bytes are valid until the next.
  Result<ByteView> get(ChunkIndex chunk);

 private:
  const std::shared_ptr<const ChunkReader> reader_;
  const Layout layout_;
  const ChunkIndex end_;
  const std::shared_ptr<net::BufferPool> pool_ = std::make_shared<net::BufferPool>();
  ChunkIndex first_ = 0;  // of reads_
  std::deque<std::shared_future<Result<net::BufferRef>>> reads_;
  net::DiskThread thread_;
};

}  // namespace p2p::engine
