// CacheEntry: what an engine knows about the stored data of one content.
#pragma once

#include <algorithm>
#include <memory>
#include <string>
#include <vector>

#include "base/time.h"
#include "content/chunk_proofs.h"
#include "content/manifest.h"
#include "engine/report.h"

namespace p2p::engine {

struct CacheEntry {
  Holding holding;                           // the part that is saved
  std::shared_ptr<const Manifest> manifest;  // null until it is known
  std::shared_ptr<ChunkProofs> proofs;       // of a complete blob
  Problem problem;
  Time touched = {};  // the last use in this process; the saved times have whole seconds
  // The saved record is unusable. It is overwritten only by a new fetch or seed of the content.
  bool is_unknown = false;
  bool is_dirty = false;             // the time of use is not saved yet
  bool is_repairing = false;         // it was complete, and may have no source now
  bool has_damaged = false;          // see Catalog::damaged_of()
  std::uint64_t partial_bytes = 0;   // stored so far
  std::uint64_t reserved_bytes = 0;  // the size that is reserved for the selected chunks
  std::uint64_t read_bytes = 0;      // the same with on-demand reads; the Evictor may take it back
  std::vector<ContentId> borrowed;   // older versions that the download reads

  bool is_complete() const { return holding.state == Holding::State::kComplete; }
  // For the log: "model (f96c01ab)".
  std::string title() const {
    return (holding.name.empty() ? "content" : holding.name) + " (" + holding.content.short_hex() +
           ")";
  }
  // As the cache's size limit counts it.
  std::uint64_t counted_bytes() const {
    if (!holding.in_store()) return 0;
    const bool is_partial = holding.state == Holding::State::kPartial && !is_unknown;
    return (is_partial ? std::max({partial_bytes, reserved_bytes, read_bytes})
                       : holding.stored_bytes()) +
           (has_damaged ? holding.stored_bytes() : 0);
  }
};

}  // namespace p2p::engine
