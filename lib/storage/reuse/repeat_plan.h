// RepeatPlan: which bytes of the missing chunks can be copied from identical files of the same
// content, and which chunks ("sources") must be here first. A missing source lies before the chunks
// that need it, so there are no cycles.
#pragma once

#include <memory>
#include <vector>

#include "content/repeats.h"
#include "storage/reuse/reuse_plan.h"

namespace p2p {

// The longest chain of chunks that wait for each other. Each link costs a round trip.
inline constexpr std::uint32_t kMaxRepeatDepth = 64;

struct RepeatPlan {
  struct Chunks {
    Bitfield have;
    Bitfield missing;  // are going to be fetched or composed
    Bitfield open;     // those of `missing` that the plan may cover
  };
  // `reader` reads the chunks that are here. The partial chunks get at most `max_ranges`.
  RepeatPlan(const Manifest& manifest, const RepeatList& list, const Chunks& chunks,
             std::shared_ptr<const ChunkReader> reader, std::size_t max_ranges = kMaxRanges);

  std::shared_ptr<const ReusePlan> reuse;
  // By chunk, its missing sources. Empty for a chunk that `reuse` does not cover.
  std::vector<std::vector<ChunkIndex>> sources;
};

}  // namespace p2p
