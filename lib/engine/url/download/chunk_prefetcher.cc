#include "engine/url/download/chunk_prefetcher.h"

#include <algorithm>

namespace p2p::engine {
namespace {

constexpr std::uint32_t kPrefetchBytes = 4 * 1024 * 1024;

}  // namespace

Result<ByteView> ChunkPrefetcher::get(ChunkIndex chunk) {
  for (; first_ < chunk && !reads_.empty(); ++first_) reads_.pop_front();
  first_ = chunk;
  const ChunkIndex end =
      std::clamp(end_, chunk + 1, chunk + 1 + kPrefetchBytes / layout_.chunk_bytes);
  for (auto next = static_cast<ChunkIndex>(chunk + reads_.size()); next < end; ++next) {
    const auto read = std::make_shared<std::packaged_task<Result<net::BufferRef>()>>(
        [reader = reader_, pool = pool_, next,
         bytes = layout_.length_of(next)]() -> Result<net::BufferRef> {
          net::BufferRef buffer = pool->take(bytes);
          P2P_TRY(reader->read(next, 0, MutableBytes(buffer->payload(), bytes)));
          return buffer;
        });
    reads_.push_back(read->get_future().share());
    next == chunk ? (*read)() : thread_.post([read] { (*read)(); });
  }
  const Result<net::BufferRef>& buffer = reads_.front().get();
  if (!buffer) return buffer.error();
  return ByteView((*buffer)->payload(), (*buffer)->size());
}

}  // namespace p2p::engine
