// The comparison phase: finds the objects that a URL's target has already, and whether this host
// can serve those too.
#pragma once

#include <functional>

#include "engine/sync/sync_scope.h"

namespace p2p::engine {

struct Comparison {
  Bitfield held;           // the objects that the target has
  bool is_cached = false;  // the cache has all of those too, or `held_files` has the others
  std::shared_ptr<const FileSource> held_files = nullptr;
  std::vector<ChunkIndex> damaged = {};  // held objects whose files fail their checksums
  bool is_unchecked = false;             // the target's files were to be served, but cannot be
  // The disk is so full that the update may delete files before it downloads.
  bool may_delete_first = false;
};

// Calls UrlSource::compare. `serves_target`: the target is to become this host's only copy of the
// blob, so the files that no entry has are hashed.
void compare_target(SyncScope& scope, const BlobSource& blob, ObjectList objects,
                    bool serves_target, std::function<void(const Result<Comparison>&)> done);

}  // namespace p2p::engine
