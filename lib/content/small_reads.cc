#include "content/small_reads.h"

#include <algorithm>

#include "content/verified_chunks.h"

namespace p2p {
namespace {

constexpr std::uint32_t kSmallReadWindowBytes = kMaxChecksumBlockBytes;

}  // namespace

Status SmallReads::read(std::uint64_t offset, MutableBytes out, const ReadRun& load,
                        const std::stop_token& stop) {
  if (out.empty() || out.size() >= kChecksumBlockBytes) return load(offset, out);
  const std::uint32_t within = layout_.within_chunk(offset), lead = within % kSmallReadWindowBytes;
  const std::uint32_t bytes = std::min(
      kSmallReadWindowBytes, layout_.length_of(layout_.chunk_at(offset)) - (within - lead));
  if (lead + out.size() > bytes) return load(offset, out);

  const std::uint64_t start = offset - lead;
  Window& window = windows_[start / kSmallReadWindowBytes % windows_.size()];
  const std::lock_guard lock(window.mutex);
  if (window.start != start) {
    window.bytes.resize(bytes);
    window.outcome = load(start, window.bytes);
    window.start = stop.stop_requested() ? std::nullopt : std::optional(start);
  }
  if (window.outcome) std::copy_n(window.bytes.begin() + lead, out.size(), out.begin());
  return window.outcome;
}

ReadRun verified_runs(std::shared_ptr<const Manifest> manifest,
                      std::shared_ptr<const ChunkReader> files) {
  const Layout layout = manifest->layout();
  auto hash_of = [manifest = std::move(manifest)](ChunkIndex i) {
    return manifest->chunk_hashes[i];
  };
  const auto verified = std::make_shared<VerifiedChunks>(
      VerifiedChunks::Config{layout, std::move(hash_of), std::move(files)});
  const ReadRun load = [layout, verified](std::uint64_t offset, MutableBytes out) {
    return read_run(layout, *verified, offset, out);
  };
  return [load, small = std::make_shared<SmallReads>(layout)](std::uint64_t at, MutableBytes out) {
    return small->read(at, out, load);
  };
}

}  // namespace p2p
