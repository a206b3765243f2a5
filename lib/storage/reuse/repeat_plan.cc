#include "storage/reuse/repeat_plan.h"

#include <algorithm>
#include <utility>

namespace p2p {
namespace {

// The depth that a chunk may have grows with its position. With a fixed limit the first chunks
// would use it up, and none of the later ones could be a source.
constexpr std::uint32_t kFirstRepeatDepth = 4;

// For each entry, the identical file to copy it from, which may be itself: the first one that is
// here, or else the first that is going to be.
std::vector<std::uint32_t> choose_originals(const Manifest& manifest, const RepeatList& list,
                                            const RepeatPlan::Chunks& chunks,
                                            const std::vector<std::uint64_t>& offsets) {
  enum Presence : std::uint8_t { kNever, kLater, kHere };
  std::vector<std::uint32_t> originals = first_copies(manifest, list), best = originals;
  const Layout layout = manifest.layout();
  std::vector<Presence> presence(originals.size(), kHere);
  for (std::uint32_t entry = 0; entry < originals.size(); ++entry) {
    const std::uint64_t end = offsets[entry] + manifest.entries[entry].size_bytes;
    for (auto [chunk, past] = layout.chunks_touching(offsets[entry], end); chunk < past; ++chunk)
      if (!chunks.have.test(chunk))
        presence[entry] = std::min(presence[entry], chunks.missing.test(chunk) ? kLater : kNever);
    std::uint32_t& chosen = best[originals[entry]];
    if (presence[entry] > presence[chosen]) chosen = entry;
  }
  for (std::uint32_t& original : originals) original = best[original];
  return originals;
}

// Takes runs in ascending order, each within one chunk and with one source.
class RepeatPlanner {
 public:
  RepeatPlanner(const Layout& layout, const RepeatPlan::Chunks& chunks)
      : sources(layout.chunk_count()),
        layout_(layout),
        chunks_(chunks),
        depths_(layout.chunk_count()) {}

  void add(std::uint64_t offset, std::uint64_t bytes, std::uint64_t from) {
    const auto chunk = layout_.chunk_at(offset);
    const auto source = layout_.chunk_at(from);
    if (!chunks_.open.test(chunk)) return;
    if (chunk != chunk_) end_chunk();
    chunk_ = chunk;
    if (source != chunk && !chunks_.have.test(source)) {
      const std::uint64_t max_depth =
          kFirstRepeatDepth +
          std::uint64_t{chunk} * (kMaxRepeatDepth - kFirstRepeatDepth) / depths_.size();
      if (source > chunk || !chunks_.missing.test(source) || depths_[source] >= max_depth) return;
      sources[chunk].push_back(source);
    }
    known.push_back({offset, bytes, {source == chunk ? ReusePlan::kSameChunk : 0, from}});
    known_bytes_ += bytes;
  }

  void end_chunk() {
    if (known_bytes_ == 0) return;
    std::vector<ChunkIndex>& needed = sources[chunk_];
    if (std::exchange(known_bytes_, 0) < layout_.length_of(chunk_) / kRepeatedShare) {
      known.resize(first_known_);
      needed.clear();
    }
    first_known_ = known.size();
    std::ranges::sort(needed);
    needed.erase(std::unique(needed.begin(), needed.end()), needed.end());
    for (const ChunkIndex source : needed)
      depths_[chunk_] = std::max(depths_[chunk_], depths_[source] + 1);
  }

  std::vector<ReusePlan::Known> known;
  std::vector<std::vector<ChunkIndex>> sources;

 private:
  const Layout layout_;
  const RepeatPlan::Chunks& chunks_;
  std::vector<std::uint32_t> depths_;
  // The chunk at hand.
  ChunkIndex chunk_ = 0;
  std::size_t first_known_ = 0;
  std::uint64_t known_bytes_ = 0;
};

}  // namespace

RepeatPlan::RepeatPlan(const Manifest& manifest, const RepeatList& list, const Chunks& chunks,
                       std::shared_ptr<const ChunkReader> reader, std::size_t max_ranges) {
  const Layout layout = manifest.layout();
  const std::vector<std::uint64_t> offsets = entry_offsets(manifest);
  const std::vector<std::uint32_t> originals = choose_originals(manifest, list, chunks, offsets);
  RepeatPlanner planner(layout, chunks);
  for (std::uint32_t entry = 0; entry < originals.size(); ++entry) {
    if (originals[entry] == entry) continue;
    const std::uint64_t size = manifest.entries[entry].size_bytes;
    for (std::uint64_t done = 0; done < size;) {
      const std::uint64_t to = offsets[entry] + done, from = offsets[originals[entry]] + done;
      const std::uint64_t bytes =
          std::min({size - done, layout.left_in_chunk(to), layout.left_in_chunk(from)});
      planner.add(to, bytes, from);
      done += bytes;
    }
  }
  planner.end_chunk();
  reuse = std::make_shared<const ReusePlan>(
      layout,
      std::make_shared<const OldContents>(std::vector<OldSource>{{layout, std::move(reader)}}),
      std::move(planner.known), max_ranges);
  sources = std::move(planner.sources);
  for (ChunkIndex chunk = 0; chunk < sources.size(); ++chunk)
    if (!reuse->whole().test(chunk) && reuse->partial_of(chunk) == nullptr) sources[chunk].clear();
}

}  // namespace p2p
