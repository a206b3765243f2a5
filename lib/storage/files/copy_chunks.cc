#include "storage/files/copy_chunks.h"

#include <algorithm>
#include <mutex>

#include "os/on_threads.h"

namespace p2p {

// A thread copies up to this much in a row. In a folder, threads then seldom spin on one file's
// lock.
constexpr std::uint64_t kMaxCopyRunBytes = std::uint64_t{16} * 1024 * 1024;

Result<Bitfield> copy_chunks(const Layout& layout, const Bitfield& chunks, const CopyChunk& copy,
                             const std::stop_token& stop, unsigned threads) {
  const std::uint64_t run_chunks =
      std::clamp<std::uint64_t>(chunks.count() / threads, 1,
                                std::max<std::uint64_t>(kMaxCopyRunBytes / layout.chunk_bytes, 1));
  std::vector<std::vector<ChunkIndex>> runs;
  for (ChunkIndex i = chunks.next_set(0); i < chunks.size(); i = chunks.next_set(i + 1)) {
    if (runs.empty() || i - runs.back().front() >= run_chunks) runs.emplace_back();
    runs.back().push_back(i);
  }

  std::mutex mutex;  // guards `outcome`
  Result<Bitfield> outcome = Bitfield(chunks.size());
  for_each_index(threads, runs.size(), [&](std::size_t run) {
    Bytes block;
    return std::ranges::all_of(runs[run], [&](ChunkIndex chunk) {
      if (stop.stop_requested()) return false;
      block.resize(layout.length_of(chunk));
      const Result<bool> copied = copy(chunk, block);
      const std::lock_guard lock(mutex);
      if (outcome && !copied) outcome = copied.error();
      if (outcome && *copied) outcome->set(chunk);
      return outcome.has_value();
    });
  });
  return stop.stop_requested() ? interrupted_error("interrupted") : outcome;
}

}  // namespace p2p
