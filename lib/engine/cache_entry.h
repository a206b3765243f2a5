// CacheEntry: what an engine knows about the stored data of one content. See EntryEditor.
#pragma once

#include <algorithm>
#include <memory>
#include <string>
#include <vector>

#include "base/time.h"
#include "content/chunk_proofs.h"
#include "content/manifest.h"
#include "content/object_list.h"
#include "engine/idle_list.h"
#include "engine/report.h"

namespace p2p::engine {

struct CacheEntry {
  EntryRecord record;                        // the part that is saved
  std::shared_ptr<const Manifest> manifest;  // null until it is known
  std::shared_ptr<ChunkProofs> proofs;       // of a complete blob
  std::optional<UnloadedList> unloaded;      // in place of those two, while the content is idle
  Problem problem;
  Time touched = {};  // the last use in this process; the saved times have whole seconds
  // The saved record is unusable. It is overwritten only by a new fetch or seed of the content.
  bool is_unknown = false;
  // The record, if `is_unknown`, or else the manifest or data could not be read, and may be intact.
  // Nothing is overwritten, and Contents::reread() tries again.
  bool is_unreadable = false;
  bool is_repairing = false;         // it was complete, and may have no source now
  bool has_damaged = false;          // see Catalog::damaged_of()
  bool is_linked = false;            // copies share its files, as of the last Evictor::measure()
  unsigned repairs = 0;              // that have begun in this process
  std::uint64_t partial_bytes = 0;   // stored so far
  std::uint64_t reserved_bytes = 0;  // the size that is reserved for the selected chunks
  std::uint64_t read_bytes = 0;      // the same with on-demand reads; the Evictor may take it back
  std::optional<TargetCopy> former_target;  // a download into the store reuses its intact chunks
  Requester placed_by;                      // the user who has named its target
  FileIds ids;  // of the objects of an unfinished blob, if a request has brought them
  std::int64_t started_ms = 0;      // see ObjectTable::started
  std::vector<ContentId> borrowed;  // older versions that the download reads

  bool is_complete() const { return record.is_complete(); }
  // Its target has lost some chunks, and serves the others.
  bool has_damaged_target() const {
    return record.target() != nullptr && problem.kind == Problem::Kind::kDamaged;
  }
  std::string title() const { return record.title(); }
  // These two also work while the list is unloaded.
  const Manifest* manifest_or_sample() const {
    return unloaded ? unloaded->sample.get() : manifest.get();
  }
  std::size_t listed_entries() const {
    return unloaded ? unloaded->entries : manifest ? manifest->entries.size() : 0;
  }
  // As the cache's size limit counts it.
  std::uint64_t counted_bytes() const {
    // Outside the store, a complete entry reserves space only for a copy into it.
    if (record.has_updated_target()) return partial_bytes;
    if (!record.in_store()) return is_complete() ? reserved_bytes : 0;
    // A request counts only with the space that it has got, or concurrent ones would all be
    // refused.
    return (is_complete() || is_unknown ? record.stored_bytes()
                                        : std::max({partial_bytes, reserved_bytes, read_bytes})) +
           (has_damaged ? record.stored_bytes() : 0);
  }
};

}  // namespace p2p::engine
