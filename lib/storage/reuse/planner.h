// Reuses older versions that lie elsewhere than a download's own files. It sees only the chunks
// that are still missing, and each chunk that is read must match its hash.
//
// plan_reuse() takes the chunks that hashing the files at the same paths confirms. It then chooses
// the old bytes in which a ReuseSearch looks for segments, if the missing bytes are worth that.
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
