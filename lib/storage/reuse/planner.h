// The order in which every download reuses data of this host, cheapest first. Each step sees only
// the chunks that are still missing, and each chunk that is read must match its hash.
//
//   1. Chunks whose hashes are recorded for files with unchanged stamps. They are not read, and
//      stay in the target (UpdatePlan) or are linked in the store (share_files()).
//   2. Chunks of an unfinished download of any version at this target (EarlierVersion).
//   3. Chunks that hashing the files at the same paths confirms.
//   4. Segments of the old bytes that were not kept, if the missing bytes are worth the search.
//   5. The network.
//
// Data that is already in its place counts when the store opens. plan_reuse() then does step 3 for
// the versions that lie elsewhere, and chooses the ranges for step 4 (ReuseSearch).
#pragma once

#include "storage/reuse/reuse_plan.h"

namespace p2p {

// A search reads the missing bytes at a peer, and the old bytes here. It can find no more than the
// lesser of the two, so the greater may be at most so many times that.
inline constexpr std::uint64_t kMaxSearchRatio = 64;
// Fewer missing bytes are fetched sooner than they are searched for.
inline constexpr std::uint64_t kMinMissingBytes = std::uint64_t{16} * 1024;

struct PlannedReuse {
  Bitfield composed;                        // verified and written
  std::vector<ReusePlan::Known> fragments;  // parts of other chunks, from unfinished downloads
  ByteRuns missing;                         // to search for; empty if a search does not pay
  std::vector<ByteRuns> unkept;             // to search in, by source
  bool is_related = false;                  // the sources are evidently versions of this content
};

struct ReuseJob {
  const Manifest& manifest;
  const OldContents& old;
  Bitfield settled;           // chunks that are stored, or not wanted
  bool is_requested = false;  // a user has named the sources, so they may be much larger
  HashJob hashing = {};
};

// Blocks. Errors: of `writer`; kInterrupted.
Result<PlannedReuse> plan_reuse(const ReuseJob& job, ChunkWriter& writer);

}  // namespace p2p
